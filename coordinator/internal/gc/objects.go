package gc

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/readahead"
)

// smallBytes is the stored size up to which an object is kept as long as the record of a run references it.
const smallBytes = 1 << 20

// collectObjects marks and sweeps the content-addressed objects.
func (p *pass) collectObjects(ctx context.Context) error {
	isLabeled := func(digest string) bool {
		labels, _, _ := p.graph.lookUp(digest)
		return len(labels) > 0
	}
	willRead := func(digest string, _ blob.Object) bool { return isLabeled(digest) && p.graph.mustRead(digest) }
	if err := p.walkObjects(ctx, willRead, func(digest string, _ blob.Object) error {
		if isLabeled(digest) {
			return p.graph.expand(ctx, digest)
		}
		return nil
	}); err != nil {
		return err
	}
	swept := make(map[string]bool)
	if p.mode != Measure {
		if err := p.markRecent(ctx); err != nil {
			return err
		}
		if err := p.sweepLists(ctx, swept); err != nil {
			return err
		}
	}
	return p.settleObjects(ctx, swept)
}

// settleObjects deletes or charges the objects, except those that have been swept.
func (p *pass) settleObjects(ctx context.Context, swept map[string]bool) error {
	if err := p.walkObjects(ctx, nil, func(digest string, o blob.Object) error {
		if swept[digest] {
			return nil
		}
		if p.mode != Measure && p.isGarbage(digest, o, o.Bytes > smallBytes) {
			return p.settle(ctx, unitOfKey(o, p.cutoffOf(digest)), true)
		}
		labels, _, _ := p.graph.lookUp(digest)
		var charged []string
		for _, l := range labels {
			if (l.strength == live || (l.strength == expired && o.Bytes <= smallBytes)) && !slices.Contains(charged, l.team) {
				charged = append(charged, l.team)
				p.tally.charge(l.team, 0, 1, uint64(o.Bytes))
			}
		}
		if i, ok := idOf(digest); ok && len(charged) > 0 {
			p.catalog.sizes.stored[i] = uint64(o.Bytes)
		}
		return nil
	}); err != nil {
		return err
	}
	return p.flush(ctx)
}

