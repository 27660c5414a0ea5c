package history

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series"
)

const (
	// root is the folder of all histories in a store.
	root = "history/"
	// fullBlock is how many values a block has at least before another one begins. It grows with the history, up to greatestBlock.
	fullBlock, greatestBlock = 1000, 20_000
	// maxBlockBytes bounds what a reader takes: the values of one call more than a full block has.
	maxBlockBytes = 256 << 20
	// storeTimeout bounds a write, which many callers may wait for.
	storeTimeout = 30 * time.Second
	// valueBytes is about what a value takes in memory.
	valueBytes = 24
)

// Folder returns where the history of a run is, for whoever deletes it.
func Folder(run string) string { return root + run + "/" }

// Shelf writes and reads histories, and keeps those in memory that were used last. All methods may be called by many at once.
type Shelf struct {
	store  blob.Store
	values int

	mu    sync.Mutex // guards what follows
	books map[string]*book
	turn  uint64 // counts uses
}

// NewShelf returns one that keeps about so many bytes.
func NewShelf(store blob.Store, bytes int) *Shelf {
	return &Shelf{store: store, values: bytes / valueBytes, books: make(map[string]*book)}
}

// book is the history of one run.
type book struct {
	folder  string
	used    uint64 // the turn of the last use; guarded by the shelf, as what follows
	holders int
	values  int

	waitingMu sync.Mutex // guards what follows
	waiting   *flush     // what is written next

	// writing has room for whoever writes, and reads the store meanwhile.
	writing chan struct{}
	writer  string // begins the names of the blocks that are written here: no other writer has them
	blocks  int
	open    block
	known   map[string]bool // keys of the blocks that are in the history

	mu      sync.Mutex // guards what follows; never held while the store is asked
	history *History
	series  *series.Series // of the history as it is; nil if that has changed
}

// flush is what many callers write at once.
type flush struct {
	told []Told
	done chan struct{} // closed when err says how it went
	err  error
}

// Write adds values to the history of a run. It returns when they are stored; what comes while others are being stored goes together.
func (s *Shelf) Write(ctx context.Context, run string, told []Told) error {
	b := s.take(run)
	defer s.put(b)
	b.waitingMu.Lock()
	if b.waiting == nil {
		b.waiting = &flush{done: make(chan struct{})}
	}
	mine := b.waiting
	mine.told = append(mine.told, told...)
	b.waitingMu.Unlock()
	select {
	case <-mine.done:
		return mine.err
	case <-ctx.Done():
		return context.Cause(ctx)
	case b.writing <- struct{}{}:
	}
	defer func() { <-b.writing }()
	select {
	case <-mine.done:
		return mine.err
	default:
	}
	b.waitingMu.Lock()
	b.waiting = nil
	b.waitingMu.Unlock()
	storing, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout) // Others wait for it too.
	defer cancel()
	mine.err = b.write(storing, s.store, mine.told)
	close(mine.done)
	return mine.err
}

// write stores values at the end of the open block. The caller holds the turn.
func (b *book) write(ctx context.Context, store blob.Store, told []Told) error {
	if b.writer == "" {
		b.writer = rand.Text()[:16]
	}
	before := b.open
	for _, t := range told {
		b.open.add(t)
	}
	key := fmt.Sprintf("%s%s-%06d", b.folder, b.writer, b.blocks)
	if err := store.Put(ctx, key, b.open.content); err != nil {
		// Nobody knows what is stored: another block begins, and a value that is there twice counts once.
		if b.blocks++; before.values > 0 {
			b.known[key] = true
		}
		b.open = block{}
		return fmt.Errorf("store the logged metrics: %w", err)
	}
	b.known[key] = true
	b.mu.Lock()
	for _, t := range told {
		b.history.add(t)
	}
	b.series = nil
	total := b.history.Len()
	b.mu.Unlock()
	if b.open.values >= min(max(fullBlock, total/8), greatestBlock) {
		b.open, b.blocks = block{}, b.blocks+1
	}
	return nil
}

// Read calls f with the history of a run as it is now. f must not keep it.
func (s *Shelf) Read(ctx context.Context, run string, f func(*History) error) error {
	return s.read(ctx, run, func(b *book) error { return f(b.history) })
}

// ReadSeries calls f with what is drawn of it. f must not keep that.
func (s *Shelf) ReadSeries(ctx context.Context, run string, f func(*series.Series) error) error {
	return s.read(ctx, run, func(b *book) error {
		if b.series == nil {
			b.series = b.history.Series()
		}
		return f(b.series)
	})
}

func (s *Shelf) read(ctx context.Context, run string, f func(b *book) error) error {
	b := s.take(run)
	defer s.put(b)
	if err := b.renew(ctx, s.store); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return f(b)
}

// renew reads the blocks that others have written.
func (b *book) renew(ctx context.Context, store blob.Store) error {
	select {
	case b.writing <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-b.writing }()
	objects, err := store.List(ctx, b.folder)
	if err != nil {
		return err
	}
	for _, object := range objects {
		if b.known[object.Key] {
			continue
		}
		content, err := store.Get(ctx, object.Key, maxBlockBytes)
		if errors.Is(err, blob.ErrNotFound) {
			continue // The run was deleted.
		}
		if err != nil {
			return err
		}
		b.mu.Lock()
		err = read(content, b.history.add)
		b.series = nil
		b.mu.Unlock()
		if err != nil {
			return fmt.Errorf("history: read %s: %w", object.Key, err)
		}
		b.known[object.Key] = true
	}
	return nil
}

func (s *Shelf) take(run string) *book {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.turn++
	b := s.books[run]
	if b == nil {
		b = &book{folder: Folder(run), writing: make(chan struct{}, 1), known: make(map[string]bool), history: new(History)}
		s.books[run] = b
	}
	b.used = s.turn
	b.holders++
	return b
}

// put counts what a book has become, and forgets those that were not used for longest.
func (s *Shelf) put(b *book) {
	b.mu.Lock()
	values := b.history.Len()
	b.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	b.holders--
	b.values = values + 100
	total := 0
	for _, b := range s.books {
		total += b.values
	}
	for total > s.values {
		oldest := ""
		for run, b := range s.books {
			if b.holders == 0 && (oldest == "" || b.used < s.books[oldest].used) {
				oldest = run
			}
		}
		if oldest == "" {
			return
		}
		total -= s.books[oldest].values
		delete(s.books, oldest)
	}
}
