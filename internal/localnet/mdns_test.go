package localnet

import (
	"net"
	"testing"
)

func TestNeedsMDNS(t *testing.T) {
	for name, want := range map[string]bool{
		"board1.local": true, "Board1.LOCAL.": true,
		"board1": false, "local": false, "board1.localdomain": false, "limpet.default.svc.cluster.local": false,
	} {
		if got := NeedsMDNS(&net.OpError{Op: "dial", Err: &net.DNSError{Name: name}}); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	if NeedsMDNS(net.ErrClosed) {
		t.Error("an error without a lookup needs mDNS")
	}
}
