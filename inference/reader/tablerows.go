package reader

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait/readahead"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
	"github.com/weir-ml/weir/model/sparse"
)

const (
	// batchChunks is the number of chunks up to which partitions are streamed together, so that small ones share the requests
	// in flight.
	batchChunks = 512
	// batchLists is the number of partitions whose lists of chunks are read together.
	batchLists = 16
)

// InheritsRows reports whether a table has chunks that an earlier job has written (H9).
func InheritsRows(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, table int) (bool, error) {
	for part, err := range tableParts(ctx, store, manifest, table, rowfile.AllKeys) {
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(part.Chunks, func(chunk checkpoint.Chunk) bool { return isInherited(part, chunk) }) {
			return true, nil
		}
	}
	return false, nil
}

// WrittenRows streams the rows that are not in such chunks, of the partitions that overlap a span. Each chunk is verified, but
// the model digest is not.
func WrittenRows(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, table, dimension int, keys rowfile.Span) rowdisk.Source {
	return tableRows(ctx, store, manifest, table, dimension, keys, isInherited)
}

func isInherited(part checkpoint.TablePart, chunk checkpoint.Chunk) bool {
	return chunk.Dir != "" && chunk.Dir != part.Dir
}

// tableParts iterates over the partitions of a table that overlap a span.
func tableParts(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, table int, keys rowfile.Span) iter.Seq2[checkpoint.TablePart, error] {
	return func(yield func(checkpoint.TablePart, error) bool) {
		start, end := keys.Overlap(len(manifest.Parts))
		// A batch ends before it is used, so that it leaves the budget of readahead to the chunks.
		for first := start; first < end; first += batchLists {
			parts := make([]checkpoint.TablePart, min(batchLists, end-first))
			err := readahead.Each(ctx, len(parts), readahead.AtMost(0), func(ctx context.Context, i int) (err error) {
				parts[i], err = manifest.Table(ctx, store, table, first+i)
				return err
			})
			for _, part := range parts {
				if !yield(part, err) || err != nil {
					return
				}
			}
		}
	}
}

// tableRows streams the partitions of a table that overlap a span, without the chunks for which skip is true. skip may be nil.
func tableRows(
	ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, table, dimension int, keys rowfile.Span,
	skip func(checkpoint.TablePart, checkpoint.Chunk) bool,
) rowdisk.Source {
	return func(yield func(*sparse.Rows, error) bool) {
		var batch checkpoint.TablePart
		flush := func() bool {
			for rows, err := range manifest.Source(ctx, store, batch) {
				if !yield(rows, err) || err != nil {
					return false
				}
			}
			batch.Chunks = nil
			return true
		}
		for part, err := range tableParts(ctx, store, manifest, table, keys) {
			if err == nil {
				err = checkWidth(manifest, part, dimension)
			}
			if err != nil {
				yield(nil, err)
				return
			}
			if (part.Width != batch.Width || len(batch.Chunks) >= batchChunks) && !flush() {
				return
			}
			batch.Width = part.Width
			for _, chunk := range part.Chunks {
				if skip == nil || !skip(part, chunk) {
					batch.Chunks = append(batch.Chunks, chunk)
				}
			}
		}
		flush()
	}
}

func checkWidth(manifest *checkpoint.Manifest, part checkpoint.TablePart, dimension int) error {
	if part.Rows > 0 && part.Width < dimension {
		return fmt.Errorf("checkpoint %s: embedding dimension mismatch: expected %d, got %d: %w", manifest.Key(), dimension, part.Width, checkpoint.ErrDamaged)
	}
	return nil
}
