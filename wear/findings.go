package wear

import (
	"bytes"
	"fmt"
	"strings"
	"time"
)

const (
	// largeShare is the part of all bytes from which a cause gets a finding.
	largeShare = 0.25
	// littleBytes a day need no advice: DefaultEndurance lasts for more than 30 years.
	littleBytes = 250e6
)

// advice has what to do about the writes below a prefix. The first match counts.
var advice = []struct{ prefix, text string }{
	{registry + "leases/kube-node-lease/", "These are the heartbeats of the nodes. A larger nodeLeaseDurationSeconds of the kubelets " +
		"makes them rarer; raise node-monitor-grace-period with it."},
	{registry + "leases/", "Controllers renew these leases to stay leader. Raise their retry period and lease duration, " +
		"or turn leader election off for a controller that can never run twice."},
	{registry + "events/", "Look for events that repeat: `kubectl get events -A`."},
	{registry + "pods/", "Look for pods that restart, and for frequent jobs: `kubectl get pods -A --watch`."},
	{"", "`limpet history --prefix` with this prefix shows which keys change."},
}

// findings returns sentences about the largest causes. They name only prefixes that r has.
func (r *Report) findings() []string {
	out := []string{}
	if r.Seconds < time.Hour.Seconds() {
		out = append(out, "This member has run for less than an hour, so a whole day may look very different.")
	}
	total := r.Total.BytesPerDay
	if total < littleBytes {
		return append(out, "This member writes little. There is nothing to do.")
	}
	for i, p := range r.Prefixes {
		if share := p.BytesPerDay / total; len(p.Prefix) > 0 && (i == 0 || share >= largeShare) {
			quoted := strings.ReplaceAll(fmt.Sprintf("%q", p.Prefix), "`", `\x60`) // in a finding, backticks mark commands
			out = append(out, fmt.Sprintf("Keys that begin with %s cause %.0f%% of the bytes. %s", quoted, 100*share, adviceFor(p.Prefix)))
		}
	}
	if share := r.roundingBytes() / total; share >= largeShare {
		out = append(out, fmt.Sprintf("%.0f%% of the bytes only complete the blocks of small writes. Fewer writes save more than smaller values.", 100*share))
	}
	if share := r.Layers[Snapshots].BytesPerDay / total; share >= largeShare {
		out = append(out, fmt.Sprintf("Snapshots are %.0f%% of the bytes. Take fewer with --snapshot-schedule, unless --snapshot-dir is on another disk.", 100*share))
	}
	return out
}

func adviceFor(prefix []byte) string {
	for _, a := range advice {
		if bytes.HasPrefix(prefix, []byte(a.prefix)) {
			return a.text
		}
	}
	return ""
}
