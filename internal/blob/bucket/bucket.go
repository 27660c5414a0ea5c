// Package bucket stores objects in S3-compatible buckets and, with the build tag "clouds", in Google Cloud Storage and
// Azure. It is separate from package blob because the cloud SDKs are larger than the rest of the program. Start with
// Open.
//
// Buckets fail intermittently, so every call has a timeout and is retried with backoff; see retry.
package bucket

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"gocloud.dev/blob"

	weirblob "github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/internal/wait"
)

// Open returns the store at a URL: a bucket such as "s3://name", or any URL that blob.Open accepts. A path, as in
// "s3://name/team/weir", becomes the prefix of all keys. Credentials and region come from the standard AWS
// configuration. For other providers, use the parameters of gocloud.dev/blob/s3blob:
// "s3://name?endpoint=https://host&use_path_style=true&region=any". The schemes of the other clouds are "gs" and "azblob".
//
// The bucket must support conditional writes (If-None-Match), which Create depends on.
func Open(ctx context.Context, rawURL string) (weirblob.Store, error) {
	if !IsURL(rawURL) {
		return weirblob.Open(ctx, rawURL)
	}
	u, err := parse(rawURL)
	if err != nil {
		return nil, fmt.Errorf("blob: %w", err)
	}
	prefix := strings.Trim(u.Path, "/")
	if prefix != "" {
		if err := weirblob.CheckKey(prefix); err != nil {
			return nil, fmt.Errorf("blob: %s: %w", rawURL, err)
		}
	}
	options := u.Query()
	outer := options.Get("prefix") // The drivers leave this option to their caller.
	options.Del("prefix")
	u.RawQuery = options.Encode()
	b, err := openURL(ctx, u, nil)
	if err != nil {
		return nil, fmt.Errorf("blob: open %s: %w", rawURL, err)
	}
	if prefix != "" {
		prefix += "/"
	}
	prefix = outer + prefix
	if prefix != "" {
		b = blob.PrefixedBucket(b, prefix)
	}
	store := &bucket{objects: b}
	// The driver escapes some characters of an unusual prefix, and a batch would then name other objects.
	if client := new(*s3.Client); b.As(client) && weirblob.CheckPrefix(prefix) == nil {
		store.batches = &batchDeleter{client: *client, name: u.Host, prefix: prefix}
	}
	return store, nil
}

// parse parses a bucket URL. It rejects URLs that contain credentials, because URLs are displayed and passed to other
// processes. For the same reason, its errors do not quote the URL. It also rejects what this build does not support.
func parse(rawURL string) (*url.URL, error) {
	u, err := url.Parse(rawURL)
	if err != nil {
		return nil, errors.New("invalid bucket URL; write s3://BUCKET or s3://BUCKET/DIRECTORY")
	}
	if u.User != nil {
		return nil, errors.New("a bucket URL must not contain credentials; " +
			"set " + AccessVariables(rawURL) + " in the environment")
	}
	if err := cmp.Or(checkScheme(u.Scheme), checkOptions(u)); err != nil {
		return nil, err
	}
	return u, nil
}

// bucket implements weirblob.Store.
type bucket struct {
	objects *blob.Bucket
	batches *batchDeleter // nil outside S3
}

const (
	contentType = "application/octet-stream"
	// writerKey is the metadata key that identifies the Create call that wrote an object.
	writerKey = "writer"
	// checksumKey is the metadata key of an object's checksum.
	checksumKey = "checksum"
)

func (b *bucket) Put(ctx context.Context, key string, content []byte) error {
	if err := weirblob.CheckKey(key); err != nil {
		return err
	}
	err := retry(ctx, func(ctx context.Context, extendDeadline func(size int64)) error {
		extendDeadline(int64(len(content)))
		return writeAll(ctx, b.objects, key, content, blob.WriterOptions{ContentType: contentType, Metadata: metadataOf(checksum.Of(content))})
	})
	if err != nil {
		return fmt.Errorf("blob: write %s: %w", key, err)
	}
	return nil
}

// PutUnsynced is the same as Put, because buckets have no cheaper write.
func (b *bucket) PutUnsynced(ctx context.Context, key string, content []byte) error {
	return b.Put(ctx, key, content)
}

// Create is idempotent across retries. If the response to a write is lost, the retry conflicts with the object from the
// first attempt. Each call therefore tags its object with a random id, and checks the tag after a failed write.
func (b *bucket) Create(ctx context.Context, key string, content []byte) (created bool, err error) {
	if err := weirblob.CheckKey(key); err != nil {
		return false, err
	}
	writer := rand.Text()
	err = retry(ctx, func(ctx context.Context, extendDeadline func(size int64)) error {
		extendDeadline(int64(len(content)))
		err := writeAll(ctx, b.objects, key, content, blob.WriterOptions{
			ContentType: contentType, IfNotExist: true, Metadata: map[string]string{writerKey: writer, checksumKey: string(checksum.Of(content))},
		})
		if err == nil {
			created = true
			return nil
		}
		existing, statErr := b.objects.Attributes(ctx, key)
		if statErr != nil {
			return err // The object is missing, or its state is unknown.
		}
		created = existing.Metadata[writerKey] == writer
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("blob: create %s: %w", key, err)
	}
	return created, nil
}

func (b *bucket) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	content, sum, err := b.read(ctx, key, limit)
	if err != nil {
		return nil, err
	}
	return weirblob.Verified(key, content, sum)
}

// maxRereads and rereadPause bound how long read waits for an object and its checksum to agree.
const maxRereads, rereadPause = 2, 100 * time.Millisecond

