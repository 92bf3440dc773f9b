package server

import (
	"testing"
	"time"

	"limpet/cluster"
)

func TestParseHold(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"": cluster.AnyHold, "auto": cluster.AnyHold, "off": 0, "0": 0, "0.45s": 450 * time.Millisecond,
	} {
		if got, err := (&Config{HoldRenewals: text}).parseHold(); got != want || err != nil {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"on", "900", "901ms", "-1ns"} {
		cfg := DefaultConfig()
		cfg.HoldRenewals = text
		if cfg.check() == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
