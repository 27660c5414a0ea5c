package reader

import (
	"context"
	"errors"
	"sync"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait/readahead"
	"github.com/weir-ml/weir/model/rowfile"
)

// StackReader reads the files of a stack for equal ranges of keys. The levels divide the keys differently, so it keeps a file
// until all ranges that overlap it have been read. If those are read in about ascending order, it holds few files per level.
// It is safe for concurrent use.
type StackReader struct {
	store  blob.Store
	stack  rowfile.Stack
	ranges int

	mu     sync.Mutex              // guards shared
	shared map[[2]int]*sharedPiece // by level and index
}

type sharedPiece struct {
	open    func() (*rowfile.Changes, error)
	numUses int // the ranges that have yet to read it
}

// NewStackReader returns a reader that divides the keys into the given number of ranges.
func NewStackReader(store blob.Store, stack rowfile.Stack, ranges int) *StackReader {
	return &StackReader{store: store, stack: stack, ranges: ranges, shared: make(map[[2]int]*sharedPiece)}
}

// Read returns the verified files that overlap range i, from the lowest level up. It fetches them concurrently.
func (r *StackReader) Read(ctx context.Context, i int) ([]*rowfile.Changes, error) {
	pieces := r.stack.Pieces(rowfile.Part{Index: i, Count: r.ranges})
	files := make([]*rowfile.Changes, len(pieces))
	size := func(p int) int64 { return pieces[p].Bytes }
	// Another range may wait for the same fetch, so a failure of this one does not cancel it.
	return files, readahead.Each(ctx, len(pieces), size, func(_ context.Context, p int) (err error) {
		files[p], err = r.take(ctx, pieces[p]).open()
		return err
	})
}

func (r *StackReader) take(ctx context.Context, piece rowfile.Piece) *sharedPiece {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := [2]int{piece.Level, piece.Part.Index}
	s := r.shared[id]
	if s == nil {
		first, end := piece.Part.Overlap(r.ranges)
		s = &sharedPiece{numUses: end - first, open: sync.OnceValues(func() (*rowfile.Changes, error) {
			content, err := r.store.Get(ctx, piece.Key, piece.Bytes)
			if err != nil {
				return nil, err
			}
			return piece.Open(content)
		})}
		r.shared[id] = s
	}
	s.numUses--
	if s.numUses == 0 {
		delete(r.shared, id)
	}
	return s
}

// IsLostRowFile reports whether an error means that a row file is missing or damaged.
func IsLostRowFile(err error) bool {
	return errors.Is(err, rowfile.ErrDamaged) || blob.IsLost(err) || errors.Is(err, blob.ErrTooLarge)
}
