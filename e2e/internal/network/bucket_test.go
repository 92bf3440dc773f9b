//go:build linux

package network

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"limpet/e2e/proc"
)

const accessKey, secretKey = "limpet", "only-for-this-test"

// bucket is an S3 bucket on a machine inside WireGuard. It refuses connections until start is called.
type bucket struct {
	host    *machine
	program string
}

func (c *cluster) addBucket() bucket {
	c.t.Helper()
	return bucket{host: c.addMachine("bucket"), program: proc.Binary(c.t, "versitygw")}
}

func (b bucket) address() string { return vpnIP(b.host) + ":9000" }

// flags returns the flags with which a member uploads its backup to the bucket.
func (b bucket) flags() []string {
	return []string{"--backup=s3://boards/sites", "--s3-endpoint=" + b.address(), "--s3-insecure",
		"--s3-access-key=" + accessKey, "--s3-secret-key=" + secretKey}
}

func (b bucket) start() {
	t := b.host.t
	t.Helper()
	root := t.TempDir()
	metadata := t.TempDir()
	must(t, "make the bucket", os.Mkdir(filepath.Join(root, "boards"), 0o700))

	b.host.newProcess("versitygw", b.program).Launch("--quiet", "--access", accessKey, "--secret", secretKey,
		"--port", b.address(), "posix", "--sidecar", metadata, root)
}

// waitUploaded waits until the boards have together stored size bytes in their backup.
func (c *cluster) waitUploaded(size int) {
	c.t.Helper()
	c.eventually("the backup is uploaded", func(ctx context.Context) error {
		total := 0
		for _, b := range c.boards {
			uploaded, err := b.metric(ctx, "limpet_backup_bytes_total")
			if err != nil {
				return err
			}
			total += int(uploaded)
		}

		if total < size {
			return fmt.Errorf("the backup has %d of %d bytes", total, size)
		}
		return nil
	})
}
