package discovery

import (
	"net/netip"
	"slices"
	"testing"
)

// TestResolve checks the forms in which an address can be given.
func TestResolve(t *testing.T) {
	tests := []struct{ in, want string }{
		{"10.0.0.1:5", "10.0.0.1:5"},
		{"10.0.0.1", "10.0.0.1:2382"},
		{"[fd00::1]:5", "[fd00::1]:5"},
		{"fd00::1", "[fd00::1]:2382"},
		{"[fd00::1]", "[fd00::1]:2382"},
		{"localhost:7", "127.0.0.1:7"},
		{"10.0.0.1:0", ""},
		{"10.0.0.1:99999", ""},
		{"10.0.0.1:http", ""},
	}
	for _, tt := range tests {
		got, err := resolve(t.Context(), tt.in, 2382)
		if tt.want == "" {
			if err == nil {
				t.Errorf("resolve(%q) = %v, want an error", tt.in, got)
			}
			continue
		}
		if err != nil || !slices.Contains(got, netip.MustParseAddrPort(tt.want)) {
			t.Errorf("resolve(%q) = %v, %v, want %s", tt.in, got, err, tt.want)
		}
	}
}
