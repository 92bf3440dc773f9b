package server

import (
	"slices"
	"strings"
	"testing"
)

// A configuration file with only listen-client-urls leaves the default in advertise-client-urls.
func TestMemberAdvertisesItsOwnAddress(t *testing.T) { simulate(t, testMemberAdvertisesItsOwnAddress) }

func testMemberAdvertisesItsOwnAddress(t *testing.T) {
	cfg := secureConfig(t)
	own := strings.Replace(freeURL(t), "127.0.0.1", "10.0.0.1", 1)
	cfg.ListenClientURLs = append(cfg.ListenClientURLs, own)
	cfg.AdvertiseClientURLs = DefaultConfig().AdvertiseClientURLs

	if got := start(t, cfg).node.Membership().Self.ClientURLs; !slices.Equal(got, []string{own}) {
		t.Errorf("the member advertises %q, want only %s", got, own)
	}
}
