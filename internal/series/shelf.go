package series

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/weir-ml/weir/internal/blob"
)

// Shelf keeps series in memory for those who ask again and again, such as pages that show how a training goes. Of a series that grows, it
// reads what is new. Many may use it at once.
type Shelf struct {
	store blob.Store
	bytes int

	mu    sync.Mutex // guards what follows, but not what volumes hold
	shelf map[string]*volume
	turn  uint64 // counts uses
}

type volume struct {
	used  uint64 // the turn of the last use; guarded by the shelf, as bytes is
	bytes int

	mu     sync.Mutex // guards what follows; held while the store is read and while somebody reads the series
	keys   []string   // of the objects that are in the series, in their order
	series *Series
}

// NewShelf returns one that keeps about so many bytes.
func NewShelf(store blob.Store, bytes int) *Shelf {
	return &Shelf{store: store, bytes: bytes, shelf: make(map[string]*volume)}
}

// Read calls f with the series of a step as it is now. f must neither change nor keep it.
func (s *Shelf) Read(ctx context.Context, run, step string, f func(*Series) error) error {
	folder := Folder(run) + step + "/"
	v := s.take(folder)
	defer s.put(v)
	v.mu.Lock()
	defer v.mu.Unlock()
	for {
		err := v.renew(ctx, s.store, folder)
		if err == nil {
			return f(v.series)
		}
		if !errors.Is(err, blob.ErrNotFound) {
			return err // What was read stays: whoever tries again goes on there.
		}
		v.keys, v.series = nil, nil // Chunks were joined meanwhile.
	}
}

// renew reads what is new. Where that does not follow what is known, it reads all anew: the order counts.
func (v *volume) renew(ctx context.Context, store blob.Store, folder string) error {
	objects, err := store.List(ctx, folder)
	if err != nil {
		return err
	}
	keys := make([]string, len(objects))
	for i, object := range objects {
		keys[i] = object.Key
	}
	if len(keys) < len(v.keys) || !slices.Equal(keys[:len(v.keys)], v.keys) || v.series == nil {
		v.keys, v.series = nil, new(Series)
	}
	for _, key := range keys[len(v.keys):] {
		if err := v.series.load(ctx, store, key); err != nil {
			return err
		}
		v.keys = append(v.keys, key)
	}
	return nil
}

func (s *Shelf) take(folder string) *volume {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.turn++
	v := s.shelf[folder]
	if v == nil {
		v = new(volume)
		s.shelf[folder] = v
	}
	v.used = s.turn
	return v
}

// put counts what a volume has become, and forgets those that were not used for longest.
func (s *Shelf) put(v *volume) {
	v.mu.Lock()
	bytes := v.series.bytes()
	v.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	v.bytes = bytes
	total := 0
	for _, v := range s.shelf {
		total += v.bytes
	}
	for total > s.bytes && len(s.shelf) > 1 {
		oldest := ""
		for folder, v := range s.shelf {
			if oldest == "" || v.used < s.shelf[oldest].used {
				oldest = folder
			}
		}
		total -= s.shelf[oldest].bytes
		delete(s.shelf, oldest)
	}
}

// overhead is about what a series takes beside its numbers.
const overhead = 1 << 10

func (s *Series) bytes() int {
	if s == nil {
		return 0
	}
	total := overhead + 8*cap(s.steps) + 8*cap(s.times)
	for _, c := range s.metrics {
		total += 4*cap(c.rows) + 8*cap(c.values)
	}
	return total
}
