package offline

import (
	"cmp"
	"context"
	"log/slog"
	"path/filepath"
	"slices"

	"limpet/cluster"
	"limpet/internal/protocol"
	"limpet/internal/wait"
	"limpet/raftfsm/txn"
	"limpet/server/datadir"
	"limpet/server/settings"
)

// CheckPeers greets the other members and the witness of a stopped member, at their last known addresses. It returns
// protocol.ErrMismatch if one that answers cannot work with this program. It changes nothing.
func CheckPeers(ctx context.Context, cfg settings.Config) error {
	log, c := slog.New(slog.DiscardHandler), settings.Inspect(cfg)
	addresses := cluster.OpenRoster(filepath.Join(cfg.DataDir, datadir.PeersFile)).Addresses(c.Identity.Member())
	if len(addresses) == 0 {
		return nil
	}

	if err := readPeerSecrets(c, log); err != nil {
		return err
	}
	local, port, err := openCaller(c, log, cluster.Config{
		Identity: cluster.Identity{Member: datadir.ParseID(datadir.NewID())}, Roster: cluster.OpenRoster(""),
	})
	if err != nil {
		return err
	}
	defer func() { _ = port.Close() }()

	self := local.Hello().Member()
	witnessMismatch := make(chan error, 1)
	// Owner: this call. It runs beside the others, since a member that is off uses up all the time.
	go func() { witnessMismatch <- checkWitness(ctx, local, c) }()

	mismatches := wait.All(addresses, func(address string) error {
		other, err := port.Identify(ctx, 0, address)
		if err != nil || other.Cluster != c.Identity.Cluster() {
			return nil // no member of this cluster runs there
		}
		return protocol.Check(self, other.Member())
	})
	return cmp.Or(append(mismatches, <-witnessMismatch)...)
}

// checkWitness is CheckPeers for the witness, whose address is only in the database.
func checkWitness(ctx context.Context, local *cluster.Local, c *settings.Start) error {
	found, _, err := readMembers(filepath.Join(c.DataDir, datadir.DatabaseFile))
	i := slices.IndexFunc(found.Members, func(m *txn.Member) bool { return m.Witness })
	if err != nil || i < 0 || c.Keyring == nil {
		return nil // the start repairs or reports a database that cannot be read
	}

	witness := local.GreetWitness(ctx, found.Members[i])
	if witness == nil {
		return nil
	}
	defer witness.Close()
	return protocol.Check(local.Hello().Member(), witness.Witness.Member())
}
