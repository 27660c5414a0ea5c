package reader

import (
	"context"
	"iter"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model/sparse"
)

// Piece is some rows of a table.
type Piece struct {
	*sparse.Rows
	// Chunk is the chunk that contributes exactly these rows, or zero.
	Chunk checkpoint.Chunk
}

// Pieces is like checkpoint.Source.
type Pieces = iter.Seq2[Piece, error]

// PiecesOf is Manifest.Rows with the chunk of each piece.
func PiecesOf(ctx context.Context, store blob.Store, m *checkpoint.Manifest, table, partition int) Pieces {
	return func(yield func(Piece, error) bool) {
		part, err := m.Table(ctx, store, table, partition)
		if err != nil {
			yield(Piece{}, err)
			return
		}
		piecesOf(ctx, store, m, part)(yield)
	}
}

func piecesOf(ctx context.Context, store blob.Store, m *checkpoint.Manifest, part checkpoint.TablePart) Pieces {
	return func(yield func(Piece, error) bool) {
		chunks := part.Chunks
		for rows, err := range m.Source(ctx, store, part) {
			if err != nil {
				yield(Piece{}, err)
				return
			}
			if !yield(Piece{rows, chunks[0]}, nil) {
				return
			}
			chunks = chunks[1:]
		}
	}
}
