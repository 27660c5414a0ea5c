package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
)

// A unit of few keys spends most of its time on one request, so several units are deleted at once. Each takes a share of
// maxRequests for the requests that it may have in flight, and at least minShare.
const maxRequests, minShare = 4 * blob.ConcurrentDeletes, 4

// settle charges a unit to its team, or deletes it. The deletion may wait for flush.
func (p *pass) settle(ctx context.Context, u unit, isGarbage bool) error {
	if !isGarbage || p.mode != Prune {
		p.count(u, isGarbage)
		return nil
	}
	p.doomed = append(p.doomed, u)
	if len(p.doomed) < blob.BatchKeys {
		return nil
	}
	return p.flush(ctx)
}

// count adds a unit to the report.
func (p *pass) count(u unit, isGarbage bool) {
	if isGarbage {
		p.tally.addGarbage(strings.TrimSuffix(strings.TrimPrefix(u.name, cas.Prefix), "/"), u.objects, u.bytes, u.newest)
	} else {
		p.tally.charge(u.team, u.run, u.objects, u.bytes)
	}
}

// flush deletes the units that settle has left, and counts them in their order.
func (p *pass) flush(ctx context.Context) error {
	deleted, err := p.deleteUnits(ctx, p.doomed)
	if err != nil {
		return err
	}
	for i, u := range p.doomed {
		p.count(u, deleted[i])
	}
	p.doomed = p.doomed[:0]
	return nil
}

// deleteUnits deletes units concurrently, and reports for each whether it did.
func (p *pass) deleteUnits(ctx context.Context, units []unit) (deleted []bool, err error) {
	deleted = make([]bool, len(units))
	group, groupCtx := errgroup.WithContext(ctx)
	requests := semaphore.NewWeighted(maxRequests)
	for i, u := range units {
		share := int64(min(max(u.objects, minShare), blob.ConcurrentDeletes))
		if requests.Acquire(groupCtx, share) != nil {
			break // A deletion or ctx has the error.
		}
		group.Go(func() (err error) {
			defer requests.Release(share)
			if deleted[i], err = p.delete(groupCtx, u); err != nil {
				return fmt.Errorf("delete %s: %w", u.name, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return deleted, ctx.Err()
}

// errWritten ends the deletion of a key or unit that has been written since it was listed.
var errWritten = errors.New("written since it was listed")

// delete deletes a unit unless it has been written since it was listed. It is safe for concurrent use.
func (p *pass) delete(ctx context.Context, u unit) (deleted bool, err error) {
	if strings.HasSuffix(u.name, "/") {
		err = p.deleteDirectory(ctx, u)
	} else {
		err = p.deleteKey(ctx, u.name, u.writtenBefore)
	}
	if errors.Is(err, errWritten) || errors.Is(err, blob.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// deleteDirectory deletes a unit that is a directory. A batch has no conditions, and would delete a key that is written
// while the batch is assembled. Only blocks can afford that, because they are decoded again.
func (p *pass) deleteDirectory(ctx context.Context, u unit) error {
	walkOld := func(visit func(keys []string) error) error {
		return blob.WalkBatches(ctx, p.store, u.name, func(batch []blob.Object) error {
			if slices.ContainsFunc(batch, func(o blob.Object) bool { return !o.Modified.Before(u.writtenBefore) }) {
				return errWritten
			}
			return visit(blob.KeysOf(batch))
		})
	}
	if err := walkOld(func([]string) error { return nil }); err != nil {
		return err
	}
	if u.isBlocks {
		return walkOld(func(keys []string) error { return blob.DeleteKeys(ctx, p.store, keys) })
	}
	if strings.HasPrefix(u.name, "models/") { // Without its description, a directory holds no model.
		if err := p.store.Delete(ctx, u.name+model.DescriptionFile); err != nil {
			return err
		}
	}
	return walkOld(func(keys []string) error {
		return blob.DeleteSingly(ctx, keys, blob.ConcurrentDeletes, func(ctx context.Context, key string) error {
			if err := p.deleteKey(ctx, key, u.writtenBefore); !errors.Is(err, blob.ErrNotFound) {
				return err
			}
			return nil
		})
	})
}

// deleteKey checks the time of a key again just before deleting it, because a listing can be minutes old. It returns
// errWritten or blob.ErrNotFound if it deletes nothing.
func (p *pass) deleteKey(ctx context.Context, key string, cutoff time.Time) error {
	o, err := blob.Stat(ctx, p.store, key)
	if err != nil {
		return err
	}
	if !o.Modified.Before(cutoff) {
		return errWritten
	}
	return p.store.Delete(ctx, key)
}

// unitOfKey returns the unit of one listed key, which is garbage unless it has been written since cutoff.
func unitOfKey(o blob.Object, cutoff time.Time) unit {
	u := unit{name: o.Key, writtenBefore: cutoff}
	u.add(o)
	return u
}
