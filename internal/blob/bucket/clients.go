package bucket

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
	"gocloud.dev/blob"
	"gocloud.dev/blob/s3blob"
)

// A process has one client per bucket and identity, so that it reuses connections, and one provider of credentials per
// identity, which fetches them again only when they expire.
var (
	clients   shared[*blob.Bucket]
	providers shared[aws.CredentialsProvider]
)

// maxIdleConnections lets a pass with dozens of requests in flight reuse its connections.
const maxIdleConnections = 64

var processLogger atomic.Pointer[slog.Logger]

// SetLogger sets where the clients of this process report outages and, at the debug level, the messages of the SDK.
func SetLogger(l *slog.Logger) { processLogger.Store(l) }

func logger() *slog.Logger { return cmp.Or(processLogger.Load(), slog.Default()) }

// maxShared bounds the size of a shared map, because users choose its keys. When the limit is reached, all values are
// dropped, which is safe because they hold only connections that time out.
const maxShared = 256

// shared holds the values that were created under the current cloud variables. It is safe for concurrent use.
type shared[T any] struct {
	mu     sync.Mutex
	values map[string]T
}

// get returns the value of a key, and creates it if there is none. If several calls create the value concurrently, the
// first to finish wins.
func (s *shared[T]) get(key string, create func() (T, error)) (T, error) {
	key += "\x00" + strings.Join(slices.DeleteFunc(os.Environ(), func(variable string) bool { return !IsVariable(variable) }), "\x00")
	s.mu.Lock()
	value, exists := s.values[key]
	s.mu.Unlock()
	if exists {
		return value, nil
	}
	value, err := create()
	if err != nil {
		return value, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if first, exists := s.values[key]; exists {
		return first, nil
	}
	if s.values == nil || len(s.values) == maxShared {
		s.values = make(map[string]T)
	}
	s.values[key] = value
	return value, nil
}

// client returns the shared client of a route. It must not be closed.
func (r route) client(ctx context.Context) (*blob.Bucket, error) {
	if _, err := metadataEnabled(); err != nil { // It may set a variable, which is part of the key.
		return nil, err
	}
	u := &url.URL{Scheme: r.scheme, Host: r.bucket, RawQuery: r.options.Encode()}
	return clients.get(fmt.Sprintf("%s %q", u, r.credentials), func() (*blob.Bucket, error) {
		return openURL(context.WithoutCancel(ctx), u, r.credentials) // Some SDKs keep the context, to renew their tokens.
	})
}

// openURL returns a new client of a bucket. credentials, if not nil, replace those of this process.
func openURL(ctx context.Context, u *url.URL, credentials *Credentials) (*blob.Bucket, error) {
	if u.Scheme != s3blob.Scheme {
		return openOtherCloud(ctx, u)
	}
	u, err := withRegion(ctx, u)
	if err != nil {
		return nil, err
	}
	// The driver interprets the URL's options, but cannot be given a logger or credentials, so its client is copied.
	parsed, err := new(s3blob.URLOpener).OpenBucketURL(ctx, u)
	if err != nil {
		return nil, err
	}
	defer parsed.Close() // It has sent no request.
	var client *s3.Client
	if !parsed.As(&client) {
		return nil, fmt.Errorf("s3://%s: the driver has no S3 client", u.Host)
	}
	options, query := client.Options(), u.Query()
	options.Logger = logging.LoggerFunc(func(_ logging.Classification, format string, args ...any) {
		logger().Debug("AWS SDK: " + fmt.Sprintf(format, args...))
	})
	if buildable, ok := options.HTTPClient.(*awshttp.BuildableClient); ok {
		options.HTTPClient = buildable.WithTransportOptions(func(t *http.Transport) { t.MaxIdleConnsPerHost = maxIdleConnections })
	}
	if credentials != nil {
		key := aws.Credentials{AccessKeyID: credentials.AccessKeyID, SecretAccessKey: credentials.SecretAccessKey, SessionToken: credentials.SessionToken}
		options.Credentials = aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) { return key, nil })
	} else {
		identity := fmt.Sprintf("%q %q %q", query.Get("profile"), query.Get("role"), query.Get("anonymous"))
		options.Credentials, _ = providers.get(identity, func() (aws.CredentialsProvider, error) { return options.Credentials, nil }) // It cannot fail.
	}
	driverOptions := &s3blob.Options{ // The driver has validated them, but does not return them.
		EncryptionType: encryptionType(query.Get("ssetype")), KMSEncryptionID: query.Get("kmskeyid"),
		RequestChecksumCalculation: options.RequestChecksumCalculation,
	}
	return s3blob.OpenBucket(ctx, s3.New(options, s3.WithAPIOptions(suggestEncryption)), u.Host, driverOptions)
}
