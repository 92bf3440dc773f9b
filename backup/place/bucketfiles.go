package place

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"limpet/internal/fileutil"
	"limpet/internal/wait"
)

// A file is an object that need not fit into memory, such as a snapshot. Files are directly in the bucket's folder.

// ErrNoFile means that a bucket has no file of this name.
var ErrNoFile = errors.New("the bucket has no such file")

// File describes a file in a bucket.
type File struct {
	Name     string // as the store lists it; the caller must check it
	Location string
	Bytes    int64
	Modified time.Time // by the store's clock
}

// partBytes is the size of the parts in which a file is uploaded. An upload can have ten thousand parts,
// and S3 accepts no part below 5 MiB except the last one.
const partBytes = 8 << 20

// CleanupTimeout limits the cleanup after a failed upload, since the store may be out of reach.
const CleanupTimeout = 5 * time.Second

// SizeKey is the name of an object's metadata with the size of the file.
const SizeKey = "Limpet-Bytes"

// oldPrefix returns what keys begin with that an earlier limpet made for a folder with a leading slash.
// Files are also found there, but none are added.
func (b *Bucket) oldPrefix() string { return "/" + b.prefix }

// isRefused reports whether the store answered that a request is not allowed, or not valid. Some stores do
// not support keys with a leading slash, and some access keys may not list them. Then there is nothing below
// oldPrefix.
//
// A store that is busy (429), or that lost the request (408), has not said that.
func isRefused(err error) bool {
	status := minio.ToErrorResponse(err).StatusCode
	return status/100 == 4 && status != http.StatusTooManyRequests && status != http.StatusRequestTimeout
}

// stat returns the object of a file, or ErrNoFile.
func (b *Bucket) stat(ctx context.Context, name string) (minio.ObjectInfo, error) {
	info, err := b.client.StatObject(ctx, b.opts.Bucket, b.prefix+name, minio.StatObjectOptions{})
	if minio.ToErrorResponse(err).Code != minio.NoSuchKey {
		return info, b.explain(err)
	}
	info, err = b.client.StatObject(ctx, b.opts.Bucket, b.oldPrefix()+name, minio.StatObjectOptions{})
	if isRefused(err) {
		return info, ErrNoFile
	}
	return info, b.explain(err)
}

// ListFiles returns the files. A store only lists complete objects. A name may occur twice: see oldPrefix.
func (b *Bucket) ListFiles(ctx context.Context) ([]File, error) {
	ctx, cancel := b.requestContext(ctx)
	defer cancel()

	all, err := b.listBelow(ctx, b.prefix)
	if err != nil {
		return nil, b.explain(err)
	}
	old, err := b.listBelow(ctx, b.oldPrefix())
	if err != nil && !isRefused(err) {
		return nil, b.explain(err)
	}
	return append(all, old...), nil
}

// listBelow returns the files whose keys are prefix and a name.
func (b *Bucket) listBelow(ctx context.Context, prefix string) ([]File, error) {
	var out []File
	for o := range b.client.ListObjects(ctx, b.opts.Bucket, minio.ListObjectsOptions{Prefix: prefix}) {
		if o.Err != nil {
			return nil, o.Err
		}
		if name, below := strings.CutPrefix(o.Key, prefix); below {
			location := bucketScheme + b.opts.Bucket + "/" + o.Key + b.opts.options
			out = append(out, File{Name: name, Location: location, Bytes: o.Size, Modified: o.LastModified})
		}
	}
	return out, ctx.Err() // between two pages, the list ends silently with ctx
}

// UploadFile stores a file under a new name, and returns the store's hash of it. The object appears when the store
// has received all of it and compared it with the hashes that were sent.
func (b *Bucket) UploadFile(
	outer context.Context, in *os.File, size int64, name string, progress Progress,
) (etag string, err error) {
	ctx, cancel := wait.WhileProgress(outer, b.opts.Timeout)
	defer cancel()
	if _, err := b.client.StatObject(ctx, b.opts.Bucket, b.prefix+name, minio.StatObjectOptions{}); err == nil {
		return "", fmt.Errorf("%s already has %s", b, name)
	}

	up, err := b.putObject(ctx, in, size, name, progress, true)
	if minio.ToErrorResponse(err).StatusCode == http.StatusNotImplemented {
		up, err = b.putObject(ctx, in, size, name, progress, false)
	}
	if err != nil {
		// The answer to a complete upload may have been lost. The store then refuses the client's next attempt.
		if etag, ok := b.findUpload(outer, in, size, name); ok {
			return etag, nil
		}
	}
	if minio.ToErrorResponse(err).StatusCode == http.StatusPreconditionFailed {
		return "", fmt.Errorf("%s already has %s", b, name)
	}
	if err != nil {
		b.abortUpload(name)
		return "", b.explain(err)
	}

	if up.Size != size {
		return up.ETag, fmt.Errorf("%s has stored only %d of %d bytes", b, up.Size, size)
	}
	return up.ETag, nil
}

// findUpload returns the store's hash of the object with this name, if that object is known to have the content of in.
// It downloads the object, since the store's hash depends on the parts and on the store's encryption.
func (b *Bucket) findUpload(ctx context.Context, in *os.File, size int64, name string) (etag string, ok bool) {
	limited, cancel := b.requestContext(ctx)
	defer cancel()
	info, err := b.client.StatObject(limited, b.opts.Bucket, b.prefix+name, minio.StatObjectOptions{})
	if err != nil || info.Size != size {
		return "", false
	}

	want, got := sha256.New(), sha256.New()
	if _, err := io.Copy(want, io.NewSectionReader(in, 0, size)); err != nil {
		return "", false
	}
	if err := b.DownloadFile(ctx, name, func(int64) error { return nil }, got); err != nil {
		return "", false
	}
	return info.ETag, bytes.Equal(want.Sum(nil), got.Sum(nil))
}

