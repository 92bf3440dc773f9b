package discovery

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

// TestMemberLog checks which messages of memberlist are logged as warnings, with advice for the operator, and
// that each host causes only one in warnInterval.
func TestMemberLog(t *testing.T) {
	var out bytes.Buffer
	var suspects, complaints []string
	now := time.Unix(0, 0)
	l := &memberLog{
		log: slog.New(slog.NewTextHandler(&out, nil)), now: func() time.Time { return now },
		onSuspect: func(node string) { suspects = append(suspects, node) },
		onWarning: func(remote, advice string) { complaints = append(complaints, remote+": "+advice) },
		address: func(node string) string {
			if node == "known" {
				return "10.0.0.9:2382"
			}
			return ""
		},
	}
	// said writes a line of memberlist, and returns the log line that results from it.
	said := func(line string) string {
		out.Reset()
		if n, err := fmt.Fprintln(l, line); n != len(line)+1 || err != nil {
			t.Fatalf("Write: %d, %v", n, err)
		}
		return out.String()
	}
	expect := func(line, advice, remote string) {
		t.Helper()
		before := len(complaints)
		got := said(line)
		if advice == "" && got != "" || !strings.Contains(got, advice) || !strings.Contains(got, remote) {
			t.Errorf("%q: got %q, want %q with %q", line, got, advice, remote)
		}
		if new := complaints[before:]; (got != "") != (len(new) == 1) || got != "" && !strings.Contains(new[0], advice) {
			t.Errorf("%q: OnWarning got %q, want the same as the log", line, new)
		}
	}

	const packet = "[ERR] memberlist: Decrypt packet failed: no installed keys could decrypt the message from=%s"
	expect(fmt.Sprintf(packet, "10.0.0.1:2382"), "its token differs", "remote=10.0.0.1:2382")
	expect(fmt.Sprintf(packet, "10.0.0.1:40000"), "", "") // the same host
	expect(fmt.Sprintf(packet, "10.0.0.2:2382"), "its token differs", "remote=10.0.0.2:2382")
	now = now.Add(warnInterval)
	expect(fmt.Sprintf(packet, "10.0.0.1:2382"), "its token differs", "remote=10.0.0.1:2382")

	expect("[DEBUG] memberlist: failed to join 10.0.0.3:2382: no installed keys could decrypt the message", "its token differs", "remote=10.0.0.3:2382")
	expect("[ERR] memberlist: Push/Pull with known failed: no installed keys could decrypt the message", "its token differs", "remote=10.0.0.9:2382")

	const tcpOnly = "[WARN] memberlist: Was able to connect to known over TCP but UDP probes failed, " +
		"network may be misconfigured"
	for range 3 { // a link that loses packets
		l.noteUDPAnswer("known")
		for range blockedProbes - 1 {
			expect(tcpOnly, "", "")
		}
	}
	expect(tcpOnly, "allow UDP traffic", "remote=10.0.0.9:2382")

	expect("[ERR] memberlist: failed to receive: encryption is configured but remote state is not encrypted from=10.0.0.4:1", "without a token", "10.0.0.4:1")
	expect("[DEBUG] memberlist: failed to join 10.0.0.5:1: remote state is encrypted and encryption is not configured", "this member has none", "10.0.0.5:1")
	expect("[ERR] memberlist: Decrypt packet failed: unsupported encryption version 71 from=10.0.0.6:80", "", "")

	if expect("[INFO] memberlist: Suspect n1 has failed, no acks received", "", ""); len(suspects) != 1 || suspects[0] != "n1" {
		t.Errorf("got suspects %q, want n1", suspects)
	}

	// Packets with forged sources must fill neither the memory nor the log.
	warnings := 0
	for i := range 1000 {
		if said(fmt.Sprintf(packet, fmt.Sprintf("10.1.%d.%d:1", i/256, i%256))) != "" {
			warnings++
		}
	}
	if warnings > maxWarned || len(l.lastWarned) > maxWarned+1 {
		t.Errorf("got %d warnings and %d stored hosts, want at most %d", warnings, len(l.lastWarned), maxWarned)
	}
}
