package dataloader

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// The assignments of D10 and D20 take a pass over all records. They are stored beside the blocks, so that a worker need not
// read more than its own (D25). Those of D20 are stored by file, so that a split of further files reads only those.
// A failure to store or load one only costs that pass.

// storedAssignment is the place of an assignment in a cache. The zero value stores nothing.
type storedAssignment struct {
	store BlockStore
	key   string
}

// storedSets returns the place of Selection.sets.
func (d Dataset) storedSets() storedAssignment {
	s := *d.Selection
	s.Test, s.Validates = false, false
	s.Excluded, s.Downsample = nil, nil
	inputs := append([]any{s}, d.labelSettings()...)
	for _, f := range d.Files {
		if f.cached == nil {
			return storedAssignment{}
		}
		inputs = append(inputs, f.cached.decodings[0].dir)
	}
	if len(d.Files) == 0 {
		return storedAssignment{}
	}
	return storedAssignment{d.Files[0].cached.decodings[0].cache.Store, digestOf(inputs...) + "/sets"}
}

// load returns the assignment, or nil unless it has the given size.
func (a storedAssignment) load(ctx context.Context, size int) []byte {
	if a.store == nil {
		return nil
	}
	content, _ := a.store.Get(ctx, a.key)
	if len(content) != size {
		return nil
	}
	return content
}

func (a storedAssignment) save(ctx context.Context, content []byte) {
	if a.store != nil {
		_ = a.store.Put(ctx, a.key, content)
	}
}

// fileRecords returns the number of records in the files, whether they are selected or not.
func (d Dataset) fileRecords() (records int) {
	for _, f := range d.Files {
		records += f.Records
	}
	return records
}

// loadSets sets d.Selection.sets, and reports whether they were stored.
func (d Dataset) loadSets(ctx context.Context) bool {
	stored := d.storedSets()
	if sets := stored.load(ctx, d.fileRecords()); sets != nil {
		_, _ = stored.store.Touch(ctx, stored.key)
		d.Selection.sets = &sets
	}
	return d.Selection.sets != nil
}

// storedDropped returns the place of the droppedRecords.bits of a file, whose first record has the given index.
func (d Dataset) storedDropped(f File, first uint64) storedAssignment {
	s := d.Selection
	if s.ByFile {
		first = 0
	}
	return d.fileAssignmentOf(f, "dropped", s.Seed, s.ByFile, s.Downsample, first)
}

// storedDroppedCount returns the place of File.Dropped. That is stored only if it does not depend on the other files.
func (d Dataset) storedDroppedCount(f File) storedAssignment {
	s := d.Selection
	if !s.ByFile || s.holdsOutLast() || s.DependsOnAllRecords() || f.Skip > 0 {
		return storedAssignment{}
	}
	return d.fileAssignmentOf(f, "count", s)
}

// fileAssignmentOf returns the place of what the given settings derive from the labels of one file. It expires with the file's blocks.
func (d Dataset) fileAssignmentOf(f File, kind string, settings ...any) storedAssignment {
	if f.cached == nil {
		return storedAssignment{}
	}
	decoded := f.cached.decodings[0]
	return storedAssignment{decoded.cache.Store, decoded.dir + "/" + kind + "-" + digestOf(settings, d.labelSettings())}
}

// labelSettings returns the settings that determine the class of a record.
func (d Dataset) labelSettings() []any {
	return []any{d.Schema.Label, d.Schema.Threshold, d.Schema.Classes, d.Schema.Tasks.Names()}
}

// loadAll returns the result of load for each place. size returns the size of an assignment, given its index.
func loadAll(ctx context.Context, places []storedAssignment, size func(i int) int) [][]byte {
	const maxRequests = 32
	contents := make([][]byte, len(places))
	var loading errgroup.Group
	loading.SetLimit(maxRequests)
	for i, place := range places {
		loading.Go(func() error {
			contents[i] = place.load(ctx, size(i))
			return nil
		})
	}
	_ = loading.Wait() // No goroutine fails.
	return contents
}
