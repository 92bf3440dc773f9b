package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"limpet/cli/cmd/backup"
	"limpet/cli/printer"
	"limpet/cluster/report"
)

// printReport prints the state of the cluster, on one screen, without its findings.
func printReport(w *strings.Builder, r *report.Report) {
	title := printer.ClusterText(r.Cluster, r.ClusterName)
	switch {
	case r.Cluster == "":
		fmt.Fprintf(w, "member %s, %s, is in no cluster yet\n", r.Member, r.Name)
	case r.Leader == "":
		fmt.Fprintf(w, "cluster %s has no leader, as seen from %s: nothing can be written\n", title, r.Name)
	default:
		fmt.Fprintf(w, "cluster %s, seen from %s\n", title, r.Name)
	}
	if r.Waiting != "" {
		fmt.Fprintf(w, "waiting %s\n", r.Waiting)
	}
	if len(r.Members) > 0 {
		printMembers(w, r)
	}
	printWitnessReport(w, r)
	if r.K3s != nil {
		fmt.Fprintf(w, "k3s: %v\n", r.K3s)
	}
	if best := r.ShippingMember(); best != nil {
		backup.PrintLines(w, best, best.BackupState())
	}
	if r.Rotation != nil {
		fmt.Fprintf(w, "the token is being rotated: %s\n", rotationText(r))
	}
}

func printWitnessReport(w *strings.Builder, r *report.Report) {
	for _, m := range r.Members {
		if log := m.Witness; log != nil && log.LogBytes > 0 {
			fmt.Fprintf(w, "witness %s stores %s of log; its limit is %s\n",
				m.Name, printer.SizeText(log.LogBytes), printer.SizeText(log.MaxLogBytes))
		}
	}
}

// printAddresses prints where the reporting member reaches the others.
func printAddresses(w *strings.Builder, members []report.MemberReport) {
	var all []string
	for _, m := range members {
		name := cmp.Or(m.Name, m.ID)
		switch {
		case m.CallsIn:
			all = append(all, name+" (its own connections)")
		case m.Address != "":
			all = append(all, name+" "+m.Address)
		}
	}
	if len(all) > 1 {
		fmt.Fprintf(w, "addresses in use: %s\n", strings.Join(all, ", "))
	}
}

// printMembers prints a table of the members, sorted by name.
func printMembers(w *strings.Builder, r *report.Report) {
	t := printer.Table{{"MEMBER", "ID", "ROLE", "STATE", "LAG", "CONTACT", "DISK p99", "VERSION", "RTT"}}
	// If no member answers, not even the one that reports, the states are not known.
	known := slices.ContainsFunc(r.Members, func(m report.MemberReport) bool { return m.Answers })
	byName := slices.SortedStableFunc(slices.Values(r.Members), func(a, b report.MemberReport) int {
		if (a.Name == "") != (b.Name == "") { // not started
			return strings.Compare(b.Name, a.Name)
		}
		return strings.Compare(a.Name, b.Name)
	})
	for _, m := range byName {
		state, lag, contact, disk := "-", "-", "-", "-"
		if known {
			state, lag = m.State(), fmt.Sprint(m.Lag)
			switch {
			case m.ID == r.Leader, r.Leader == "": // the leader alone counts contacts
			case m.ContactMs < 0:
				contact = "never"
			case m.Answers || m.ContactMs > 0:
				contact = contactText(time.Duration(m.ContactMs) * time.Millisecond)
			}
		}
		if m.IsWitness() {
			lag = "-"
		}
		if m.SyncMicro > 0 {
			disk = (time.Duration(m.SyncMicro) * time.Microsecond).Round(10 * time.Microsecond).String()
		}
		t.Add(cmp.Or(m.Name, "-"), m.ID, m.Role, state, lag, contact, disk, m.Version, roundTripText(m.RoundTripMicro))
	}
	_ = t.Print(w, 0, 7) // a Builder does not fail
	printAddresses(w, byName)
	for _, m := range byName {
		if m.Replaces != "" {
			fmt.Fprintf(w, "%s replaces %s\n", cmp.Or(m.Name, m.ID), m.Replaces)
		}
	}
}

func roundTripText(micros int64) string {
	took := time.Duration(micros) * time.Microsecond
	switch {
	case took == 0:
		return "-"
	case took < time.Millisecond:
		return max(took.Round(10*time.Microsecond), 10*time.Microsecond).String()
	}
	return took.Round(time.Millisecond).String()
}

func contactText(ago time.Duration) string {
	if ago > 10*time.Second {
		ago = ago.Round(time.Second)
	}
	return ago.String()
}