// read returns an object and its checksum, which the caller must verify. A mismatch is read again: a server that keeps
// metadata apart from content, such as Versity Gateway with --sidecar, can mix two versions while the object is replaced.
func (b *bucket) read(ctx context.Context, key string, limit int64) (content []byte, sum checksum.Sum, err error) {
	for rereads := 0; ; rereads++ {
		content, sum, err = b.readOnce(ctx, key, limit)
		if err != nil || rereads == maxRereads || !sum.Contradicts(content) {
			return content, sum, err
		}
		if !wait.Sleep(ctx, rereadPause) {
			return nil, "", fmt.Errorf("blob: read %s: %w", key, ctx.Err())
		}
	}
}

// readOnce returns an unverified object and its checksum, which come from the same response.
func (b *bucket) readOnce(ctx context.Context, key string, limit int64) (content []byte, sum checksum.Sum, err error) {
	if err := weirblob.CheckKey(key); err != nil {
		return nil, "", err
	}
	err = retry(ctx, func(ctx context.Context, extendDeadline func(size int64)) error {
		reader, err := b.objects.NewReader(ctx, key, nil)
		if err != nil {
			return err
		}
		defer reader.Close() // read-only, so the error does not matter
		size := reader.Size()
		if size > limit {
			return fmt.Errorf("%w: got %d bytes, the limit is %d", weirblob.ErrTooLarge, size, limit)
		}
		extendDeadline(size)
		content, sum = weirblob.GetBuffer(size), checksumOf(reader)
		_, err = io.ReadFull(reader, content)
		return err
	})
	if isNotFound(err) {
		return nil, "", weirblob.NotFound(key)
	}
	if err != nil {
		return nil, "", fmt.Errorf("blob: read %s: %w", key, err)
	}
	return content, sum, nil
}

// Stream implements weirblob.Streamer. An object of up to one block costs one request. A larger one is read by range
// requests, so it must not be replaced meanwhile.
func (b *bucket) Stream(ctx context.Context, key string, limit int64) (io.ReadCloser, int64, error) {
	content, sum, err := b.read(ctx, key, min(limit, blockBytes))
	if err == nil {
		return weirblob.VerifiedStream(key, io.NopCloser(bytes.NewReader(content)), int64(len(content)), sum)
	}
	if limit <= blockBytes || !errors.Is(err, weirblob.ErrTooLarge) {
		return nil, 0, err
	}
	o := &Object{name: key, objects: b.objects, key: key, ctx: ctx}
	if err := o.stat(); err != nil {
		return nil, 0, o.pathError("open", err)
	}
	if o.size > limit {
		return nil, 0, fmt.Errorf("blob: read %s: %w: got %d bytes, the limit is %d", key, weirblob.ErrTooLarge, o.size, limit)
	}
	return weirblob.VerifiedStream(key, o, o.size, o.checksum)
}

func (b *bucket) List(ctx context.Context, prefix string) ([]weirblob.Object, error) {
	if err := weirblob.CheckPrefix(prefix); err != nil {
		return nil, err
	}
	var objects []weirblob.Object
	err := retry(ctx, func(ctx context.Context, extendDeadline func(size int64)) error {
		objects = nil
		for entries := b.objects.List(&blob.ListOptions{Prefix: prefix}); ; {
			entry, err := entries.Next(ctx)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			extendDeadline(0) // Restart the timeout, so that it applies per page.
			// Other programs may share the bucket.
			if weirblob.CheckKey(entry.Key) == nil {
				objects = append(objects, weirblob.Object{Key: entry.Key, Bytes: entry.Size, Modified: entry.ModTime})
			}
		}
	})
	if err != nil {
		return nil, fmt.Errorf("blob: list %q: %w", prefix, err)
	}
	slices.SortFunc(objects, func(a, b weirblob.Object) int { return cmp.Compare(a.Key, b.Key) })
	return objects, nil
}

// touchMinAge is the age below which Touch leaves an object alone. Buckets cannot set a modification time, so Touch
// rewrites older objects.
const touchMinAge = 24 * time.Hour

func (b *bucket) Touch(ctx context.Context, key string) (exists bool, err error) {
	if err := weirblob.CheckKey(key); err != nil {
		return false, err
	}
	err = retry(ctx, func(ctx context.Context, extendDeadline func(size int64)) error {
		existing, err := attributesOf(ctx, b.objects, key)
		if err != nil || time.Since(existing.ModTime) < touchMinAge {
			return err
		}
		extendDeadline(2 * existing.Size)
		reader, err := b.objects.NewReader(ctx, key, nil)
		if err != nil {
			return err
		}
		defer reader.Close() // read-only
		content, err := io.ReadAll(reader)
		sum := checksumOf(reader)
		if err != nil || sum.Contradicts(content) { // The damage may have happened on the way here.
			return err
		}
		return writeAll(ctx, b.objects, key, content, blob.WriterOptions{ContentType: contentType, Metadata: metadataOf(sum)})
	})
	if isNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("blob: touch %s: %w", key, err)
	}
	return true, nil
}

func (b *bucket) Delete(ctx context.Context, key string) error {
	if err := weirblob.CheckKey(key); err != nil {
		return err
	}
	err := retry(ctx, func(ctx context.Context, _ func(size int64)) error { return b.objects.Delete(ctx, key) })
	if err != nil && !isNotFound(err) {
		return fmt.Errorf("blob: delete %s: %w", key, err)
	}
	return nil
}

func (b *bucket) Close() error { return b.objects.Close() }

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
