package dataloader

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	weighted "golang.org/x/sync/semaphore"

	"github.com/weir-ml/weir/dataloader/internal/block"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// BlockStore holds decoded files (D22). It may lose any object. It is safe for concurrent use.
type BlockStore interface {
	// Get returns an object, or nil if it is missing or damaged.
	Get(ctx context.Context, key string) ([]byte, error)
	// Put writes an object. It does not retain content.
	Put(ctx context.Context, key string, content []byte) error
	// Touch postpones the expiry of all objects in the directory of a key, and reports whether the key exists.
	Touch(ctx context.Context, key string) (exists bool, err error)
}

// blockDeleter is a BlockStore that can delete the objects whose keys begin with a prefix.
type blockDeleter interface {
	DeleteAll(ctx context.Context, prefix string) error
}

// BlockCache decodes each large file once, and lets later readers use its blocks instead of parsing it. It never changes the
// records. The fields must not be changed after its first use.
type BlockCache struct {
	Store BlockStore
	// Threads is the number of threads that decode; 0 means 1.
	Threads int
	// MinBytes is the size of a split's files from which it uses the cache.
	MinBytes int64

	once                 sync.Once
	threads, sharedFiles semaphore
	uploads              *weighted.Weighted // the bytes that are being written
	buffers              sync.Pool          // holds the *[]byte of finished writes
	decoded, fetched     atomic.Int64

	mu       sync.Mutex // guards bypassed and stored
	bypassed map[string]string
	stored   map[string]*storedFile // by directory
}

// Bypassed returns why files could not be cached, by their paths. Their readers have parsed them.
func (c *BlockCache) Bypassed() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.bypassed)
}

func (c *BlockCache) bypass(path, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bypassed == nil {
		c.bypassed = make(map[string]string)
	}
	c.bypassed[path] = reason
}

// BytesDecoded returns how many bytes of files the cache has decoded so far.
func (c *BlockCache) BytesDecoded() int64 { return c.decoded.Load() }

// BytesFetched returns the size of the blocks and outlines that readers have fetched so far.
func (c *BlockCache) BytesFetched() int64 { return c.fetched.Load() }

// semaphore limits concurrent work.
type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s semaphore) release() { <-s }

// maxFileThreads is the most threads that share a file, for which one more reads its lines. Each has buffers of its own for
// that file, so only enough large files are decoded at a time to keep all threads busy.
const maxFileThreads = 8

func (c *BlockCache) init() {
	threads := max(c.Threads, 1)
	c.threads, c.sharedFiles = make(semaphore, threads), make(semaphore, (2*threads+maxFileThreads-1)/maxFileThreads)
	c.uploads, c.stored = weighted.NewWeighted(uploadBytes), make(map[string]*storedFile)
}

// StoreError is a failure of a BlockStore. Unlike an error in the data, it may not recur.
type StoreError struct{ Err error }

func (e *StoreError) Error() string { return "decoded records: " + e.Err.Error() }

func (e *StoreError) Unwrap() error { return e.Err }

// load decodes an object into value, and reports whether it exists and is valid.
func (c *BlockCache) load(ctx context.Context, key string, value any) (bool, error) {
	content, err := c.Store.Get(ctx, key)
	if err != nil {
		return false, &StoreError{err}
	}
	return content != nil && gob.NewDecoder(bytes.NewReader(content)).Decode(value) == nil, nil
}

func (c *BlockCache) save(ctx context.Context, key string, value any) error {
	content, err := encodeValue(value)
	if err != nil {
		return err
	}
	return c.put(ctx, key, content)
}

func encodeValue(value any) ([]byte, error) {
	var content bytes.Buffer
	err := gob.NewEncoder(&content).Encode(value)
	return content.Bytes(), err
}

func (c *BlockCache) put(ctx context.Context, key string, content []byte) error {
	if err := c.Store.Put(ctx, key, content); err != nil {
		return &StoreError{err}
	}
	return nil
}

