package bucket

import (
	"context"
	"fmt"

	"gocloud.dev/blob"

	weirblob "github.com/weir-ml/weir/internal/blob"
)

// pageSize is the most that S3 returns for one request.
const pageSize = 1000

// Walk implements weirblob.Walker. It retries page by page, so no object is visited twice, and the time that visit
// takes does not count against a request's timeout.
func (b *bucket) Walk(ctx context.Context, prefix string, visit func(weirblob.Object) error) error {
	if err := weirblob.CheckPrefix(prefix); err != nil {
		return err
	}
	for token := blob.FirstPageToken; len(token) > 0; {
		var page []*blob.ListObject
		var next []byte
		if err := retry(ctx, func(ctx context.Context, _ func(size int64)) (err error) {
			page, next, err = b.objects.ListPage(ctx, token, pageSize, &blob.ListOptions{Prefix: prefix})
			return err
		}); err != nil {
			return fmt.Errorf("blob: list %q: %w", prefix, err)
		}
		for _, entry := range page {
			if err := ctx.Err(); err != nil {
				return err
			}
			if weirblob.CheckKey(entry.Key) != nil { // Other programs may share the bucket.
				continue
			}
			if err := visit(weirblob.Object{Key: entry.Key, Bytes: entry.Size, Modified: entry.ModTime}); err != nil {
				return err
			}
		}
		token = next
	}
	return nil
}
