package cli

import (
	"encoding/json"
	"testing"

	"limpet/cluster/report"
	"limpet/server"
	"limpet/test/testbed/clitest"
	"limpet/test/testbed/servertest"
	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

func decodeStatus(t *testing.T, out string) (status clusterStatus) {
	t.Helper()
	if err := json.Unmarshal([]byte(out), &status); err != nil {
		t.Fatalf("%v in %q", err, out)
	}
	return status
}

func TestStatusWaitsForAMemberThatStartsLater(t *testing.T) {
	cleanEnv(t)
	dir := sim.TempDir(t)
	outputs := make(chan string, 1)
	// Owner: this test, which receives its output.
	go func() {
		out, err := limpet("status", "--wait", testtime.Limit().String(), "--data-dir", dir, "-o", "json")
		if err != nil {
			t.Error(err)
		}
		outputs <- out
	}()

	out, err := limpet("status", "--wait", "0s", "--data-dir", dir, "-o", "json")
	wantError(t, err, "the cluster is not ready after 0s: No member has answered: …")
	if status := decodeStatus(t, out); len(status.Missing) != 1 {
		t.Errorf("without a member: got %s", out)
	}

	runMember(t, dir)
	out = <-outputs
	status := decodeStatus(t, out)
	if r := status.Cluster; r == nil || r.TestWrite != report.WriteStored || r.Revision != 1 {
		t.Errorf("got %s, want a test write, and revision 1", out)
	}
	wantTexts(t, out, `"missing": []`)
}

func TestStatusWaitNamesTheExpectedWitness(t *testing.T) {
	cleanEnv(t)
	dir := sim.TempDir(t)
	runMember(t, dir, func(c *server.Config) {
		c.Token, c.ExpectWitness, c.GossipAddress = clitest.OneToken, true, servertest.FreeAddr(t)
		c.ListenPeerURLs = []string{"https://" + servertest.FreeAddr(t)}
		c.AdvertisePeerURLs = c.ListenPeerURLs
	})
	wantRefusal(t, "The expected witness has not joined", "status", "--wait", "600ms", "--data-dir", dir)
}

func TestStatusWaitWithAuthentication(t *testing.T) {
	cleanEnv(t)
	dir := sim.TempDir(t)
	at, _ := runMember(t, dir)
	wantTexts(t, mustRun(t, "status", "--wait", "1m", "--endpoints", servertest.FreeAddr(t)+","+at), "seen from board")
	enableAuth(t, connectTo(t, at))

	wantTexts(t, mustRun(t, "status", "--wait", "1m", "--data-dir", dir), "seen from board")
	wantRefusal(t, "give --user", "status", "--wait", "1h", "--endpoints", at)
}

func TestStatusWaitRefusesBadFlagsAtOnce(t *testing.T) {
	cleanEnv(t)
	wantRefusal(t, `--wait is "-1s"`, "status", "--wait", "-1s")
	wantRefusal(t, "USER:PASSWORD", "status", "--wait", "1h", "--endpoints", servertest.FreeAddr(t), "--user", "x")
}
