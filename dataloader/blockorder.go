package dataloader

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"sort"
	"sync"

	"github.com/weir-ml/weir/internal/edition/encoding"
)

// Blocks locates the records of a large dataset in the blocks of its files. It depends only on the dataset, not on what a
// cache holds. It is safe for concurrent use.
type Blocks struct {
	dataset Dataset
	spans   []blockSpan // the blocks that have selected records, in order
	ends    []int       // parallel to spans: the number of selected records up to the end of each

	mu     sync.Mutex // guards epochs
	epochs []*epochOrder
}

// blockSpan is one block of a file.
type blockSpan struct {
	file, number int
	firstRecord  uint64 // index across all files
}

// Blocks returns the blocks of the dataset, or nil if it is small enough for a worker to hold.
func (d Dataset) Blocks(ctx context.Context, open Opener) (*Blocks, error) {
	if d.Decoding == nil || d.Stream != nil || !d.isLarge() || !d.Schema.Edition.Has(encoding.BlockShuffle) {
		return nil, nil
	}
	b, err := d.locateBlocks(ctx, open)
	if err == nil && b.Records() != d.Records {
		return nil, errRecordCount(b.Records(), d.Records)
	}
	return b, err
}

// isLarge reports whether the records are too many for every worker to hold. Unlike Chunk, it allows for the length of lists.
func (d Dataset) isLarge() bool {
	categories, _ := d.Schema.ParseCategories(d.Schema.Categories) // A reader reports the error.
	return int64(d.Records)*assumedRecordBytes(len(d.Schema.Features), categories) > maxSmallBytes
}

// maxSmallBytes is the size up to which a dataset is not large. Tests lower it.
var maxSmallBytes int64 = maxUnchunkedBytes

// Records returns the number of records.
func (b *Blocks) Records() int { return b.start(len(b.ends)) }

// locateBlocks does not depend on d.Records.
func (d Dataset) locateBlocks(ctx context.Context, open Opener) (*Blocks, error) {
	d, err := d.assigned(ctx, open)
	if err != nil {
		return nil, err
	}
	if _, err := d.Decoding.parse(d.Schema.Edition); err != nil {
		return nil, err
	}
	b, selected, firstRecord := &Blocks{dataset: d}, 0, uint64(0)
	var rows []int32
	for i, f := range d.Files {
		for number := f.Skip / d.Decoding.BlockRecords; number*d.Decoding.BlockRecords < f.Records; number++ {
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			span := blockSpan{i, number, firstRecord + uint64(number*d.Decoding.BlockRecords)}
			rows = b.selectedRows(rows[:0], span)
			if len(rows) > 0 {
				selected += len(rows)
				b.spans, b.ends = append(b.spans, span), append(b.ends, selected)
			}
		}
		firstRecord += uint64(f.Records)
	}
	return b, nil
}

// selectedRows appends the positions of the dataset's records in a block to dst.
func (b *Blocks) selectedRows(dst []int32, span blockSpan) []int32 {
	f, size := &b.dataset.Files[span.file], b.dataset.Decoding.BlockRecords
	first := span.number * size
	for row := max(f.Skip-first, 0); row < min(size, f.Records-first); row++ {
		if b.dataset.Selection.contains(span.firstRecord + uint64(row)) {
			dst = append(dst, int32(row))
		}
	}
	return dst
}

// start returns the index of the first record of a block.
func (b *Blocks) start(block int) int {
	if block == 0 {
		return 0
	}
	return b.ends[block-1]
}

const (
	// mixedBlocks is the least number of blocks from which a training step takes its records.
	mixedBlocks = 64
	// minWindowBlocks is the least number of blocks from which a replica takes them.
	minWindowBlocks = 4
)

// windowBlocks returns the number of blocks within which a replica shuffles its records.
func windowBlocks(replicas int) int { return max((mixedBlocks+replicas-1)/replicas, minWindowBlocks) }

// epochOrder is the order of the blocks in one epoch of a Plan (D24). Its records are numbered by their position in it, and
// each replica has one range of those positions.
type epochOrder struct {
	key    epochKey
	blocks []int32
	ends   []int // parallel to blocks: the position after each
	// windows has, by replica, its first position, followed by the end of each of its windows.
	windows [][]int
}

type epochKey struct {
	replicas, batch int
	seed, epoch     uint64
}

