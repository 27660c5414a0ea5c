package scope

import (
	"context"
	"errors"
	"io"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// Confined is the view of a Store for a client that may send any request, such as a container with user code.
//
// A Store trusts its caller to reach objects through package cas, and to record ownership only of content that it has.
// Confined assumes neither. It shows the client a blob store in which only the readable objects exist, each with one
// ownership record, so that the client's own Store and package cas work unchanged on top of it. A client that wants to
// own an object must therefore upload it, and the upload is verified.
type Confined struct {
	*Store
	// WriteOnly are further key prefixes under which the client may put blobs, but neither read nor delete them.
	WriteOnly []string
	// Lookup, if set, is called when the client reads a key outside the scope. If the scope that it returns includes the key,
	// the client may read all of that scope from then on.
	Lookup func(ctx context.Context, key string) (*weirv1.TaskScope, error)
}

var _ blob.Streamer = Confined{}

// extendTo extends the scope to a key if Lookup allows it.
func (c Confined) extendTo(ctx context.Context, key string) error {
	if c.Lookup == nil || c.mayRead(key) {
		return nil
	}
	more, err := c.Lookup(ctx, key)
	if err == nil && MayRead(more, key) {
		c.extend(more)
	}
	return err
}

// canRead reports whether the client may read an object.
func (c Confined) canRead(ctx context.Context, digest string) (bool, error) {
	if cas.CheckDigest(digest) != nil {
		return false, nil
	}
	err := c.CheckRead(ctx, digest)
	if errors.Is(err, blob.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// Get implements blob.Store. Reading a chunk list makes its chunks readable.
func (c Confined) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	digest, isObject := strings.CutPrefix(key, cas.Prefix)
	if !isObject {
		if err := c.extendTo(ctx, key); err != nil {
			return nil, err
		}
		return c.Store.Get(ctx, key, limit)
	}
	if ok, err := c.canRead(ctx, digest); err != nil {
		return nil, err
	} else if !ok {
		return nil, blob.NotFound(key)
	}
	stored, err := c.blobs.Get(ctx, key, limit)
	for _, chunk := range cas.Chunks(stored) {
		c.Allow(chunk)
	}
	return stored, err
}

// Stream implements blob.Streamer.
func (c Confined) Stream(ctx context.Context, key string, limit int64) (io.ReadCloser, int64, error) {
	if strings.HasPrefix(key, cas.Prefix) {
		return blob.AsStream(c.Get(ctx, key, limit))
	}
	if err := c.extendTo(ctx, key); err != nil {
		return nil, 0, err
	}
	if !c.mayRead(key) {
		return nil, 0, blob.NotFound(key)
	}
	return blob.Stream(ctx, c.blobs, key, limit)
}

// List implements blob.Store.
func (c Confined) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	digest, isOwners := strings.CutPrefix(prefix, OwnersPrefix)
	if !isOwners {
		if err := c.extendTo(ctx, prefix); err != nil {
			return nil, err
		}
		return c.Store.List(ctx, prefix)
	}
	if ok, err := c.canRead(ctx, strings.TrimSuffix(digest, "/")); !ok {
		return nil, err
	}
	return []blob.Object{{Key: prefix + c.scope.Team}}, nil
}

// Touch implements blob.Store. Touching a readable object makes the team one of its owners, because the client then skips
// the upload. This is safe because the client could supply the content anyway.
func (c Confined) Touch(ctx context.Context, key string) (bool, error) {
	digest, isObject := strings.CutPrefix(key, cas.Prefix)
	if !isObject {
		return c.Store.Touch(ctx, key)
	}
	if ok, err := c.canRead(ctx, digest); !ok {
		return false, err
	}
	if unusable, err := cas.New(c.blobs).Unusable(ctx, []string{digest}); err != nil || len(unusable) > 0 {
		return false, err
	}
	return true, c.Record(ctx, digest, true)
}

// Create implements blob.Store. It ignores ownership records, which Touch and uploads write.
func (c Confined) Create(ctx context.Context, key string, content []byte) (bool, error) {
	if digest, isObject := strings.CutPrefix(key, cas.Prefix); isObject {
		return true, c.upload(ctx, digest, content)
	}
	if strings.HasPrefix(key, OwnersPrefix) {
		return true, nil
	}
	return c.Store.Create(ctx, key, content)
}

// Put implements blob.Store.
func (c Confined) Put(ctx context.Context, key string, content []byte) error {
	if digest, isObject := strings.CutPrefix(key, cas.Prefix); isObject {
		return c.upload(ctx, digest, content)
	}
	if digest, isMarker := strings.CutPrefix(key, cas.SuspectPrefix); isMarker {
		ok, err := c.canRead(ctx, digest)
		if ok {
			cas.New(c.blobs).Suspect(ctx, digest)
		}
		return err
	}
	if hasAnyPrefix(key, c.WriteOnly) {
		return c.blobs.Put(ctx, key, content)
	}
	return c.Store.Put(ctx, key, content)
}

// upload stores the blob of an object. The digest of a chunk list is not verified, so a team owns the list only by owning
// all of its chunks.
func (c Confined) upload(ctx context.Context, digest string, stored []byte) error {
	if len(cas.Chunks(stored)) == 0 {
		return cas.New(c.Store).Import(ctx, digest, stored)
	}
	missing, err := cas.New(c.blobs).Missing(ctx, []string{digest})
	if err == nil {
		err = cas.New(c.Store).Import(ctx, digest, stored)
	}
	if err != nil {
		return err
	}
	return c.addOwner(ctx, digest, OwnedByChunks, len(missing) == 0)
}
