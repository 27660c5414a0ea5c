package dataloader

import (
	"math/bits"
	"sync/atomic"
)

// prefetcher loads a chunk of a memory-mapped table when one of its records is first used. A page fault would block on
// a single page, or read far more than is needed; prefetching lets the disk read all chunks of a batch concurrently.
type prefetcher struct {
	shift uint // A chunk has 1<<shift records.
	fetch func(memory []byte)
	// fetchedAt holds, for each chunk, the value of count after it was last fetched, or 0 if it never was.
	fetchedAt []atomic.Uint32
	count     atomic.Uint32
}

// residentChunks is the number of later fetches after which a chunk is assumed to have been evicted from the page
// cache: two shuffle windows of a Plan.
const residentChunks = 2 * windowChunks

// readAheadChunks is the number of chunks that Block prefetches beyond its range.
const readAheadChunks = 64

// ReadOnDemand enables prefetching for a memory-mapped table. fetch must start loading the given memory from disk
// without blocking. ReadOnDemand returns false if the table is small enough to be read whole. Call it before any other
// method.
func (t *Table) ReadOnDemand(fetch func(memory []byte)) bool {
	chunk := chunkRecords(t.records, recordBytes(t.width, t.numCategories))
	if chunk > 0 {
		t.enablePrefetch(chunk, fetch)
	}
	return chunk > 0
}

func (t *Table) enablePrefetch(chunk int, fetch func(memory []byte)) {
	t.prefetcher = &prefetcher{shift: uint(bits.TrailingZeros(uint(chunk))), fetch: fetch, fetchedAt: make([]atomic.Uint32, (t.records+chunk-1)/chunk)}
}

// prefetch fetches a chunk unless it was fetched recently.
func (p *prefetcher) prefetch(t *Table, chunk int) {
	if fetchedAt := p.fetchedAt[chunk].Load(); fetchedAt != 0 && p.count.Load()-fetchedAt < residentChunks {
		return
	}
	p.fetchedAt[chunk].Store(p.count.Add(1))
	first := chunk << p.shift
	end := min(first+1<<p.shift, t.records)
	fetchPart(p, t.features, first*t.width, end*t.width)
	fetchPart(p, t.labels, first, min(end, len(t.labels)))
	fetchPart(p, t.targets, first*t.numTargets, min(end*t.numTargets, len(t.targets)))
	fetchPart(p, t.weights, first, min(end, len(t.weights)))
	fetchPart(p, t.groups, first, min(end, len(t.groups)))
	first, end = first*t.numCategories, end*t.numCategories
	if t.bagOffsets != nil {
		fetchPart(p, t.bagOffsets, first, end+1)
		first, end = int(t.bagOffsets[first]), int(t.bagOffsets[end])
	}
	fetchPart(p, t.categories, first, end)
	fetchPart(p, t.inlineKeys, first, min(end, len(t.inlineKeys)))
	fetchPart(p, t.listWeights, first, min(end, len(t.listWeights)))
}

// prefetchRange fetches the chunks of the records [first, end), and the chunks that follow them.
func (p *prefetcher) prefetchRange(t *Table, first, end int) {
	for chunk := first >> p.shift; chunk < min(end>>p.shift+readAheadChunks, len(p.fetchedAt)); chunk++ {
		p.prefetch(t, chunk)
	}
}

func fetchPart[T number](r *prefetcher, column []T, first, end int) {
	if first < end {
		r.fetch(bytesOf(column[first:end]))
	}
}
