package server

import (
	"slices"
	"strings"
	"testing"

	"limpet/internal/finding"
	"limpet/internal/site"
	"limpet/server/offline"
	"limpet/server/rejoin"
	"limpet/test/testbed/testtime"
)

// TestOpenPortInK3sCluster sets one member up for k3s. The others keep serving, but an empty one gets no data.
func TestOpenPortInK3sCluster(t *testing.T) { simulate(t, testOpenPortInK3sCluster) }

func testOpenPortInK3sCluster(t *testing.T) {
	cfgs := threeFounders(t)
	members := startAll(t, cfgs...)
	wantOpen := func(want ...string) {
		t.Helper()
		testtime.Until(t, "open ports on "+strings.Join(want, ", "), func() bool {
			var got []string
			for _, f := range members[2].local.Report(t.Context()).Findings {
				if finding.KubernetesOpen.Matches(f) {
					got = append(got, f.Member)
				}
			}
			return slices.Equal(slices.Sorted(slices.Values(got)), want)
		})
	}
	wantOpen()
	members[0].put("/bootstrap/0123456789ab", "sealed")
	wantOpen("m1", "m2", "m3")

	cfgs[1].ListenClientHTTPURLs = newConfig(t).ListenClientURLs
	for i := range 2 {
		c := &cfgs[i]
		c.K3s, c.AutoTLS, c.ClientTLS.ClientAuth = true, true, true
		c.ListenClientURLs = []string{strings.Replace(c.ListenClientURLs[0], "http:", "https:", 1)}
		members[i].stop()
		members[i] = start(t, *c)
	}
	wantOpen("m2", "m3")

	// A member that has had the data may replace it.
	own := site.Cluster{ID: site.ID(members[2].local.Identity().Cluster)}
	members[2].stop()
	if err := rejoin.Order(t.Context(), cfgs[2], false, own); err != nil {
		t.Fatal(err)
	}
	members[2] = start(t, cfgs[2])
	members[2].put("healed", "yes")

	members[2].stop()
	cfgs[2].DataDir = newConfig(t).DataDir
	wantWaiting(t, finding.WaitsForClosedPort, cfgs[2])
}

func TestPlainPeerPortWarnsWithK3s(t *testing.T) { simulate(t, testPlainPeerPortWarnsWithK3s) }

func testPlainPeerPortWarnsWithK3s(t *testing.T) {
	cfg := newConfig(t)
	cfg.AdvertisePeerURLs = slices.Clone(cfg.ListenPeerURLs)
	cfg.ListenPeerURLs = []string{strings.Replace(cfg.ListenPeerURLs[0], "127.0.0.1", "0.0.0.0", 1)}
	m := start(t, cfg)
	for _, want := range []finding.Level{finding.Note, finding.Warning} {
		testtime.Until(t, "plain-peers is a "+string(want), func() bool {
			return slices.ContainsFunc(m.local.Report(t.Context()).Findings, func(f finding.Finding) bool {
				return finding.PlainPeers.Matches(f) && f.Level == want
			})
		})
		m.put("/bootstrap/0123456789ab", "sealed")
	}
}

// TestDataRecordsAClosedPort gives TLS to a member that goes on advertising a URL without TLS.
func TestDataRecordsAClosedPort(t *testing.T) { simulate(t, testDataRecordsAClosedPort) }

func testDataRecordsAClosedPort(t *testing.T) {
	open := newConfig(t)
	open.AdvertiseClientURLs = open.ListenClientURLs
	closed := open
	closed.AutoTLS = true
	closed.ListenClientURLs = []string{strings.Replace(open.ListenClientURLs[0], "http:", "https:", 1)}

	for i, cfg := range []Config{open, closed, open} {
		start(t, cfg).stop()
		if got, want := offline.WasOpen(cfg.DataDir), !cfg.AutoTLS; got != want {
			t.Errorf("after start %d, WasOpen is %t, want %t", i+1, got, want)
		}
	}
}
