package bucket

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	weirblob "github.com/weir-ml/weir/internal/blob"
)

// batchDeleter sends the DeleteObjects requests of S3, which gocloud.dev does not offer.
type batchDeleter struct {
	client       *s3.Client
	name, prefix string
	// isUnsupported is set once the server has rejected such a request, and then deleted its keys one by one.
	isUnsupported atomic.Bool
}

// DeleteBatch implements weirblob.BatchDeleter. Any key whose deletion the server does not confirm is deleted by Delete,
// which retries it and explains its error. That also covers the servers that lack DeleteObjects, or reject its checksum.
func (b *bucket) DeleteBatch(ctx context.Context, keys []string) error {
	if b.batches == nil || b.batches.isUnsupported.Load() {
		return weirblob.DeleteSingly(ctx, keys, weirblob.ConcurrentDeletes, b.Delete)
	}
	remaining, batchErr := b.batches.delete(ctx, keys)
	if err := weirblob.DeleteSingly(ctx, remaining, weirblob.ConcurrentDeletes, b.Delete); err != nil {
		return err
	}
	if isPermanent(batchErr) {
		b.batches.isUnsupported.Store(true)
	}
	return nil
}

// delete makes one attempt, and returns the keys that may remain. The status 200 does not mean that any key was deleted,
// so it asks for the verbose response, which lists those that were, including the missing ones.
func (d *batchDeleter) delete(ctx context.Context, keys []string) (remaining []string, err error) {
	objects := make([]types.ObjectIdentifier, len(keys))
	for i, key := range keys {
		objects[i].Key = new(d.prefix + key)
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	input := &s3.DeleteObjectsInput{Bucket: &d.name, Delete: &types.Delete{Objects: objects}}
	response, err := d.client.DeleteObjects(ctx, input, s3.WithAPIOptions(smithyhttp.AddContentChecksumMiddleware))
	if err != nil {
		return keys, err
	}
	isDeleted := make(map[string]bool, len(response.Deleted))
	for _, object := range response.Deleted {
		isDeleted[aws.ToString(object.Key)] = true
	}
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return isDeleted[d.prefix+key] }), nil
}
