package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"limpet/test/testbed/backuptest"
	"limpet/test/testbed/sim"
)

func TestSnapshotSaveWhoseAnswerIsLost(t *testing.T) {
	cleanEnv(t)
	bucket := new(backuptest.Bucket)
	store := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method != http.MethodPut:
			bucket.ServeHTTP(w, r)
		case len(bucket.Objects()) > 0:
			_, _ = io.Copy(io.Discard, r.Body)
			w.WriteHeader(http.StatusPreconditionFailed)
		default:
			bucket.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
	}))
	defer store.Close()
	at, _ := runMember(t, sim.TempDir(t))

	line := "snapshot save --place s3://sites --s3-region r --s3-access-key a --s3-secret-key s --s3-skip-ssl-verify"
	out := mustRun(t, append(strings.Fields(line), "--s3-endpoint", store.URL, "--endpoints", at)...)
	wantTexts(t, out, "saved s3://sites/")
	if got := len(bucket.Objects()); got != 1 {
		t.Errorf("the bucket has %d objects, want one", got)
	}
}
