package dataloader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-ml/weir/dataloader/internal/block"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
)

// BlockTable has the same records as a Table, but fetches their blocks when they are needed, and keeps only the most recent
// ones (D25). It has no list of all keys. It is safe for concurrent use.
type BlockTable struct {
	*Blocks
	open    Opener
	sources []*blockSource // by file; nil for a skipped one
	// load runs a fetch in the background, with the table's context.
	load  func(func(context.Context))
	close func()

	loaded  []atomic.Pointer[loadedBlock] // parallel to spans; nil unless a block is cached or being fetched
	clock   atomic.Int64                  // counts the calls of Batch and Expect
	scratch sync.Pool                     // holds *batchScratch values

	keySample atomic.Pointer[KeySample] // the result of SampleKeys

	classifying sync.Mutex // guards layout, whose Classify remembers spellings
	layout      *tabular.Layout

	mu       sync.Mutex // guards cached and capacity
	cached   []int      // the indices of loaded that are not nil
	capacity int
}

// loadedBlock is a block in the cache. Its other fields are set when done is closed.
type loadedBlock struct {
	lastUse atomic.Int64
	done    chan struct{}
	isDone  atomic.Bool // faster to read than done

	err         error
	block       *block.Block
	projection  *block.Projection
	classes     []int32
	rows        []int32 // the position in block of each selected record
	firstRecord uint64  // see blockSpan
}

type batchScratch struct {
	builder *builder
	blocks  []*loadedBlock // by record
	rows    []int          // by record: its index in the rows of its block
	records tabular.Block
}

// concurrentFetches hides the latency of an object store. A shuffle window takes one round of requests.
const concurrentFetches = mixedBlocks

// OpenBlocks is Blocks.Open for a dataset of any size. d.Records may be too high.
func (d Dataset) OpenBlocks(ctx context.Context, open Opener) (*BlockTable, error) {
	if !slices.ContainsFunc(d.Files, func(f File) bool { return f.cached != nil }) {
		return nil, nil
	}
	b, err := d.locateBlocks(ctx, open)
	if err != nil {
		return nil, err
	}
	return b.Open(ctx, open)
}

// Open returns a table that reads the blocks, after it has decoded the files that have none. It returns nil if the dataset has
// no cache (see WithBlocks), or a file cannot be cached. The table works until ctx is done, and must be closed.
func (b *Blocks) Open(ctx context.Context, open Opener) (*BlockTable, error) {
	builder, l, err := b.dataset.probe()
	if err != nil {
		return nil, err
	}
	defer builder.prepareBlocks(ctx, open)()
	t := &BlockTable{
		Blocks: b, open: open, layout: l,
		sources: make([]*blockSource, len(b.dataset.Files)), loaded: make([]atomic.Pointer[loadedBlock], len(b.spans)),
	}
	for i, f := range b.dataset.Files {
		if f.isSkipped() || f.Records == 0 {
			continue
		}
		if f.cached == nil {
			return nil, nil
		}
		if t.sources[i], err = f.cached.find(ctx, open, l); t.sources[i] == nil {
			return nil, err
		}
		if index := t.sources[i].index; index.Records != f.Records {
			return nil, errRecordCount(index.Records, f.Records)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	var fetching sync.WaitGroup
	slots := make(chan struct{}, concurrentFetches)
	t.load = func(fetch func(context.Context)) {
		fetching.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			fetch(ctx)
		})
	}
	t.close = func() {
		cancel()
		fetching.Wait()
	}
	return t, nil
}

// Close ends all fetches. No other method may be running.
func (t *BlockTable) Close() { t.close() }

// blocksAhead returns the number of blocks by which the fetches of all replicas together precede their use. More replicas use
// them faster. Shuffling replicas fetch a whole window at once, and have memory for the next one only.
func blocksAhead(p Plan) int {
	if p.InOrder {
		return min(max(2*p.Replicas, concurrentFetches/4), concurrentFetches)
	}
	return p.Replicas * max(windowBlocks(p.Replicas)/2, minWindowBlocks-1)
}

// recordsPerBlock returns the mean number of selected records in a block.
func (b *Blocks) recordsPerBlock() int { return max(b.Records()/max(len(b.spans), 1), 1) }

