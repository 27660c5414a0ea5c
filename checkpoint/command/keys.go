package command

import (
	"context"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// Keys returns the keys of the objects with a checkpoint's content, whether or not they exist.
func Keys(ctx context.Context, store blob.Store, c *weirv1.Checkpoint) (keys []string, err error) {
	add := func(prefix, digest string, isList bool) (err error) {
		var chunks []string
		objects := cas.New(blob.WithPrefix(store, prefix))
		if isList {
			chunks, err = objects.ChunksOfList(ctx, digest)
		} else {
			chunks, _, err = objects.Needs(ctx, digest)
		}
		for _, digest := range append(chunks, digest) {
			keys = append(keys, prefix+cas.Prefix+digest)
		}
		if blob.IsLost(err) {
			return nil
		}
		return err
	}
	m, err := readManifest(ctx, store, c.Manifest)
	if err != nil {
		return nil, err
	}
	if m.Shared == 0 {
		err = add(strings.TrimSuffix(c.Manifest, manifestFile), m.Digest, false)
		return keys, err
	}
	t, err := ReadTree(ctx, store, c.Manifest)
	for _, e := range t.Entries {
		if err == nil && e.Mode.IsRegular() {
			err = add(e.Upload.prefix(c.Training), e.Digest, e.IsList)
		}
	}
	return keys, err
}
