package dataloader

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/kernel/random"
)

// minShare keeps the weight of a surviving record within a range that training can handle.
const minShare = 1e-6

// HasWeights reports whether the dataset's batches have weights.
func (d Dataset) HasWeights() bool { return d.Schema.Weight != "" || d.Selection.Downsamples() }

// Downsamples reports whether the selection keeps only a share of some classes.
func (s *Selection) Downsamples() bool { return s != nil && len(s.Downsample) > 0 }

// Downsampled returns a training set that keeps only a share of the records of some classes. A keyed hash of a record's
// index determines whether the record is kept. The weight of a kept record is divided by the share, so the expected loss
// is the same as for the whole set. The schema still describes the whole set.
func (d Dataset) Downsampled(ctx context.Context, open Opener, shares map[string]float64, seed uint64) (Dataset, error) {
	selection := Selection{Seed: seed}
	if d.Selection != nil {
		selection = *d.Selection
	}
	selection.Downsample, d.Selection = shares, &selection
	marked, err := d.assigned(ctx, open)
	if err != nil {
		return d, err
	}
	d.Files = slices.Clone(d.Files)
	record := uint64(0)
	for i := range d.Files {
		for range d.Files[i].Records {
			if marked.Selection.isDropped(record) && marked.Selection.subsetOf(record) == trainingSet {
				d.Files[i].Dropped++
				d.Records--
			}
			record++
		}
	}
	if d.Records == 0 {
		return d, errors.New("downsample: no training record is left; increase the shares")
	}
	return d, nil
}

// classShares returns the share of each class of the schema, or nil without downsampling.
func (d Dataset) classShares() ([]float64, error) {
	if !d.Selection.Downsamples() {
		return nil, nil
	}
	if d.Schema.IsNumber() {
		return nil, errors.New("downsample: only a single label with classes can be downsampled; remove the setting")
	}
	classes := newClassIndex(d.Schema.Edition, d.Schema.Classes)
	shares := slices.Repeat([]float64{1}, len(d.Schema.Classes))
	for _, name := range slices.Sorted(maps.Keys(d.Selection.Downsample)) {
		class, found := classes.find(name)
		if !found {
			return nil, fmt.Errorf("downsample: %q is not a class of column %s (classes: %.200q); correct it, or list it under 'classes'",
				name, d.Schema.Label, d.Schema.Classes)
		}
		shares[class] = d.Selection.Downsample[name]
		if !(shares[class] >= minShare && shares[class] <= 1) {
			return nil, fmt.Errorf("downsample: the share of class %q must be between %g and 1, got %g", name, minShare, shares[class])
		}
	}
	return shares, nil
}

// markDropped reads the labels, and sets d.Selection.dropped. The selection must not be shared.
func (d Dataset) markDropped(ctx context.Context, open Opener) error {
	b, err := newBuilder(d)
	if err != nil {
		return err
	}
	var dropped []uint64
	key := random.Key{Seed: d.Selection.Seed, Purpose: random.Split, Stream: 3}
	record := uint64(0)
	mark := func(block *tabular.Block) error {
		for _, class := range block.Classes {
			if record%64 == 0 {
				dropped = append(dropped, 0)
			}
			if float64(random.Uint64(key, record)>>11)/(1<<53) >= b.shares[class] {
				dropped[record/64] |= 1 << (record % 64)
			}
			record++
		}
		return nil
	}
	bind := b.binder(&tabular.BadRecords{Allowed: d.BadRecords})
	for _, f := range d.Files {
		if f.Skip > 0 && f.Skip == f.Records {
			record += uint64(f.Records)
			dropped = append(dropped, make([]uint64, int((record+63)/64)-len(dropped))...)
			continue
		}
		open, f := withoutContent(open, f)
		if _, err := scan(ctx, open, f, d.rules(), bind, mark); err != nil {
			return err
		}
	}
	d.Selection.dropped = dropped
	return nil
}

// isDropped reports whether downsampling removes a record. It is false until Dataset.assigned has read the labels.
func (s *Selection) isDropped(record uint64) bool {
	return record/64 < uint64(len(s.dropped)) && s.dropped[record/64]>>(record%64)&1 != 0
}

// reweight divides the weights of a block by the shares of its classes.
func (b *builder) reweight(block *tabular.Block) []float32 {
	if b.shares == nil {
		return block.Weights
	}
	weights := make([]float32, block.Rows)
	for row, class := range block.Classes {
		weights[row] = float32(1 / b.shares[class])
		if len(block.Weights) > 0 {
			weights[row] *= block.Weights[row]
		}
	}
	return weights
}
