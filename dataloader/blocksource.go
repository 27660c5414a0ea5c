package dataloader

import (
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
	if err := s.index.Invalid.replay(s.file.Path, l.Bad); err != nil {
		return err
	}
	l.Transcoder.FirstLine, l.Joined = s.index.ForeignLine, s.index.Joined
	r := &replayer{path: s.file.Path, layout: l, projection: s.projection, visit: visit, isOutline: s.suitsOutlines(l)}
	objects, objectBytes := len(s.index.Blocks), s.index.BlockBytes
	read := func(ctx context.Context, i int) ([]*block.Block, error) {
		b, err := s.block(ctx, open, s.index, i)
		return []*block.Block{b}, err
	}
	if r.isOutline {
		objects, objectBytes, r.projection = (objects+outlineBlocks-1)/outlineBlocks, s.index.OutlineBytes*outlineBlocks, s.projection.Outline()
		read = func(ctx context.Context, i int) ([]*block.Block, error) {
			return s.outlines(ctx, open, i*outlineBlocks)
		}
	}
	needsSummary := len(l.Spellings) > 0
	readPart := func(ctx context.Context, i int) (part filePart, err error) {
		if i > 0 {
			part.blocks, err = read(ctx, i-1)
		} else if needsSummary {
			part.summary, err = s.summary(ctx, open)
		}
		return part, err
	}
	for part, err := range readahead.InOrder(ctx, 1+objects, readahead.AtMost(int64(objectBytes)), readPart) {
		if err == nil && part.summary != nil {
			part.summary.addTo(l)
		}
		for i := 0; i < len(part.blocks) && err == nil; i++ {
			err = r.add(part.blocks[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// filePart is one of the objects that replay fetches together: first the summary, and then blocks or outlines.
type filePart struct {
	summary *fileSummary
	blocks  []*block.Block
}

// replayer passes the records of a file's blocks, or of their outlines, to a visitor.
type replayer struct {
	path       string
	layout     *tabular.Layout
	projection *block.Projection
	isOutline  bool
	visit      visitor

	next    int // the number of the next record in the file
	records tabular.Block
}

func (r *replayer) add(b *block.Block) error {
	classes, err := classesOf(b, r.layout)
	for first := 0; first < b.Rows && err == nil; first += tabular.BlockRows {
		rows := min(tabular.BlockRows, b.Rows-first)
		r.records.Reset()
		r.records.IsOutline = r.isOutline
		if err = b.AppendRows(&r.records, first, first+rows, r.projection, classes); err == nil {
			err = visitError(r.visit(&r.records), r.path, rows, r.next)
		}
		r.next += rows
	}
	return err
}

func (s *blockSource) summary(ctx context.Context, open Opener) (summary *fileSummary, err error) {
	err = s.fetch(ctx, open, func() (bool, error) {
		summary = newFileSummary()
		return s.cache.load(ctx, s.dir+summaryObject, summary)
	})
	return summary, err
}

// addTo adds the traits and spellings of a file to those that a split collects in its layout.
func (s *fileSummary) addTo(l *tabular.Layout) {
	for i, spellings := range l.Spellings {
		spellings.Merge(entryOf(s.Spellings, l.CategoryColumn(i)))
	}
	for i, traits := range l.Traits {
		traits.Merge(entryOf(s.Traits, l.CategoryColumn(i)))
	}
}
