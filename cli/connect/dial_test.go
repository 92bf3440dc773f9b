package connect

import (
	"net"
	"testing"
)

// TestSlowAddressIsNotRefused checks that an address that does not answer at once is not reported as refused.
// It may be slow, and the call itself finds that out.
func TestSlowAddressIsNotRefused(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	for _, endpoint := range []string{l.Addr().String(), "http://" + l.Addr().String(), "http://127.0.0.1"} {
		if why := dialError(endpoint); why != nil {
			t.Errorf("%s: got %v, want no refusal", endpoint, why)
		}
	}
}
