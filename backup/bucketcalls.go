package backup

import (
	"context"
	"io"
	"iter"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
)

// bucketCalls has the methods of a minio.Client that a Bucket uses.
//
// A Bucket must not have the client itself. The program has templates, which can call any method by its name. So
// the linker keeps all exported methods of each type that an interface can lead to, and those of a minio.Client
// take more than a megabyte. The type of a method value does not lead to its receiver.
type bucketCalls struct {
	PutObject func(
		ctx context.Context, bucket, key string, in io.Reader, size int64, o minio.PutObjectOptions,
	) (minio.UploadInfo, error)
	GetObject    func(ctx context.Context, bucket, key string, o minio.GetObjectOptions) (*minio.Object, error)
	StatObject   func(ctx context.Context, bucket, key string, o minio.StatObjectOptions) (minio.ObjectInfo, error)
	RemoveObject func(ctx context.Context, bucket, key string, o minio.RemoveObjectOptions) error

	ListObjects     func(ctx context.Context, bucket string, o minio.ListObjectsOptions) <-chan minio.ObjectInfo
	ListObjectsIter func(ctx context.Context, bucket string, o minio.ListObjectsOptions) iter.Seq[minio.ObjectInfo]

	ListIncompleteUploads func(
		ctx context.Context, bucket, prefix string, recursive bool,
	) <-chan minio.ObjectMultipartInfo
	RemoveIncompleteUpload func(ctx context.Context, bucket, key string) error

	GetBucketVersioning func(ctx context.Context, bucket string) (minio.BucketVersioningConfiguration, error)
	GetBucketLifecycle  func(ctx context.Context, bucket string) (*lifecycle.Configuration, error)
}

func callsOf(c *minio.Client) *bucketCalls {
	return &bucketCalls{
		PutObject: c.PutObject, GetObject: c.GetObject, StatObject: c.StatObject, RemoveObject: c.RemoveObject,
		ListObjects: c.ListObjects, ListObjectsIter: c.ListObjectsIter,
		ListIncompleteUploads: c.ListIncompleteUploads, RemoveIncompleteUpload: c.RemoveIncompleteUpload,
		GetBucketVersioning: c.GetBucketVersioning, GetBucketLifecycle: c.GetBucketLifecycle,
	}
}
