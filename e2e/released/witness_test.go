package released

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/e2e/proc"
)

// joinTime is longer than a witness needs to get its vote.
const joinTime = 15 * time.Second

// TestWitnessWaitsForUpgrade starts a witness while one of two members runs a release without witnesses, as the
// leader or as the follower. The witness must wait and say why, and must join after the upgrade.
func TestWitnessWaitsForUpgrade(t *testing.T) {
	t.Parallel()
	for leader, role := range []string{"follows", "leads"} {
		t.Run("the release "+role, func(t *testing.T) {
			t.Parallel()
			members := startMembers(t, releasedProgram(t, releases[0]), 2)
			upgraded, old := members[0], members[1]
			writeData(t, old)
			upgrade(t, upgraded)
			makeLeader(t, members[leader], members[1-leader])
			l := startLoad(t, members)

			address := startWitness(t, upgraded)
			saysWhy := func(s witnessStatus) bool { return !s.Voter && strings.Contains(s.Waiting, "upgrade") }
			waitWitness(t, address, saysWhy)
			time.Sleep(joinTime)
			t.Log("the witness waits: ", waitWitness(t, address, saysWhy).Waiting)
			l.waitWrites(t)
			if list := must[*clientv3.MemberListResponse](t)(connect(t, root, old).MemberList(timeout(t))); len(list.Members) != 2 {
				t.Fatalf("members before the upgrade: got %v, want two", list.Members)
			}

			upgrade(t, old)
			waitWitness(t, address, func(s witnessStatus) bool { return s.Voter && s.Waiting == "" })
			l.waitWrites(t)
			upgraded.Kill()
			l.waitWrites(t)
			checkWritten(t, old, l.stop())
		})
	}
}

func upgrade(t *testing.T, s *proc.Server) {
	t.Helper()
	s.Terminate(waitTimeout)
	s.Use(currentProgram(t))
	s.Run()
}

// makeLeader makes s the leader of a cluster of two.
func makeLeader(t *testing.T, s, other *proc.Server) {
	t.Helper()
	c, ctx := connect(t, root, other), timeout(t)
	err := proc.Eventually(ctx, pollInterval, func() error {
		status, err := c.Status(ctx, s.ClientURL())
		if err == nil && status.Leader != status.Header.MemberId {
			_, err = c.MoveLeader(ctx, status.Header.MemberId)
		}
		return err
	})
	if err != nil {
		t.Fatalf("make %s the leader: %v", s.Name, err)
	}
}

// startWitness starts a witness with an invite from s, and returns its status address.
func startWitness(t *testing.T, s *proc.Server) string {
	t.Helper()
	dir, address := t.TempDir(), proc.FreeAddr(t)
	invite := filepath.Join(dir, "invite")
	if err := os.WriteFile(invite, []byte(run(t, currentProgram(t), "witness", "invite", "--data-dir="+s.DataDir)), 0o600); err != nil {
		t.Fatal(err)
	}
	proc.NewProcess(t, "witness", currentProgram(t)).Launch("witness", "--name=w", "--invite="+invite, "--data-dir="+filepath.Join(dir, "data"),
		"--listen-peer-address="+proc.FreeAddr(t), "--listen-status-address="+address)
	return address
}

type witnessStatus struct {
	Voter   bool
	Waiting string
}

// waitWitness returns the first status of the witness that wanted accepts.
func waitWitness(t *testing.T, address string, wanted func(witnessStatus) bool) (status witnessStatus) {
	t.Helper()
	err := proc.Eventually(timeout(t), 5*pollInterval, func() error {
		res := proc.Command{Path: currentProgram(t), Args: []string{"witness", "status", "--address=" + address, "-o", "json"}}.Run(t)
		status = witnessStatus{}
		if json.Unmarshal([]byte(res.Stdout), &status) != nil || !wanted(status) {
			return fmt.Errorf("witness status: %s%s", res.Stdout, res.Stderr)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return status
}
