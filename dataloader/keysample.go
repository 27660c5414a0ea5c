package dataloader

import (
	"context"
	"math"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/block"
)

// KeySample is a random sample of the distinct keys in the files of a dataset. It includes the records that the dataset does
// not select.
type KeySample struct {
	// Uses has, by category, the number of uses of each sampled key.
	Uses []map[uint64]int
	// Scale is the number of distinct keys for each sampled one.
	Scale float64
	// Share is the dataset's share of the records. IsRandom is set if each record had that chance to be selected.
	Share    float64
	IsRandom bool
}

// NumKeys estimates the number of distinct keys. It counts a key once for each category that has it.
func (s *KeySample) NumKeys() (n float64) {
	for _, uses := range s.Uses {
		n += float64(len(uses))
	}
	return n * s.Scale
}

// SampleKeys returns a sample of the keys. It reads no block.
func (t *BlockTable) SampleKeys(ctx context.Context) (KeySample, error) {
	var all block.KeySample
	numRecords, s := 0, t.dataset.Selection
	isRandom := s == nil || (t.dataset.HoldsOutAtRandom() && !s.Downsamples() && s.Group == "")
	for i, source := range t.sources {
		if source == nil {
			continue
		}
		stored := new(block.KeySample)
		if err := source.fetch(ctx, t.open, func() (bool, error) { return source.cache.load(ctx, source.dir+keysObject, stored) }); err != nil {
			return KeySample{}, err
		}
		projected := &block.KeySample{ZeroBits: stored.ZeroBits, Uses: make(map[block.CategoryKey]int)}
		for k, uses := range stored.Uses {
			k.Category = slices.Index(source.projection.Categories, k.Category)
			if k.Category >= 0 {
				projected.Uses[k] = uses
			}
		}
		all.Merge(projected)
		numRecords, isRandom = numRecords+source.index.Records, isRandom && t.dataset.Files[i].Skip == 0
	}
	sample := KeySample{Scale: math.Ldexp(1, all.ZeroBits), Share: float64(t.Records()) / float64(max(numRecords, 1)), IsRandom: isRandom}
	for range t.dataset.Schema.Categories {
		sample.Uses = append(sample.Uses, make(map[uint64]int))
	}
	for k, uses := range all.Uses {
		sample.Uses[k.Category][k.Key] = uses
	}
	return sample, nil
}