// fileIndex lists the blocks of a file, and what a reader must know to decide whether they suit it.
type fileIndex struct {
	// Irregular, if not empty, is why the file has no blocks. Such an index is not stored.
	Irregular string
	Bytes     int64
	Records   int
	IsEmpty   bool // the file has not even a header
	// Blocks has a hash of everything that each block was made from, including the header. It is part of the block's key, and
	// an index is stored only once the file's digest is verified. A file that has changed can thus neither add nor replace a block.
	Blocks [][2]uint64
	// BlockBytes and OutlineBytes are the sizes of the largest block and outline. The latter is 0 if there are no outlines.
	BlockBytes, OutlineBytes int
	// Classes has, for each label, the class that the fingerprints of the outlines presume, or ambiguousClass if they disagree.
	Classes map[string]int32
	// Labels are in the order of their first records.
	Labels      []string
	HasMissing  []bool // parallel to Decoding.Numbers
	Traits      map[string]*tabular.ColumnTraits
	ForeignLine int // see tabular.Transcoder
	Joined      tabular.JoinedLines
	Invalid     invalidRecords
}

// fileSummary is what a split learns about the categorical columns while it parses them.
type fileSummary struct {
	Traits    map[string]*tabular.ColumnTraits
	Spellings map[string]*model.Spellings
}

func newFileSummary() *fileSummary {
	return &fileSummary{Traits: make(map[string]*tabular.ColumnTraits), Spellings: make(map[string]*model.Spellings)}
}

func (s *fileSummary) merge(other *fileSummary) {
	for column, traits := range other.Traits {
		entryOf(s.Traits, column).Merge(traits)
	}
	for column, spellings := range other.Spellings {
		entryOf(s.Spellings, column).Merge(spellings)
	}
}

// storedFile is what a cache knows about the objects of a file. All passes over the file share it, so only the first reads the index.
type storedFile struct {
	dir string

	mu          sync.Mutex // guards the following fields, and is held while the file is decoded
	storedIndex *fileIndex // nil until it has been read or written
	touched     time.Time
}

func (c *BlockCache) storedFile(dir string) *storedFile {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stored[dir] == nil {
		c.stored[dir] = &storedFile{dir: dir}
	}
	return c.stored[dir]
}

// decodedFile is a file with one Decoding. It is safe for concurrent use.
type decodedFile struct {
	*decoder
	*storedFile
	cache *BlockCache
	file  File // without cached
	rules tabular.Rules

	// storedFile.mu guards the following fields.
	index      *fileIndex // nil until it is known; unlike storedIndex, it may be Irregular
	rebuilds   int
	rebuildErr error // of the last rebuild
}

// touchInterval is how often a reader postpones the expiry of a file's blocks.
const touchInterval = 10 * time.Minute

// touch postpones the expiry of the blocks, unless it has just done so. The caller holds mu.
func (f *decodedFile) touch(ctx context.Context) {
	now := time.Now()
	if now.Sub(f.touched) <= touchInterval {
		return
	}
	_, _ = f.cache.Store.Touch(ctx, f.dir+indexObject) // Blocks that expire early are decoded again.
	if ctx.Err() == nil {
		f.touched = now
	}
}

// The objects of a decodedFile besides its blocks.
const (
	indexObject    = "/index"
	summaryObject  = "/summary"
	keysObject     = "/keys"
	progressObject = "/progress"
)

func (f *decodedFile) blockKey(number int, hash [2]uint64) string {
	return fmt.Sprintf("%s/%06d-%016x%016x", f.dir, number, hash[0], hash[1])
}

// cachedFile holds the decodings in which a reader looks for a file. If it finds none that suits it, it creates the last.
type cachedFile struct{ decodings []*decodedFile }

// attach returns the files with their cachedFile. A file without a digest cannot be cached.
func (c *BlockCache) attach(files []File, rules tabular.Rules, decoders ...*decoder) []File {
	c.once.Do(c.init)
	files = slices.Clone(files)
	for i := range files {
		f := &files[i]
		f.cached = nil
		if f.SHA256 == "" || f.Labels != nil {
			continue
		}
		cached := new(cachedFile)
		for _, d := range decoders {
			cached.decodings = append(cached.decodings, &decodedFile{decoder: d, storedFile: c.storedFile(d.name(*f, rules)), cache: c, file: *f, rules: rules})
		}
		f.cached = cached
	}
	return files
}

// WithBlocks returns a dataset whose readers use a cache. It returns d if the cache is nil, or if d has no Decoding.
func (d Dataset) WithBlocks(c *BlockCache) Dataset {
	if c == nil || d.Decoding == nil || d.Stream != nil {
		return d
	}
	_, l, err := d.probe()
	if err != nil {
		return d // The reader reports it.
	}
	ofSplit, splitErr := d.Decoding.parse(d.Schema.Edition)
	own, ownErr := decodingOf(l, &d.Schema, d.Decoding.BlockRecords).parse(d.Schema.Edition)
	if splitErr == nil && ownErr == nil {
		d.Files = c.attach(d.Files, d.rules(), ofSplit, own)
	}
	return d
}

