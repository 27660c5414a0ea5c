//go:build !clouds

package bucket

import (
	"context"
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

func writeAll(ctx context.Context, objects *blob.Bucket, key string, content []byte, options blob.WriterOptions) error {
	return objects.WriteAll(ctx, key, content, &options)
}

// versionOf returns the value that changes when an object is replaced.
func versionOf(attributes *blob.Attributes) string { return attributes.ETag }

func requireCloudVersion(func(any) bool, string) error { return errUnconditional }

func cloudMetadata(*blob.Reader, string) string { return "" }
