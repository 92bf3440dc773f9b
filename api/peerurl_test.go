package api

import "testing"

func TestEachPeerURLWithoutTLSIsPlain(t *testing.T) {
	for url, want := range map[string]bool{
		"http://a:2380": true, "unix://a:2380": true, "https://a:2380": false, "unixs://a:2380": false,
	} {
		if got := isPlainURL(url); got != want {
			t.Errorf("%s: got %v, want %v", url, got, want)
		}
	}
}