// open returns the index of the file. If the store lacks it, open decodes the file, or returns nil unless mayDecode is set.
func (f *decodedFile) open(ctx context.Context, open Opener, mayDecode bool) (*fileIndex, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.index != nil {
		return f.index, nil
	}
	index, err := f.loadIndex(ctx)
	if index == nil && err == nil && mayDecode {
		index, err = f.decode(ctx, open, true)
	}
	if index == nil {
		return nil, err
	}
	if index.Irregular != "" {
		f.cache.bypass(f.file.Path, index.Irregular)
		f.discard(ctx)
	} else {
		f.storedIndex = index
	}
	f.index = index
	return index, nil
}

// loadIndex returns the stored index, or nil, and postpones its expiry. The caller holds mu.
func (f *decodedFile) loadIndex(ctx context.Context) (*fileIndex, error) {
	var touching sync.WaitGroup
	defer touching.Wait()
	touching.Go(func() { f.touch(ctx) }) // An index that is written after this call needs no other.
	if f.storedIndex != nil {
		return f.storedIndex, nil
	}
	index := new(fileIndex)
	if exists, err := f.cache.load(ctx, f.dir+indexObject, index); !exists {
		return nil, err
	}
	return index, nil
}

// discard deletes what a failed decoder has stored, unless another decoder has finished the file meanwhile.
func (f *decodedFile) discard(ctx context.Context) {
	if exists, err := f.cache.Store.Touch(ctx, f.dir+indexObject); err == nil && !exists {
		f.deleteAll(ctx)
	}
}

// deleteAll deletes the objects of the file. The caller holds mu.
func (f *decodedFile) deleteAll(ctx context.Context) {
	f.storedIndex = nil
	if store, ok := f.cache.Store.(blockDeleter); ok {
		_ = store.DeleteAll(ctx, f.dir+"/") // Garbage collection deletes the rest.
	}
}

// fetch calls read, which reports whether it has found its object intact. If not, fetch decodes the file again and retries.
func (f *decodedFile) fetch(ctx context.Context, open Opener, read func() (bool, error)) error {
	f.mu.Lock()
	rebuilds := f.rebuilds
	f.touch(ctx)
	f.mu.Unlock()
	if found, err := read(); found || err != nil {
		return err
	}
	if err := f.rebuild(ctx, open, rebuilds); err != nil {
		return err
	}
	if found, err := read(); found || err != nil {
		return err
	}
	return &StoreError{fmt.Errorf("the blocks of %s are missing or damaged just after they were written; check the blob store", f.file.Path)}
}

// rebuild decodes the file again, unless another goroutine has done so since it saw the given number of rebuilds.
func (f *decodedFile) rebuild(ctx context.Context, open Opener, rebuilds int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.rebuilds > rebuilds {
		return f.rebuildErr
	}
	f.rebuilds++
	index, err := f.decode(ctx, open, false)
	if err == nil && index.Irregular != "" {
		// Without the index, the next attempt of the step parses the file, and does not miss the same block again.
		f.deleteAll(ctx)
		err = &StoreError{fmt.Errorf("decode %s again: %s", f.file.Path, index.Irregular)}
	}
	f.rebuildErr = err
	return err
}

// block returns a block of an opened file.
func (f *decodedFile) block(ctx context.Context, open Opener, index *fileIndex, number int) (b *block.Block, err error) {
	err = f.fetch(ctx, open, func() (bool, error) {
		content, err := f.cache.Store.Get(ctx, f.blockKey(number, index.Blocks[number]))
		if err != nil {
			return false, &StoreError{err}
		}
		b = f.parseBlock(content, &f.shape, index, number)
		return b != nil, nil
	})
	return b, err
}

// parseBlock returns a fetched block or outline, or nil if it is damaged.
func (f *decodedFile) parseBlock(content []byte, shape *block.Shape, index *fileIndex, number int) *block.Block {
	f.cache.fetched.Add(int64(len(content)))
	b, err := block.Parse(content, shape)
	if err != nil || b.Rows != min(f.BlockRecords, index.Records-number*f.BlockRecords) {
		return nil
	}
	return b
}
