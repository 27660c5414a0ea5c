package modelspec

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

// Vectors are the initial rows of an embedding, in row files next to the description (S13).
type Vectors struct {
	// Dir is the directory of the files, and Files.Index the table that receives the rows.
	Dir   string         `json:"dir"`
	Files *rowfile.Table `json:"files"`
	Owner sparse.Owner   `json:"owner"`
}

// VectorsDir returns the directory for the initial rows of the embedding with the given index.
func VectorsDir(key string, embedding int) string {
	return fmt.Sprintf("%s/vectors/%d", key, embedding)
}

// WriteVectors stores the list of a job's initial rows, unless it is empty, and sets l.Vectors.
func WriteVectors(ctx context.Context, store blob.Store, key string, l *model.Layout, all []Vectors) error {
	if len(all) == 0 {
		return nil
	}
	encoded, err := json.Marshal(all)
	if err != nil {
		return err
	}
	l.Vectors = key + "/vectors.json"
	if err := store.Put(ctx, l.Vectors, encoded); err != nil {
		return fmt.Errorf("store the list of initial embedding rows: %w", err)
	}
	return nil
}

// ReadVectors returns the list that WriteVectors has stored for a program, which may be nil.
func ReadVectors(ctx context.Context, store blob.Store, p *model.Program) (all []Vectors, err error) {
	if p == nil || p.Layout.Vectors == "" {
		return nil, nil
	}
	content, err := store.Get(ctx, p.Layout.Vectors, maxBytes)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(content, &all); err != nil {
		return nil, blob.Damaged(p.Layout.Vectors, err)
	}
	return all, nil
}

// Rows streams the rows of one partition. It reads only the files that overlap it.
func (v Vectors) Rows(ctx context.Context, store blob.Store, partition, partitions int) checkpoint.Source {
	count := uint64(sparse.Total(0).WithOwner(v.Owner))
	return func(yield func(*sparse.Rows, error) bool) {
		for rows, err := range reader.StreamRowFiles(ctx, store, v.Dir, v.Files, partition, partitions) {
			if err != nil {
				yield(nil, err)
				return
			}
			first, end := sparse.Cut(rows.Keys, partitions, partition)
			own := &sparse.Rows{
				Keys: rows.Keys[first:end], Counts: slices.Repeat([]uint64{count}, end-first),
				Width: rows.Width, Values: rows.Values[first*rows.Width : end*rows.Width],
			}
			if !yield(own, nil) {
				return
			}
		}
	}
}
