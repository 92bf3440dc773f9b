package connect

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// TestUnknownMemberIsNotSought has a directory with only a token. To ask a silent endpoint would cost a timeout.
func TestUnknownMemberIsNotSought(t *testing.T) {
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the endpoint was asked for %s", r.URL)
	}))
	defer endpoint.Close()

	mc := &Client{Endpoints: []string{endpoint.URL}, Timeout: time.Minute}
	if mc.useOnlyMember(t.Context(), "") {
		t.Error("an endpoint counts as the member of a directory that has none")
	}
}