// putObject uploads a file. With exclusive, it asks the store to refuse the object if another one of that
// name has appeared meanwhile. Not all stores can do this, and the client only sends the condition with
// objects that are uploaded in one part. For the others, WithdrawFile does not remove what somebody else has
// stored, and two clusters never use the same name.
func (b *Bucket) putObject(ctx context.Context, in *os.File, size int64, name string, progress Progress, exclusive bool) (minio.UploadInfo, error) {
	if _, err := in.Seek(0, io.SeekStart); err != nil {
		return minio.UploadInfo{}, err
	}
	opts := minio.PutObjectOptions{
		ContentType: "application/octet-stream", UserMetadata: map[string]string{SizeKey: strconv.FormatInt(size, 10)},
		PartSize: partBytes, NumThreads: 1, SendContentMd5: true,
		Progress: sentBytes{&fileutil.ProgressWriter{W: io.Discard, Total: size, Report: progress}},
	}
	if exclusive && size < partBytes {
		opts.SetMatchETagExcept("*")
	}
	return b.client.PutObject(ctx, b.opts.Bucket, b.prefix+name, in, size, opts)
}

// abortUpload removes the parts of a failed upload. If that fails, too, AbortUploads removes them later.
func (b *Bucket) abortUpload(name string) {
	ctx, cancel := context.WithTimeout(context.Background(), CleanupTimeout)
	defer cancel()
	_ = b.client.RemoveIncompleteUpload(ctx, b.opts.Bucket, b.prefix+name)
}

// WithdrawFile removes the file for which UploadFile has returned etag, but not one that has replaced it since.
func (b *Bucket) WithdrawFile(ctx context.Context, name, etag string) error {
	ctx, cancel := b.requestContext(ctx)
	defer cancel()

	info, err := b.client.StatObject(ctx, b.opts.Bucket, b.prefix+name, minio.StatObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil
	}
	if err != nil {
		return b.explain(err)
	}
	if etag == "" || info.ETag != etag {
		return fmt.Errorf("%s has been replaced since it was uploaded", b.Location(name))
	}
	return b.explain(b.client.RemoveObject(ctx, b.opts.Bucket, b.prefix+name, minio.RemoveObjectOptions{}))
}

// DownloadFile copies a file to w, or returns ErrNoFile. It calls size before the first byte, and then writes at
// most this many bytes.
func (b *Bucket) DownloadFile(ctx context.Context, name string, size func(bytes int64) error, w io.Writer) error {
	ctx, cancel := wait.WhileProgress(ctx, b.opts.Timeout)
	defer cancel()
	info, err := b.stat(ctx, name)
	if err != nil {
		return err
	}
	if err := size(info.Size); err != nil {
		return err
	}

	o, err := b.client.GetObject(ctx, b.opts.Bucket, info.Key, minio.GetObjectOptions{})
	if err != nil {
		return b.explain(err)
	}
	defer func() { _ = o.Close() }() // it was only read
	n, err := io.Copy(w, io.LimitReader(o, info.Size))
	if err == nil && n != info.Size {
		err = fmt.Errorf("%s: received only %d of %d bytes", name, n, info.Size)
	}
	return b.explain(err)
}

// DeleteFile removes a file, or returns ErrNoFile.
func (b *Bucket) DeleteFile(ctx context.Context, name string) error {
	ctx, cancel := b.requestContext(ctx)
	defer cancel()

	info, err := b.stat(ctx, name)
	if err != nil {
		return err
	}
	return b.explain(b.client.RemoveObject(ctx, b.opts.Bucket, info.Key, minio.RemoveObjectOptions{}))
}

// FileSizes returns the size of a file in the store, and the text that UploadFile has put into its metadata SizeKey.
// That text is empty if another program has stored the file. If there is no such file, the error is ErrNoFile.
func (b *Bucket) FileSizes(ctx context.Context, name string) (stored int64, uploaded string, err error) {
	ctx, cancel := b.requestContext(ctx)
	defer cancel()

	info, err := b.stat(ctx, name)
	return info.Size, info.UserMetadata[SizeKey], err
}

// AbortUploads removes the incomplete uploads of the files whose names begin with start and satisfy isStale.
func (b *Bucket) AbortUploads(ctx context.Context, start string, isStale func(name string) bool) error {
	ctx, cancel := b.requestContext(ctx)
	defer cancel()

	if err := b.abortBelow(ctx, b.prefix, start, isStale); err != nil {
		return b.explain(err)
	}
	if err := b.abortBelow(ctx, b.oldPrefix(), start, isStale); err != nil && !isRefused(err) {
		return b.explain(err)
	}
	return nil
}

// abortBelow does the same for keys that are prefix and a name.
func (b *Bucket) abortBelow(ctx context.Context, prefix, start string, isStale func(name string) bool) error {
	for u := range b.client.ListIncompleteUploads(ctx, b.opts.Bucket, prefix+start, false) {
		if u.Err != nil {
			return u.Err
		}
		if !isStale(strings.TrimPrefix(u.Key, prefix)) {
			continue
		}
		if err := b.client.RemoveIncompleteUpload(ctx, b.opts.Bucket, u.Key); err != nil {
			return err
		}
	}
	return nil
}

// sentBytes reports the progress of an upload. The client reads as many bytes from it as it has sent.
type sentBytes struct{ progress io.Writer }

// Read implements io.Reader.
func (s sentBytes) Read(b []byte) (int, error) { return s.progress.Write(b) }
