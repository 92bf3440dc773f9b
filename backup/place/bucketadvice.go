package place

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
)

const (
	// maxVersionsListed is the number of versions that one request lists.
	maxVersionsListed = 1000
	// oldVersionAge is longer than usual lifecycle rules keep a removed object.
	oldVersionAge = 35 * 24 * time.Hour
)

// Advice returns a warning if the bucket keeps what limpet removes for ever, or else "". It sends at most three
// requests. A store or a key that does not allow them gives no warning. If they fail otherwise, the last result stays.
func (b *Bucket) Advice(ctx context.Context) string {
	ctx, cancel := b.requestContext(ctx)
	defer cancel()
	if keeps, err := b.keepsVersions(ctx); err == nil || isNotAllowed(err) {
		b.versionsPileUp.Store(keeps)
	}

	if !b.versionsPileUp.Load() {
		return ""
	}
	return fmt.Sprintf("old versions pile up in %s, since the bucket's versioning keeps deleted objects. "+
		"Add a lifecycle rule that expires noncurrent versions (NoncurrentVersionExpiration) and removes their "+
		"delete markers (ExpiredObjectDeleteMarker), or suspend versioning", b)
}

// isNotAllowed reports whether the key or the store will never allow the request.
func isNotAllowed(err error) bool {
	return isRefused(err) || minio.ToErrorResponse(err).StatusCode == http.StatusNotImplemented
}

// keepsVersions reports whether the bucket has versioning, and no lifecycle rule removes the old versions in the
// folder. If the key may not read the rules, it looks at the versions themselves.
func (b *Bucket) keepsVersions(ctx context.Context) (bool, error) {
	versioning, err := b.client.GetBucketVersioning(ctx, b.opts.Bucket)
	if err != nil || !versioning.Enabled() {
		return false, err
	}

	rules, err := b.client.GetBucketLifecycle(ctx, b.opts.Bucket)
	switch code := minio.ToErrorResponse(err).Code; {
	case err == nil:
		return !slices.ContainsFunc(rules.Rules, b.expiresVersionsBy), nil
	case code == "NoSuchLifecycleConfiguration", code == "NotImplemented":
		return true, nil
	case isNotAllowed(err):
		return b.hasOldVersion(ctx)
	}
	return false, err
}

// hasOldVersion reports whether the first page of versions has the data of an object that was removed long ago. A
// delete marker alone does not count: it stays after a rule has expired the data.
func (b *Bucket) hasOldVersion(ctx context.Context) (bool, error) {
	removedLongAgo := map[string]bool{} // by key
	var noncurrent []string             // the keys; stores differ in where they list the delete markers
	listed := 0
	all := minio.ListObjectsOptions{Prefix: b.prefix, Recursive: true, WithVersions: true, MaxKeys: maxVersionsListed}
	for o := range b.client.ListObjectsIter(ctx, b.opts.Bucket, all) {
		switch {
		case o.Err != nil:
			return false, o.Err
		case o.IsDeleteMarker && time.Since(o.LastModified) > oldVersionAge:
			removedLongAgo[o.Key] = true
		case !o.IsDeleteMarker && !o.IsLatest && time.Since(o.LastModified) > oldVersionAge:
			noncurrent = append(noncurrent, o.Key)
		}

		listed++
		if listed == maxVersionsListed {
			break
		}
	}

	found := slices.ContainsFunc(noncurrent, func(key string) bool { return removedLongAgo[key] })
	return found, ctx.Err() // the list ends silently with ctx
}

// expiresVersionsBy reports whether this rule does that. limpet's objects have no tags.
func (b *Bucket) expiresVersionsBy(r lifecycle.Rule) bool {
	filter := r.RuleFilter
	if r.Status != "Enabled" || !filter.Tag.IsEmpty() || len(filter.And.Tags) > 0 {
		return false
	}
	prefix := r.Prefix + filter.Prefix + filter.And.Prefix // a rule has one of them
	return strings.HasPrefix(b.prefix, prefix) && !r.NoncurrentVersionExpiration.IsDaysNull()
}
