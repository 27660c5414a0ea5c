package rowdisk

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"runtime"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

// division assigns the files [first, end) to buckets of span files each.
type division struct {
	first, end, span int
	buckets          []bucket
}

// divider is one thread of a division. It has its own buffer for each bucket, so threads meet only to spill a block.
type divider struct {
	division
	dir              string
	dimension, files int
	buffers          []sparse.Rows // by bucket
	block            []byte
}

// divide adds rows to the buckets. Their order within a bucket depends on timing.
func (s *sorter) divide(ctx context.Context, rows Source, into division) error {
	dividers := make([]divider, max(min(s.threads, runtime.GOMAXPROCS(0)), 1))
	for i := range dividers {
		dividers[i] = divider{division: into, dir: s.dir, dimension: s.dimension, files: s.files, buffers: make([]sparse.Rows, len(into.buckets))}
	}
	if err := eachPiece(ctx, rows, len(dividers), func(thread int, piece *sparse.Rows) error { return dividers[thread].add(piece) }); err != nil {
		return err
	}
	for _, other := range dividers[1:] { // Only one buffer of each bucket stays in memory.
		for _, rest := range other.buffers {
			rest.Width = s.dimension
			if err := dividers[0].add(&rest); err != nil {
				return err
			}
		}
	}
	for i, rest := range dividers[0].buffers {
		into.buckets[i].last = rest
	}
	return nil
}

// eachPiece passes each piece of rows to one of the threads. If there are several, they get copies.
func eachPiece(ctx context.Context, rows Source, threads int, visit func(thread int, piece *sparse.Rows) error) error {
	each := func(ctx context.Context, visit func(*sparse.Rows) error) error {
		for piece, err := range rows {
			if err = cmp.Or(err, context.Cause(ctx)); err != nil {
				return err
			}
			if err := visit(piece); err != nil {
				return err
			}
		}
		return nil
	}
	if threads == 1 {
		return each(ctx, func(piece *sparse.Rows) error { return visit(0, piece) })
	}
	// Both queues can hold all copies, so only taking one waits.
	free, filled := make(chan *sparse.Rows, 2*threads), make(chan *sparse.Rows, 2*threads)
	for range cap(free) {
		free <- new(sparse.Rows)
	}
	group, ctx := errgroup.WithContext(ctx)
	for thread := range threads {
		group.Go(func() error {
			for piece := range filled {
				if err := visit(thread, piece); err != nil {
					return err
				}
				free <- piece
			}
			return nil
		})
	}
	group.Go(func() error {
		defer close(filled)
		return each(ctx, func(piece *sparse.Rows) error {
			select {
			case own := <-free:
				own.Keys, own.Width, own.Values = append(own.Keys[:0], piece.Keys...), piece.Width, append(own.Values[:0], piece.Values...)
				filled <- own
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		})
	})
	return group.Wait()
}

func (d *divider) add(piece *sparse.Rows) error {
	for i, key := range piece.Keys {
		file := sparse.Partition(key, d.files)
		if file < d.first || file >= d.end {
			continue
		}
		index := (file - d.first) / d.span
		buffer := &d.buffers[index]
		buffer.Keys, buffer.Values = append(buffer.Keys, key), append(buffer.Values, piece.Row(i)[:d.dimension]...)
		if len(buffer.Values) >= blockValues {
			if err := d.spill(buffer, &d.buckets[index]); err != nil {
				return fmt.Errorf("sort the embedding table on disk: %w", err)
			}
		}
	}
	return nil
}

// spill moves the rows of a buffer to the file of its bucket.
func (d *divider) spill(buffer *sparse.Rows, b *bucket) (err error) {
	if d.block, err = rowfile.Append(sparse.Resize(d.block, 8), buffer.Keys, buffer.Values, nil, d.dimension); err != nil {
		return err
	}
	binary.LittleEndian.PutUint64(d.block, uint64(len(d.block)-8))
	offset, err := b.reserve(d.dir, len(buffer.Keys), len(d.block))
	if err != nil {
		return err
	}
	buffer.Keys, buffer.Values = buffer.Keys[:0], buffer.Values[:0]
	_, err = b.file.WriteAt(d.block, offset)
	return err
}

// reserve returns the offset of a new block. Once it has succeeded, b.file does not change.
func (b *bucket) reserve(dir string, numRows, bytes int) (offset int64, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.file == nil {
		if b.file, err = Scratch(dir); err != nil {
			return 0, err
		}
	}
	offset = b.bytes
	b.bytes += int64(bytes)
	b.blocks++
	b.spilled += numRows
	return offset, nil
}
