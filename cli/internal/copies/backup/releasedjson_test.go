package backup

import (
	"bytes"
	"encoding/json"
	"testing"
)

// TestReleasedJSON has the fields that limpet backup enable prints in v0.4.0. Never remove or change one.
// A field that is always printed has its zero value here, so that a new omitempty fails the test, too.
func TestReleasedJSON(t *testing.T) {
	const released = `{"place": "", "clusters": [{
		"cluster_id": "", "cluster_name": "a", "encrypted": false,
		"ranges": [{
			"from_revision": 0, "to_revision": 0, "from_time": "2026-01-01T00:00:00Z", "to_time": "2026-01-02T00:00:00Z"
		}],
		"gaps": [{"from_revision": 0, "to_revision": 0}],
		"generations": [{
			"number": 0, "from_revision": 0, "to_revision": 0,
			"has_base": false, "base_objects": 0, "base_bytes": 0, "segments": 0, "segment_bytes": 0
		}],
		"objects": 0, "bytes": 0, "problems": [""], "files_revision": 1,
		"other_key_ranges": [{"from_revision": 0, "to_revision": 0}],
		"restored": {
			"cluster_id": "", "revision": 0, "time": "2026-01-02T00:00:00Z", "keys": 0,
			"records_revision": 0, "in_gap": false, "newest_revision": 0, "problems": [""]
		},
		"files": [""], "has_k3s_token": false
	}]}`
	var want bytes.Buffer
	if err := json.Compact(&want, []byte(released)); err != nil {
		t.Fatal(err)
	}
	var result backupList
	if err := json.Unmarshal(want.Bytes(), &result); err != nil {
		t.Fatal(err)
	}
	if got, err := json.Marshal(result); err != nil || string(got) != want.String() {
		t.Errorf("got  %s, error %v\nwant %s", got, err, &want)
	}
}
