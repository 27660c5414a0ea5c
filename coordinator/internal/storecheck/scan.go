package storecheck

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// scan verifies every object, and sets c.defects.
func (c *Check) scan(ctx context.Context) error {
	var mu sync.Mutex // guards c.defects
	c.defects = make(map[string]string)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrency)
	walkErr := blob.Walk(ctx, c.Store, "", func(o blob.Object) error {
		group.Go(func() error {
			err := c.scanObject(ctx, o)
			state := stateOf(ctx, err)
			if state == "" {
				return err
			}
			if state == damaged && unsyncedKeys.MatchString(o.Key) && c.Store.Delete(ctx, o.Key) == nil {
				return nil
			}
			if state == damaged && gc.IsCache(o.Key) {
				_ = c.Store.Delete(ctx, o.Key) // Otherwise the next check lists it again.
			}
			mu.Lock()
			defer mu.Unlock()
			if len(c.defects) < maxProblems {
				c.defects[o.Key] = state
			} else {
				c.isTruncated.Store(true)
			}
			return nil
		})
		return nil
	})
	err := cmp.Or(group.Wait(), walkErr)
	c.defectKeys = slices.Sorted(maps.Keys(c.defects))
	return err
}

// scanObject verifies and counts an object.
func (c *Check) scanObject(ctx context.Context, o blob.Object) error {
	isChecked, err := c.verify(ctx, o.Key)
	if stateOf(ctx, err) != "" { // It may have been replaced during the read.
		isChecked, err = c.verify(ctx, o.Key)
	}
	switch {
	case errors.Is(err, blob.ErrNotFound): // It has been deleted since the listing.
		return nil
	case isChecked || err != nil:
		c.checkedObjects.Add(1)
		c.checkedBytes.Add(uint64(o.Bytes))
	default:
		c.uncheckedObjects.Add(1)
	}
	return err
}

// verify checks an object against its checksum or, if it has none, against the digest in its key.
func (c *Check) verify(ctx context.Context, key string) (isChecked bool, err error) {
	isChecked, err = blob.Verify(ctx, c.Store, key)
	prefix, digest, _ := strings.Cut(key, cas.Prefix)
	isObject := cas.CheckDigest(digest) == nil && (prefix == "" || strings.HasPrefix(prefix, "checkpoints/"))
	if !isObject || (isChecked && err == nil) {
		return isChecked, err
	}
	chunks, err := cas.New(blob.WithPrefix(c.Store, prefix)).VerifyBlob(ctx, digest) // It also marks the object for repair.
	return len(chunks) == 0, err
}
