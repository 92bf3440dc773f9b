package k3smove

import (
	"bytes"
	"encoding/json"
	"testing"
)

// TestReleasedJSON has the fields that limpet k3s setup prints in v0.4.0. Never remove or change one.
// A field that is always printed has its zero value here, so that a new omitempty fails the test, too.
func TestReleasedJSON(t *testing.T) {
	const released = `{"found": "", "steps": [{"text": ""}], "next": [""], "done": false}`
	var want bytes.Buffer
	if err := json.Compact(&want, []byte(released)); err != nil {
		t.Fatal(err)
	}
	var result plan
	if err := json.Unmarshal(want.Bytes(), &result); err != nil {
		t.Fatal(err)
	}
	if got, err := json.Marshal(result); err != nil || string(got) != want.String() {
		t.Errorf("got  %s, error %v\nwant %s", got, err, &want)
	}
}

// TestReleasedJSONOfReset has the fields that limpet k3s reset prints in v0.6.0.
func TestReleasedJSONOfReset(t *testing.T) {
	const want = `{"deleted":0,"snapshot":"a.db"}`
	if got, err := json.Marshal(resetResult{Snapshot: "a.db"}); err != nil || string(got) != want {
		t.Errorf("got %s, error %v; want %s", got, err, want)
	}
}
