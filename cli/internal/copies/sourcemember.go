package copies

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/cli/connect"
)

// Invariant: a command that copies from a running cluster has its proof of freshness and its data from one member. A
// client with several endpoints cannot promise that, since it spreads its calls over them.

const unconfirmedText = "no leader confirms that it is up to date"

// sourceMember is the member from which a command copies.
type sourceMember struct {
	client   *clientv3.Client // has only this endpoint
	endpoint string
	name     string             // or its ID, if the name is not known
	status   *pb.StatusResponse // nil if the server has none

	publicKey string   // its --backup-public-key
	doubts    []string // warnings about its data
}

// memberChoice chooses one of the endpoints of a client.
type memberChoice struct {
	*connect.Client
	role string // "source" or "target", for messages
	// acceptsStale is for snapshots of limpet, which must also be possible when the quorum is lost.
	acceptsStale bool
}

// use calls do with the first member that is up to date and intact. If there is none, it takes the first with the
// fewest doubts, and warns. The context for do ends when the connection is lost.
func (m memberChoice) use(ctx context.Context, c *cli.Context, do func(context.Context, *sourceMember) error) error {
	var found []*sourceMember
	var errs []error
	for _, endpoint := range m.Endpoints {
		member, err := m.ask(ctx, endpoint)
		if err != nil {
			if !errors.As(err, new(*connect.NotListeningError)) { // its text has the endpoint
				err = fmt.Errorf("%s: %w", endpoint, m.Explain(endpoint, err))
			}
			errs = append(errs, err)
			continue
		}
		defer func() { _ = member.client.Close() }()
		found = append(found, member)
		if len(member.doubts) == 0 {
			break
		}
	}
	if len(found) == 0 {
		return errors.Join(errs...)
	}

	best := slices.MinFunc(found, func(a, b *sourceMember) int { return len(a.doubts) - len(b.doubts) })
	for _, doubt := range best.doubts {
		_, _ = fmt.Fprintf(c.App.ErrWriter, "warning: the %s is member %s, and %s\n", m.role, best.name, doubt)
	}

	there, stop := m.WhileConnected(ctx, best.client, "the "+m.role+", "+best.endpoint+",")
	defer stop()
	err := do(there, best)
	if context.Cause(ctx) != nil { // the other side of an export is lost, which its own call reports
		return err
	}
	return connect.WithConnectionLoss(there, err)
}

// ask returns the member at an endpoint. The caller must close its client.
func (m memberChoice) ask(ctx context.Context, endpoint string) (*sourceMember, error) {
	client, err := m.EtcdClient(endpoint)
	if err != nil {
		return nil, err
	}
	member := &sourceMember{client: client, endpoint: endpoint}

	ctx, cancel := context.WithTimeout(ctx, m.Timeout)
	defer cancel()
	described := make(chan error)
	// Owner: this call; ends with ctx. It runs beside the read, since either may take all the time.
	go func() { described <- member.describe(ctx) }()
	err = m.confirm(ctx, client)
	statusErr := <-described

	switch {
	case m.acceptsStale:
		if err != nil {
			member.doubts = append(member.doubts, unconfirmedText+": the copy may lack the newest writes")
		}
		err = statusErr // the status has the key that encrypts a snapshot; other copies can do without it
	case statusErr == nil && errors.Is(err, context.DeadlineExceeded):
		err = errors.New(unconfirmedText + ": give another endpoint, or wait for a quorum, or save a snapshot of it")
	}
	if err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return member, nil
}

// confirm returns nil if the member has every write that its cluster has acknowledged. A linearizable read proves
// that, also if the user may not read the key: etcd checks the permission afterwards (EtcdServer.Range).
func (m memberChoice) confirm(ctx context.Context, client *clientv3.Client) error {
	if m.acceptsStale {
		ctx = clientv3.WithRequireLeader(ctx) // then a member without a leader does not use up a long --timeout
	}
	_, err := client.Get(ctx, "limpet", clientv3.WithCountOnly())
	if errors.Is(err, rpctypes.ErrPermissionDenied) {
		return nil
	}
	return err
}

// describe sets the fields that the member knows without a leader.
func (member *sourceMember) describe(ctx context.Context) (err error) {
	if member.status, member.publicKey, err = askStatusAndKey(ctx, member.client); err != nil {
		return err
	}
	id := member.status.GetHeader().GetMemberId()
	member.name = fmt.Sprintf("%x", id)

	// All members list all alarms, such as "memberID:123 alarm:CORRUPT". The one that an alarm names has a doubt more.
	for _, alarm := range member.status.Errors {
		if strings.Contains(alarm, "CORRUPT") {
			member.doubts = append(member.doubts, "its cluster has the alarm CORRUPT: members have different data")
			if strings.Contains(alarm, fmt.Sprintf(":%d ", id)) {
				member.doubts = append(member.doubts, "the alarm names this member: its data may be wrong")
			}
		}
	}

	list, err := member.client.MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		return nil // with the ID as name
	}
	for _, listed := range list.Members {
		if listed.ID == id && listed.Name != "" {
			member.name = listed.Name
		}
	}
	return nil
}
