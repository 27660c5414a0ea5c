package dataloader

import (
	"cmp"
	"context"

	"github.com/weir-ml/weir/dataloader/internal/block"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/wait/readahead"
)

// blockSource is a decodedFile that suits a reader.
type blockSource struct {
	*decodedFile
	index      *fileIndex
	projection *block.Projection
}

// find returns blocks that yield the records of the layout l, or nil if the file must be parsed.
func (c *cachedFile) find(ctx context.Context, open Opener, l *tabular.Layout) (*blockSource, error) {
	for i, f := range c.decodings {
		index, err := f.open(ctx, open, i == len(c.decodings)-1)
		if err != nil || (index != nil && index.Irregular != "") {
			return nil, err
		}
		if index == nil {
			continue
		}
		if projection, suits := f.project(l, index); suits {
			return &blockSource{f, index, projection}, nil
		}
	}
	return nil, nil
}

// classesOf returns the argument of block.Block.Append for the layout l.
func classesOf(b *block.Block, l *tabular.Layout) (classes []int32, err error) {
	if l.Label < 0 {
		return nil, nil
	}
	classes = make([]int32, len(b.Labels))
	for i, label := range b.Labels {
		if classes[i], err = l.Classify(label); err != nil {
			return nil, err
		}
	}
	return classes, nil
}

// replay has the effects that parsing the file has on the layout l and on visit.
func (s *blockSource) replay(ctx context.Context, open Opener, l *tabular.Layout, visit visitor) error {
	if err := cmp.Or(s.index.Invalid.replay(s.file.Path, l.Bad), s.replaySummary(ctx, open, l)); err != nil {
		return err
	}
	l.Transcoder.FirstLine, l.Joined = s.index.ForeignLine, s.index.Joined
	read := func(ctx context.Context, number int) (*block.Block, error) {
		return s.block(ctx, open, s.index, number)
	}
	var records tabular.Block
	first := 0
	for b, err := range readahead.InOrder(ctx, len(s.index.Blocks), readahead.AtMost(int64(s.index.BlockBytes)), read) {
		if err != nil {
			return err
		}
		if err := s.visitBlock(b, first, l, &records, visit); err != nil {
			return err
		}
		first += s.BlockRecords
	}
	return nil
}

// visitBlock passes the records of a block to visit. first is the number of its first record in the file.
func (s *blockSource) visitBlock(b *block.Block, first int, l *tabular.Layout, records *tabular.Block, visit visitor) error {
	classes, err := classesOf(b, l)
	for start := 0; start < b.Rows && err == nil; start += tabular.BlockRows {
		records.Reset()
		for row := start; row < min(start+tabular.BlockRows, b.Rows) && err == nil; row++ {
			err = b.Append(records, row, s.projection, classes)
		}
		rows := records.Rows
		if err == nil {
			err = visitError(visit(records), s.file.Path, rows, first+start)
		}
	}
	return err
}

// replaySummary adds the traits and spellings of the file to those that a split collects in its layout.
func (s *blockSource) replaySummary(ctx context.Context, open Opener, l *tabular.Layout) error {
	if len(l.Spellings) == 0 {
		return nil
	}
	var summary *fileSummary
	err := s.fetch(ctx, open, func() (bool, error) {
		summary = newFileSummary()
		return s.cache.load(ctx, s.dir+summaryObject, summary)
	})
	if err != nil {
		return err
	}
	for i, spellings := range l.Spellings {
		spellings.Merge(entryOf(summary.Spellings, l.CategoryColumn(i)))
	}
	for i, traits := range l.Traits {
		traits.Merge(entryOf(summary.Traits, l.CategoryColumn(i)))
	}
	return nil
}