// orderOf returns the order of an epoch, which it computes once.
func (b *Blocks) orderOf(p Plan, epoch uint64) *epochOrder {
	const keptEpochs = 3
	key := epochKey{p.Replicas, p.Batch, p.Seed, epoch + p.EarlierEpochs}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.IndexFunc(b.epochs, func(o *epochOrder) bool { return o.key == key }); i >= 0 {
		return b.epochs[i]
	}
	o := &epochOrder{key: key, blocks: b.deal(p, epoch)}
	position := 0
	for _, block := range o.blocks {
		position += b.ends[block] - b.start(int(block))
		o.ends = append(o.ends, position)
	}
	position = 0
	for replica := range p.Replicas {
		o.windows = append(o.windows, o.cut(position, position+p.share(replica), windowBlocks(p.Replicas)))
		position += p.share(replica)
	}
	b.epochs = append(b.epochs[max(len(b.epochs)-keptEpochs+1, 0):], o)
	return o
}

// deal returns the blocks of each replica in turn. The dataset is divided into strata of consecutive blocks, of which each
// replica gets some from all over the dataset. It takes one random block from each of them, round after round. Every
// window therefore represents the whole dataset, even if that is sorted.
func (b *Blocks) deal(p Plan, epoch uint64) (blocks []int32) {
	perReplica := windowBlocks(p.Replicas)
	numStrata := perReplica * p.Replicas
	bound := func(stratum int) int { return len(b.spans) * stratum / numStrata }
	orders, turns := make([]permutation, perReplica), make([]int, perReplica)
	for i := range turns {
		turns[i] = i
	}
	// A window may hold only part of a round, which in this order also comes from all over the dataset.
	slices.SortFunc(turns, func(a, b int) int { return cmp.Compare(bits.Reverse32(uint32(a)), bits.Reverse32(uint32(b))) })
	for replica := range p.Replicas {
		stratumOf := func(i int) int { return i*p.Replicas + (replica+i+int(epoch+p.EarlierEpochs))%p.Replicas }
		for i := range orders {
			stratum := stratumOf(i)
			orders[i] = newPermutation(max(bound(stratum+1)-bound(stratum), 1), p.shuffleKey(epoch|uint64(stratum+1)<<32|1<<63))
		}
		for round := range len(b.spans)/numStrata + 1 {
			for turn := range turns {
				i := turns[(turn+replica)%perReplica]
				if first := bound(stratumOf(i)); first+round < bound(stratumOf(i)+1) {
					blocks = append(blocks, int32(first+orders[i].at(round)))
				}
			}
		}
	}
	return blocks
}

// cut divides the positions [first, end) at the ends of blocks into equal windows of about the given number of blocks.
func (o *epochOrder) cut(first, end, blocksPerWindow int) (bounds []int) {
	firstBlock, lastBlock := sort.SearchInts(o.ends, first+1), sort.SearchInts(o.ends, end)
	numBlocks := lastBlock + 1 - firstBlock
	numWindows := max((numBlocks+blocksPerWindow/2)/blocksPerWindow, 1)
	bounds = append(bounds, first)
	for window := 1; window < numWindows; window++ {
		bounds = append(bounds, o.ends[firstBlock+numBlocks*window/numWindows-1])
	}
	return append(bounds, end)
}

// share returns the number of records that a replica uses in an epoch.
func (p Plan) share(replica int) int {
	fullSteps, rest := p.Records/(p.Replicas*p.Batch), p.Records%(p.Replicas*p.Batch)
	return fullSteps*p.Batch + rest*(replica+1)/p.Replicas - rest*replica/p.Replicas
}

// drawBlocks appends count records of a replica in training step t.
func (p Plan) drawBlocks(dst []int, t uint64, replica, count int) []int {
	epoch := uint64(p.Epoch(t))
	o := p.Blocks.orderOf(p, epoch)
	bounds := o.windows[replica]
	position := bounds[0] + int(p.Skips.Position(t)%p.stepsPerEpoch())*p.Batch
	for end := position + count; position < end; {
		window := sort.SearchInts(bounds, position+1) - 1
		first, windowEnd := bounds[window], bounds[window+1]
		firstBlock := sort.SearchInts(o.ends, first+1)
		ends := o.ends[firstBlock : sort.SearchInts(o.ends, windowEnd)+1]
		order := newPermutation(windowEnd-first, p.shuffleKey(epoch|uint64(window*p.Replicas+replica+1)<<32))
		for ; position < min(end, windowEnd); position++ {
			shuffled := first + order.at(position-first)
			i, _ := slices.BinarySearch(ends, shuffled+1)
			dst = append(dst, p.Blocks.ends[o.blocks[firstBlock+i]]-(ends[i]-shuffled))
		}
	}
	return dst
}
