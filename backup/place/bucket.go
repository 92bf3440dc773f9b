package place

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"limpet/internal/localnet"
	"limpet/internal/wait"
)

// maxAttempts limits how often a request is sent if the store cannot be reached or has a temporary error.
const maxAttempts = 4

// Bucket is a bucket, or a folder in it, at a store with the S3 protocol. It uses the proxy in HTTPS_PROXY,
// except for hosts in NO_PROXY.
type Bucket struct {
	opts   S3
	prefix string // the keys of new objects begin with it: the folder and a slash; empty without a folder
	client *minio.Client
	http   *http.Transport
	clock  *clockCheck
	keys   *keyChain

	versionsPileUp atomic.Bool // the last answer that Advice has got
}

// OpenBucket returns a Bucket with these settings. It reads the files with the secret key and the CAs, and
// sends no request.
func OpenBucket(o S3) (*Bucket, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	endpoint, secure, err := o.address()
	if err != nil {
		return nil, err
	}
	keys, err := newKeyChain(o)
	if err != nil {
		return nil, err
	}
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	transport.MaxIdleConnsPerHost = 32 // a restore downloads so many small objects at a time
	transport.DialContext = dialBucket
	transport.Proxy = http.ProxyFromEnvironment
	transport.ResponseHeaderTimeout = 0 // on a slow link, it would run while the kernel still sends an upload
	if secure {
		if transport.TLSClientConfig, err = o.tls(); err != nil {
			return nil, err
		}
	}
	clock := new(clockCheck)
	client, err := minio.New(endpoint, &minio.Options{
		Creds: credentials.New(keys), Secure: secure, Region: o.Region, BucketLookup: lookupTypes[o.Lookup],
		Transport:  &busyTransport{inner: &bucketTransport{inner: transport, clock: clock}, limit: o.Timeout},
		MaxRetries: maxAttempts,
	})
	if err != nil {
		return nil, fmt.Errorf("--s3-endpoint %s: %w", o.Endpoint, err)
	}
	return &Bucket{opts: o, prefix: o.prefix(), client: client, http: transport, clock: clock, keys: keys}, nil
}

// Close closes idle connections.
func (b *Bucket) Close() { b.http.CloseIdleConnections() }

// String implements Objects.
func (b *Bucket) String() string { return b.Location("") }

// Location returns the location of the object with this name, as commands print and take it.
func (b *Bucket) Location(name string) string { return b.opts.spell(name) + b.opts.options }

// requestContext returns a context with the timeout of a request that does not transfer a file.
func (b *Bucket) requestContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return wait.WhileProgress(ctx, min(b.opts.Timeout, time.Minute))
}

// explain adds to an error of the store what the operator can do about it.
func (b *Bucket) explain(err error) error {
	if err == nil {
		return nil
	}
	at := fmt.Sprintf("%s at %s", b, b.opts.Endpoint)
	r := minio.ToErrorResponse(err)
	switch r.Code {
	case "NoSuchBucket":
		return fmt.Errorf("%s: the bucket does not exist: create it first, or give another --s3-bucket", at)
	case "AuthorizationHeaderMalformed", "PermanentRedirect":
		return fmt.Errorf("%s: the bucket is in another region: give it with --s3-region (%s)", at, r.Message)
	case "InvalidObjectState":
		return fmt.Errorf("%s: the object is in cold storage (%s): restore it with the store's tools, and exclude "+
			"this prefix from lifecycle rules that move objects to cold storage", at, r.Message)
	case "ExpiredToken", "TokenRefreshRequired":
		return fmt.Errorf("%s: the temporary keys have expired: renew them; "+
			"limpet reads new keys from --s3-credentials-file without a restart", at)
	}
	if offset := b.clock.offset(); r.Code == minio.RequestTimeTooSkewed || r.StatusCode == http.StatusForbidden && offset.Abs() > maxClockError {
		return fmt.Errorf("%s: %w", at, wrongClockError(offset))
	}
	if r.StatusCode == http.StatusForbidden { // the code differs between stores
		return fmt.Errorf("%s: %s", at, b.keys.explainRefusal(r.Message))
	}
	if r.StatusCode == 0 && errors.As(err, new(net.Error)) { // no answer came
		endpoint := b.client.EndpointURL()
		err = localnet.ExplainProxy(err, endpoint.Scheme, endpoint.Host)
	}
	if localnet.NeedsMDNS(err) {
		return fmt.Errorf("%s: %s (%w)", at, localnet.NoMDNS, err)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s: the store did not answer in time: --s3-timeout allows %v for an upload or a download, "+
			"and at most a minute for other requests (%w)", at, b.opts.Timeout, err)
	}
	if unknown := new(x509.UnknownAuthorityError); errors.As(err, unknown) {
		return fmt.Errorf("%s: the store's certificate is from an unknown CA: give the CA with --s3-endpoint-ca (%w)", at, err)
	}
	if invalid := new(x509.CertificateInvalidError); errors.As(err, invalid) && invalid.Reason == x509.Expired {
		return fmt.Errorf("%s: the store's certificate is not valid at this machine's time, %s: set the clock if it is wrong (%w)", at, time.Now().UTC().Format(time.RFC3339), err)
	}
	return fmt.Errorf("%s: %w", at, err)
}