// Lead returns the number of a plan's training steps by which calls of Expect should precede those of Batch.
func (t *BlockTable) Lead(p Plan) uint64 {
	return uint64(max(blocksAhead(p)*t.recordsPerBlock()/(p.Replicas*p.Batch), 1))
}

// capacityFor returns the number of blocks that some of a plan's replicas use at a time.
func (t *BlockTable) capacityFor(p Plan, replicas int) int {
	const margin = 4 // Blocks and windows differ in size.
	if p.InOrder {
		return 2*blocksAhead(p) + margin + 2*p.Replicas*p.Batch/t.recordsPerBlock() // Used blocks are more recent than expected ones.
	}
	return replicas * (2*windowBlocks(p.Replicas) + margin + 2*p.Batch/t.recordsPerBlock())
}

// Reserve makes the cache large enough for the given number of a plan's replicas.
func (t *BlockTable) Reserve(p Plan, replicas int) { t.reserve(t.capacityFor(p, replicas)) }

func (t *BlockTable) reserve(blocks int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.capacity = max(t.capacity, blocks)
}

// CacheBytes returns the most memory that the cache takes after a call of Reserve with the same arguments.
func (t *BlockTable) CacheBytes(p Plan, replicas int) int64 {
	largest := 0
	for _, source := range t.sources {
		if source != nil {
			largest = max(largest, source.index.BlockBytes)
		}
	}
	return int64(min(t.capacityFor(p, replicas), len(t.spans))) * int64(largest)
}

// Expect starts to fetch the blocks of the given records.
func (t *BlockTable) Expect(records []int) {
	t.eachBlock(records, func(*loadedBlock, int) {})
}

// Lookahead makes the calls of Expect for one replica of a plan. The zero value is ready to use.
type Lookahead struct {
	next    uint64 // the first training step that has not been expected
	records []int
}

// Advance starts to fetch the blocks of the training steps from step to the table's Lead after it. It usually adds only the last
// of them, but all at the start and after a rollback.
func (a *Lookahead) Advance(t *BlockTable, p Plan, step uint64, replica int) {
	end := min(step+t.Lead(p)+1, p.Steps())
	if a.next < step || a.next > end {
		a.next = step
	}
	for ; a.next < end; a.next++ {
		a.records = p.Draw(a.records, a.next, replica)
		t.Expect(a.records)
	}
}

// ExpectAscending starts to fetch the first few dozen blocks of records in ascending order, which may be far apart. A reader without
// a Plan calls it before each batch, with all the records that remain.
func (t *BlockTable) ExpectAscending(records []int) {
	const ahead = concurrentFetches / 2
	t.reserve(ahead)
	end := 0
	for blocks := 0; blocks < ahead && end < len(records); blocks++ {
		index, _ := slices.BinarySearch(t.ends, records[end]+1)
		end, _ = slices.BinarySearch(records, t.ends[index])
	}
	t.Expect(records[:end])
}

// eachBlock calls visit with the entry of each record's block, and the record's index in the rows of that entry.
func (t *BlockTable) eachBlock(records []int, visit func(b *loadedBlock, row int)) {
	now := t.clock.Add(1)
	var loaded *loadedBlock
	first, end := 0, 0 // the records of loaded
	for _, record := range records {
		if record < first || record >= end {
			index, _ := slices.BinarySearch(t.ends, record+1)
			loaded, first, end = t.use(index, now), t.start(index), t.ends[index]
		}
		visit(loaded, record-first)
	}
}

// use returns the entry of a block, and starts to fetch it if it is not cached.
func (t *BlockTable) use(index int, now int64) *loadedBlock {
	b := t.loaded[index].Load()
	if b == nil {
		b = t.admit(index, now)
	}
	if b.lastUse.Load() != now {
		b.lastUse.Store(now)
	}
	return b
}