// walkObjects visits the objects one at a time. willRead, if not nil, predicts which of them visit will read through the
// graph. Those are fetched ahead; a wrong prediction costs only time.
func (p *pass) walkObjects(ctx context.Context, willRead func(digest string, o blob.Object) bool, visit func(digest string, o blob.Object) error) error {
	digestOf := func(o blob.Object) string { return strings.TrimPrefix(o.Key, cas.Prefix) }
	return blob.WalkBatches(ctx, p.store, cas.Prefix, func(batch []blob.Object) error {
		batch = slices.DeleteFunc(batch, func(o blob.Object) bool { return cas.CheckDigest(digestOf(o)) != nil })
		var wanted []blob.Object
		for _, o := range batch {
			if willRead != nil && willRead(digestOf(o), o) {
				wanted = append(wanted, o)
			}
		}
		next, stop := iter.Pull2(fetchAll(ctx, p.store, wanted))
		defer stop()
		for _, o := range batch {
			if len(wanted) > 0 && wanted[0].Key == o.Key {
				p.ahead.content, _, _ = next() // If the read has failed, visit repeats it.
				p.ahead.key, wanted = o.Key, wanted[1:]
			}
			err := cmp.Or(ctx.Err(), visit(digestOf(o), o))
			p.ahead.content = nil
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// fetchAll yields the content of each object, or nil if it is unreadable.
func fetchAll(ctx context.Context, store blob.Store, objects []blob.Object) iter.Seq2[[]byte, error] {
	size := func(i int) int64 { return objects[i].Bytes }
	return readahead.InOrder(ctx, len(objects), size, func(ctx context.Context, i int) ([]byte, error) {
		if content, err := store.Get(ctx, objects[i].Key, objects[i].Bytes); err == nil {
			return content, nil
		}
		return nil, nil
	})
}

// aheadStore answers the reads of one key with content that has been fetched ahead. It is not safe for concurrent use.
type aheadStore struct {
	blob.Store
	key     string
	content []byte // nil if there is none
}

func (s *aheadStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	if s.content != nil && key == s.key && int64(len(s.content)) <= limit {
		return s.content, nil
	}
	return s.Store.Get(ctx, key, limit)
}

// cutoffOf returns the time before which an object must have been last written to be garbage.
func (p *pass) cutoffOf(digest string) time.Time {
	switch _, all, _ := p.graph.lookUp(digest); {
	case all == released:
		return wait.Later(p.removedCutoff, p.fullCutoff)
	case all == 0 && !p.cutoff.IsZero():
		return wait.Later(p.cutoff, p.fullCutoff)
	}
	return p.cutoff
}

func (p *pass) isGarbage(digest string, o blob.Object, large bool) bool {
	_, all, _ := p.graph.lookUp(digest)
	if all&live != 0 || !o.Modified.Before(p.cutoffOf(digest)) {
		return false
	}
	return large || all == released || (all == 0 && !o.Modified.Before(p.catalog.firstRun))
}

// markLive protects an object and everything that it references.
func (p *pass) markLive(ctx context.Context, digest string) error {
	p.graph.addLabel(digest, label{strength: live})
	return p.graph.expand(ctx, digest)
}

// markRecent protects all objects that are referenced by recently written objects: a run that uses them may be about to
// be submitted. Small objects are read first, because they include the chunk lists, which show which large objects are
// chunks and need not be read.
func (p *pass) markRecent(ctx context.Context) error {
	for _, large := range []bool{false, true} {
		isRecent := func(digest string, o blob.Object) bool {
			return o.Bytes > smallBytes == large && !o.Modified.Before(p.cutoffOf(digest))
		}
		willRead := func(digest string, o blob.Object) bool { return isRecent(digest, o) && p.graph.mustRead(digest) }
		if err := p.walkObjects(ctx, willRead, func(digest string, o blob.Object) error {
			if !isRecent(digest, o) {
				return nil
			}
			return p.markLive(ctx, digest)
		}); err != nil {
			return err
		}
	}
	return nil
}

// sweepLists deletes lists of chunks before any chunk is deleted, and adds them to swept. A client that finds the list
// of a file does not upload the file again, so a list must never outlive one of its chunks.
func (p *pass) sweepLists(ctx context.Context, swept map[string]bool) error {
	// Skip unreferenced large objects. They are either chunks, which are too numerous to read, or the chunk lists of
	// files over 60 GB, which the same pass deletes.
	mayBeList := func(digest string, o blob.Object) bool {
		_, all, shape := p.graph.lookUp(digest)
		return all&live == 0 && (shape == list || ((shape == unread || shape == missing) && o.Bytes <= smallBytes))
	}
	return p.walkObjects(ctx, mayBeList, func(digest string, o blob.Object) error {
		if _, all, _ := p.graph.lookUp(digest); all&live != 0 {
			return nil
		}
		if !o.Modified.Before(p.cutoffOf(digest)) { // Touched since markRecent.
			return p.markLive(ctx, digest)
		}
		if !mayBeList(digest, o) {
			return nil
		}
		chunks, _, err := p.graph.objects.Needs(ctx, digest)
		if len(chunks) == 0 {
			if blob.IsLost(err) {
				return nil
			}
			return err
		}
		if swept[digest], err = p.sweep(ctx, digest, o); err != nil || swept[digest] {
			return err
		}
		return p.markLive(ctx, digest)
	})
}

// sweep deletes an object that is garbage at once, unless it has been touched since it was listed.
func (p *pass) sweep(ctx context.Context, digest string, o blob.Object) (swept bool, err error) {
	u := unitOfKey(o, p.cutoffOf(digest))
	if p.mode == Prune {
		if deleted, err := p.delete(ctx, u); !deleted {
			return false, err
		}
	}
	p.count(u, true)
	return true, nil
}
