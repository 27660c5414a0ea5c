//go:build !clouds

package bucket

import (
	"context"
	"io"
	"net/url"

	"gocloud.dev/blob"
)

// Build names this build. The lean one supports only S3, because the other SDKs are large and slow to compile.
const Build = leanBuild

func openOtherCloud(_ context.Context, u *url.URL) (*blob.Bucket, error) {
	return nil, checkScheme(u.Scheme)
}

func normalizeError(err error) error { return err }

var readOptions *blob.ReaderOptions

func writeUnbuffered(func(any) bool) error { return nil }

func newWriter(ctx context.Context, objects *blob.Bucket, key string, options *blob.WriterOptions) (io.WriteCloser, error) {
	return objects.NewWriter(ctx, key, options)
}
