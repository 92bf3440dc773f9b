package cli

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"limpet/cli/cmdline"
	"limpet/server"
	"limpet/test/testbed/backuptest"
	"limpet/test/testbed/copiestest"
	"limpet/test/testbed/membertest"
)

func TestRestoreWaitsForABusyBucket(t *testing.T) {
	cleanEnv(t)
	bucket := new(backuptest.Bucket)
	store := httptest.NewUnstartedServer(bucket)
	store.Config.ErrorLog = log.New(io.Discard, "", 0) // a command that ends leaves handshakes unfinished
	store.StartTLS()
	defer store.Close()
	copiestest.UseMember(t, copiestest.NewDataDir(t), copiestest.AwaitShipped(t), copiestest.ShipTo("s3://sites"),
		func(c *server.Config) {
			s3 := &c.Snapshots.S3
			s3.Endpoint, s3.Region, s3.AccessKey, s3.SecretKey, s3.SkipVerify = store.URL, "r", "a", "s", true
		})

	var requests atomic.Int64
	bucket.Refuse(func(string, string, int64) int {
		if requests.Add(1) <= 5 { // the S3 client gives up after four
			return http.StatusServiceUnavailable
		}
		return 0
	})
	var out, notes strings.Builder
	app := NewApp("v1", &out)
	app.ErrWriter = &notes
	line := "limpet restore s3://sites --s3-region r --s3-access-key a --s3-secret-key s --s3-skip-ssl-verify"
	args := append(strings.Fields(line), "--s3-endpoint", store.URL, "--data-dir", copiestest.NewDataDir(t))
	membertest.Must(t, cmdline.Execute(app, args))
	wantTexts(t, out.String(), "revision 2")
	wantTexts(t, notes.String(), "is busy (503")
}
