package dataloader

import (
	"context"
	"math"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/block"
	"github.com/weir-ml/weir/internal/wait/readahead"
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

// SampleKeys returns a sample of the keys, which the caller must not modify. It reads no block, and nothing after its first success.
func (t *BlockTable) SampleKeys(ctx context.Context) (KeySample, error) {
	if sample := t.keySample.Load(); sample != nil {
		return *sample, nil
	}
	var all block.KeySample
	read := func(ctx context.Context, i int) (*block.KeySample, error) {
		return t.sources[i].sampleKeys(ctx, t.open)
	}
	for sample, err := range readahead.InOrder(ctx, len(t.sources), readahead.AtMost(keySampleBytes), read) {
		if err != nil {
			return KeySample{}, err
		} else if sample != nil {
			all.Merge(sample)
		}
	}
	numRecords, s := 0, t.dataset.Selection
	isRandom := s == nil || (t.dataset.HoldsOutAtRandom() && !s.Downsamples() && s.Group == "")
	for i, source := range t.sources {
		if source != nil {
			numRecords, isRandom = numRecords+source.index.Records, isRandom && t.dataset.Files[i].Skip == 0
		}
	}
	sample := KeySample{Scale: math.Ldexp(1, all.ZeroBits), Share: float64(t.Records()) / float64(max(numRecords, 1)), IsRandom: isRandom}
	for range t.dataset.Schema.Categories {
		sample.Uses = append(sample.Uses, make(map[uint64]int))
	}
	for k, uses := range all.Uses {
		sample.Uses[k.Category][k.Key] = uses
	}
	t.keySample.Store(&sample)
	return sample, nil
}

// keySampleBytes is about the memory of a large file's sample.
const keySampleBytes = 1 << 20

// sampleKeys returns the file's sample of the reader's categories. A nil source has none.
func (s *blockSource) sampleKeys(ctx context.Context, open Opener) (*block.KeySample, error) {
	if s == nil {
		return nil, nil
	}
	stored := new(block.KeySample)
	if err := s.fetch(ctx, open, func() (bool, error) { return s.cache.load(ctx, s.dir+keysObject, stored) }); err != nil {
		return nil, err
	}
	projected := &block.KeySample{ZeroBits: stored.ZeroBits, Uses: make(map[block.CategoryKey]int)}
	for k, uses := range stored.Uses {
		k.Category = slices.Index(s.projection.Categories, k.Category)
		if k.Category >= 0 {
			projected.Uses[k] = uses
		}
	}
	return projected, nil
}