// admit adds a block to the cache, in place of the least recently used one.
func (t *BlockTable) admit(index int, now int64) *loadedBlock {
	t.mu.Lock()
	defer t.mu.Unlock()
	if b := t.loaded[index].Load(); b != nil {
		return b
	}
	if len(t.cached) >= max(t.capacity, 1) {
		oldest := slices.MinFunc(t.cached, func(a, b int) int { return int(t.loaded[a].Load().lastUse.Load() - t.loaded[b].Load().lastUse.Load()) })
		t.evict(oldest)
	}
	b := &loadedBlock{done: make(chan struct{})}
	b.lastUse.Store(now)
	t.loaded[index].Store(b)
	t.cached = append(t.cached, index)
	t.load(func(ctx context.Context) {
		defer close(b.done)
		b.err = t.fetch(ctx, t.spans[index], b)
		b.isDone.Store(true)
	})
	return b
}

// evict removes a block from the cache. Its current readers keep it. The caller holds mu.
func (t *BlockTable) evict(index int) {
	t.loaded[index].Store(nil)
	t.cached = slices.DeleteFunc(t.cached, func(other int) bool { return other == index })
}

// fetch fills a cache entry.
func (t *BlockTable) fetch(ctx context.Context, span blockSpan, b *loadedBlock) (err error) {
	source := t.sources[span.file]
	if b.block, err = source.block(ctx, t.open, source.index, span.number); err != nil {
		return err
	}
	t.classifying.Lock()
	b.classes, err = classesOf(b.block, t.layout)
	t.classifying.Unlock()
	b.firstRecord = span.firstRecord
	b.projection, b.rows = source.projection, t.selectedRows(make([]int32, 0, b.block.Rows), span)
	return err
}

// Batch is Table.Batch, except that the batch's categories are indexes into keys, for which it reuses dst.
func (t *BlockTable) Batch(records []int, b *model.Batch, dst []uint64) (keys []uint64, err error) {
	s, _ := t.scratch.Get().(*batchScratch)
	if s == nil {
		s = new(batchScratch)
		if s.builder, err = newBuilder(t.dataset); err != nil {
			return nil, err
		}
	}
	defer func() {
		clear(s.blocks) // The pool must not keep evicted blocks alive.
		s.blocks, s.rows, s.records.Keys = s.blocks[:0], s.rows[:0], nil
		t.scratch.Put(s)
	}()
	t.eachBlock(records, func(loaded *loadedBlock, row int) { s.blocks, s.rows = append(s.blocks, loaded), append(s.rows, row) })
	s.records.Reset()
	s.records.Keys = dst[:0]
	s.builder.selected = s.builder.selected[:0]
	for i, loaded := range s.blocks {
		if !loaded.isDone.Load() {
			<-loaded.done
		}
		if loaded.err != nil {
			return nil, loaded.err
		}
		row := loaded.rows[s.rows[i]]
		s.builder.selected = append(s.builder.selected, loaded.firstRecord+uint64(row))
		if err := loaded.block.Append(&s.records, int(row), loaded.projection, loaded.classes); err != nil {
			return nil, err
		}
	}
	return s.records.Keys, s.builder.fillBatch(b, &s.records)
}

// fillBatch normalizes decoded records into a batch, whose categories become indexes into their keys.
func (b *builder) fillBatch(batch *model.Batch, records *tabular.Block) error {
	b.features.values, b.labels.values, b.targets.values = batch.Features[:0], batch.Labels[:0], batch.Targets[:0]
	err := b.addNumbers(records)
	batch.Rows, batch.Features, batch.Labels, batch.Targets = records.Rows, b.features.values, b.labels.values, b.targets.values
	batch.Weights = copyOrNil(batch.Weights, b.reweight(records, b.selected))
	batch.Groups = copyOrNil(batch.Groups, records.Groups)
	batch.ListWeights = copyOrNil(batch.ListWeights, records.ListWeights)
	batch.Categories = sparse.Resize(batch.Categories, len(records.Keys))
	for i := range batch.Categories {
		batch.Categories[i] = uint32(i)
	}
	if hasLists(b.categoryDefs) {
		batch.Bags = append(batch.Bags[:0], 0)
		for i, count := range records.Counts {
			batch.Bags = append(batch.Bags, batch.Bags[i]+count)
		}
	}
	return err
}

// copyOrNil copies values to the buffer dst. It returns nil if there are none.
func copyOrNil[T any](dst, values []T) []T {
	if len(values) == 0 {
		return nil
	}
	return append(dst[:0], values...)
}
