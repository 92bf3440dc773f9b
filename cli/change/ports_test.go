package change

import (
	"net"
	"strings"
	"testing"
)

func TestPortRefusal(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()

	taken := tcp.Addr().String()
	for _, test := range []struct{ key, value, want string }{
		{"name", "a", ""},
		{"listen-client-urls", "http://127.0.0.1:0,http://" + taken, taken + " (--listen-client-urls)"},
		{"listen-client-http-urls", "http://" + taken, "--listen-client-http-urls"},
		{"listen-metrics-urls", "http://" + taken, "--listen-metrics-urls"},
		{"listen-peer-urls", "https://" + taken, "--listen-peer-urls"},
		{"gossip-address", taken, "--gossip-address"},
		{"gossip-address", udp.LocalAddr().String(), "--gossip-address"},
		{"ui-address", "http://" + taken, ""},
		{"listen-client-urls", "unix:///missing/socket", ""},
	} {
		c, _ := installed(t, "listen-client-urls: http://127.0.0.1:0", "listen-peer-urls: https://127.0.0.1:0",
			"gossip-address: 127.0.0.1:0")
		c.Set(test.key, test.value)

		got, err := c.PortRefusal()
		if err != nil || (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%s=%s: got %q, %v; want %q", test.key, test.value, got, err, test.want)
		}
	}
}
