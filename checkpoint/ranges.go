package checkpoint

import (
	"context"
	"fmt"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// SlotReader returns a function that fills dst from offset first of a slot, and fetches only the chunks of that range. It
// keeps one chunk of each partition, so that short ranges in ascending order fetch no chunk twice. The function is valid
// until ctx is done, and is not safe for concurrent use.
func (m *Manifest) SlotReader(ctx context.Context, store blob.Store, slot int) func(dst []float32, first int) error {
	readers := make([]partReader, len(m.Parts))
	for i := range readers {
		readers[i] = partReader{manifest: m, store: store, partition: i, slot: slot}
	}
	size := m.NumParameters()
	return func(dst []float32, first int) error {
		end := first + len(dst)
		if end > size {
			return fmt.Errorf("checkpoint %s has %d parameters, but the model has at least %d: %w", m.Key(), size, end, ErrDamaged)
		}
		for i := range m.Parts {
			part := &m.Parts[i]
			from, to := max(first, part.First), min(end, part.First+part.Values)
			if from >= to {
				continue
			}
			if err := readers[i].read(ctx, dst[from-first:to-first], from-part.First); err != nil {
				return err
			}
		}
		return nil
	}
}

// partReader reads ranges of one slot of a partition.
type partReader struct {
	manifest        *Manifest
	store           blob.Store
	partition, slot int

	chunks    []chunkRead // nil before the first read
	kept      []float32   // the last chunk of which only a part was needed, or nil
	keptIndex int
}

// read fills dst from offset first of the partition.
func (r *partReader) read(ctx context.Context, dst []float32, first int) error {
	if r.chunks == nil {
		part, err := r.manifest.loadPart(ctx, r.store, r.partition)
		if err != nil {
			return err
		}
		r.chunks = part.appendSlotReads(nil, r.slot, nil)
	}
	var whole []chunkRead // These are fetched concurrently, and straight into dst.
	for len(dst) > 0 {
		index, offset := first/chunkValues, first%chunkValues
		next := r.chunks[index]
		n := next.chunk.Bytes / valueBytes
		if offset == 0 && n <= len(dst) {
			next.dst = wire.Bytes(dst[:n:n])
			whole = append(whole, next)
		} else {
			if err := r.keep(ctx, index); err != nil {
				return err
			}
			n = copy(dst, r.kept[offset:])
		}
		dst, first = dst[n:], first+n
	}
	if len(whole) == 0 {
		return nil
	}
	return r.manifest.fetch(ctx, r.store, whole)
}

// keep fetches a chunk into r.kept, unless it is there.
func (r *partReader) keep(ctx context.Context, index int) error {
	if r.kept != nil && r.keptIndex == index {
		return nil
	}
	read := r.chunks[index]
	values := make([]float32, read.chunk.Bytes/valueBytes)
	read.dst = wire.Bytes(values)
	if err := r.manifest.fetch(ctx, r.store, []chunkRead{read}); err != nil {
		return err
	}
	r.kept, r.keptIndex = values, index
	return nil
}

// Missed returns Part.Missed for the whole model. A partition counts only for its own tensors, and may have inherited
// older counts for the others, so the largest count is the current one.
func (m *Manifest) Missed() map[int]uint64 {
	missed := make(map[int]uint64)
	for _, part := range m.Parts {
		for tensor, count := range part.Missed {
			missed[tensor] = max(missed[tensor], count)
		}
	}
	return missed
}
