package dataloader

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/block"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// This file stores and reads the outlines of blocks, which serve the passes that need no keys (D26).

// outlineBlocks is the number of blocks whose outlines are one object. It divides progressBlocks. Tests lower it.
var outlineBlocks = 16

// withoutKeys returns bind for a pass that reads no keys.
func withoutKeys(bind func(*tabular.Layout) error) func(*tabular.Layout) error {
	return func(l *tabular.Layout) error {
		l.Needs = tabular.NeedsNoKeys
		return bind(l)
	}
}

// outlineKey returns the key of the outlines that begin with that of a block. hashes are those of all blocks so far.
func (f *decodedFile) outlineKey(first int, hashes [][2]uint64) string {
	return f.blockKey(first, hashOf(fmt.Sprint(hashes[first:min(first+outlineBlocks, len(hashes))]))) + "-outlines"
}

// presumeClasses returns the class that each label of a block has if the dataset has no other labels.
func (d *decoder) presumeClasses(labels []string) []int32 {
	names := d.Classes
	if names == nil {
		names, _ = classNames(d.edition, labels)
	}
	index, classes := newClassIndex(d.edition, names), make([]int32, len(labels))
	for i, label := range labels {
		classes[i], _ = index.find(label) // Decoding has rejected any other label.
	}
	return classes
}

// outliner holds the buffers of a thread that outlines blocks.
type outliner struct {
	records      tabular.Block
	fingerprints []uint64
}

// outline returns the outline of a block that has just been encoded. classes has the class of each of its labels.
func (o *outliner) outline(content []byte, shape *block.Shape, classes []int32) ([]byte, error) {
	const cachedRows = 64 // Their keys stay in the first-level cache.
	b, err := block.Parse(content, shape)
	if err != nil {
		return nil, err
	}
	if !shape.HasLabel {
		classes = nil
	}
	o.fingerprints = o.fingerprints[:0]
	whole := shape.Whole()
	for first := 0; first < b.Rows; first += cachedRows {
		o.records.Reset()
		if err := b.AppendRows(&o.records, first, min(first+cachedRows, b.Rows), whole, classes); err != nil {
			return nil, err
		}
		o.records.Fingerprints(func(fingerprint uint64) { o.fingerprints = append(o.fingerprints, fingerprint) })
	}
	return b.Outline(o.fingerprints), nil
}

// suitsOutlines reports whether the outlines of the file have all that a reader with the layout l needs.
func (s *blockSource) suitsOutlines(l *tabular.Layout) bool {
	if s.index.OutlineBytes == 0 || l.Needs == tabular.NeedsKeys {
		return false
	}
	if l.Needs == tabular.NeedsNoKeys {
		return true
	}
	whole, p := s.shape.Whole(), s.projection
	if !slices.Equal(p.Numbers, whole.Numbers) || !slices.Equal(p.Categories, whole.Categories) || (l.Label >= 0) != s.shape.HasLabel {
		return false
	}
	for label, presumed := range s.index.Classes {
		if class, err := l.Classify(label); err != nil || class != presumed {
			return false
		}
	}
	return true
}

// outlines returns the outlines that begin with that of a block.
func (s *blockSource) outlines(ctx context.Context, open Opener, first int) (outlines []*block.Block, err error) {
	err = s.fetch(ctx, open, func() (bool, error) {
		var contents [][]byte
		exists, err := s.cache.load(ctx, s.outlineKey(first, s.index.Blocks), &contents)
		if !exists || len(contents) != min(outlineBlocks, len(s.index.Blocks)-first) {
			return false, err
		}
		outlines = make([]*block.Block, len(contents))
		for i, content := range contents {
			outlines[i] = s.parseBlock(content, s.shape.Outline(), s.index, first+i)
			if outlines[i] == nil {
				return false, nil
			}
		}
		return true, nil
	})
	return outlines, err
}
