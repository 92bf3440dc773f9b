package server

import (
	"fmt"
	"time"

	"limpet/cluster"
	"limpet/internal/kubelease"
	"limpet/server/internal/card"
)

// holdAuto is the default of --hold-renewals.
const holdAuto = "auto"

// parseHold returns how long this member asks the leader to hold renewals; cluster.AnyHold for auto.
func (c *Config) parseHold() (time.Duration, error) {
	switch c.HoldRenewals {
	case holdAuto, "":
		return cluster.AnyHold, nil
	case "off":
		return 0, nil
	}
	hold, err := time.ParseDuration(c.HoldRenewals)
	if err != nil || hold < 0 || hold > kubelease.MaxHold {
		return 0, fmt.Errorf("--hold-renewals is %q, want auto, off or a duration up to %v",
			c.HoldRenewals, kubelease.MaxHold)
	}
	return hold, nil
}

// holdFor is parseHold for a member whose raft log is in this folder. On a card, auto asks for the longest time.
func (c *Config) holdFor(logDir string) time.Duration {
	hold, _ := c.parseHold() // Config.check returns the error
	if hold == cluster.AnyHold && card.Holds(logDir) {
		return kubelease.MaxHold
	}
	return hold
}

// setHoldLimit is called with the time that the members have agreed on.
func (r *replica) setHoldLimit(limit time.Duration) {
	r.node.SetHoldLimit(limit)
	switch {
	case r.wear.SetHoldLimit(limit) == limit:
	case limit > 0:
		r.log.Info("renewals of Kubernetes Leases wait for other writes, to share a sync", "at-most", limit)
	default:
		r.log.Info("renewals of Kubernetes Leases no longer wait for other writes")
	}
}
