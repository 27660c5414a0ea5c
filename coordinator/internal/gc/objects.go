package gc

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/wait"
)

// smallBytes is the stored size up to which an object is kept as long as the record of a run references it.
const smallBytes = 1 << 20

// collectObjects marks and sweeps the content-addressed objects.
func (p *pass) collectObjects(ctx context.Context) error {
	if err := p.walkObjects(ctx, func(digest string, _ blob.Object) error {
		if labels, _, _ := p.graph.lookUp(digest); len(labels) > 0 {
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
	return p.walkObjects(ctx, func(digest string, o blob.Object) error {
		if swept[digest] {
			return nil
		}
		if p.mode != Measure && p.isGarbage(digest, o, o.Bytes > smallBytes) {
			_, err := p.sweep(ctx, digest, o)
			return err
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
	})
}

func (p *pass) walkObjects(ctx context.Context, visit func(digest string, o blob.Object) error) error {
	return blob.Walk(ctx, p.store, cas.Prefix, func(o blob.Object) error {
		if digest := strings.TrimPrefix(o.Key, cas.Prefix); cas.CheckDigest(digest) == nil {
			return visit(digest, o)
		}
		return nil
	})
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
		if err := p.walkObjects(ctx, func(digest string, o blob.Object) error {
			if o.Bytes > smallBytes != large || o.Modified.Before(p.cutoffOf(digest)) {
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
	return p.walkObjects(ctx, func(digest string, o blob.Object) error {
		if _, all, _ := p.graph.lookUp(digest); all&live != 0 {
			return nil
		}
		if !o.Modified.Before(p.cutoffOf(digest)) { // Touched since markRecent.
			return p.markLive(ctx, digest)
		}
		// Skip unreferenced large objects. They are either chunks, which are too numerous to read, or the chunk lists of
		// files over 60 GB, which the same pass deletes.
		if _, _, shape := p.graph.lookUp(digest); shape == leaf || shape == chunk || shape == value || (shape != list && o.Bytes > smallBytes) {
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

// sweep deletes an object that is garbage, unless it has been touched since it was listed.
func (p *pass) sweep(ctx context.Context, digest string, o blob.Object) (swept bool, err error) {
	if p.mode == Prune {
		if deleted, err := p.deleteKey(ctx, o.Key, p.cutoffOf(digest)); !deleted {
			return false, err
		}
	}
	p.tally.addGarbage(digest, 1, uint64(o.Bytes), o.Modified)
	return true, nil
}
