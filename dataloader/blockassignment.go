package dataloader

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// The assignments of D10 and D20 take a pass over all records. They are stored beside the blocks, so that a worker need not
// read more than its own (D25). A failure to store or load one only costs that pass.

// storedAssignment is the place of an assignment in a cache. The zero value stores nothing.
type storedAssignment struct {
	store BlockStore
	key   string
}

// assignmentOf returns the place of what a selection derives from the dataset's records.
func (d Dataset) assignmentOf(kind string, s Selection) storedAssignment {
	s.Test, s.Validates = false, false
	s.Excluded = nil
	inputs := []any{s, d.Schema.Label, d.Schema.Threshold, d.Schema.Classes, d.Schema.Tasks.Names()}
	for _, f := range d.Files {
		if f.cached == nil {
			return storedAssignment{}
		}
		inputs = append(inputs, f.cached.decodings[0].dir)
	}
	if len(d.Files) == 0 {
		return storedAssignment{}
	}
	return storedAssignment{d.Files[0].cached.decodings[0].cache.Store, digestOf(inputs...) + "/" + kind}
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
	_, _ = a.store.Touch(ctx, a.key)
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

func (d Dataset) storedSets() storedAssignment {
	s := *d.Selection
	s.Downsample = nil
	return d.assignmentOf("sets", s)
}

// loadSets sets d.Selection.sets, and reports whether they were stored.
func (d Dataset) loadSets(ctx context.Context) bool {
	if sets := d.storedSets().load(ctx, d.fileRecords()); sets != nil {
		d.Selection.sets = &sets
	}
	return d.Selection.sets != nil
}

// loadDropped sets d.Selection.dropped, and reports whether it was stored.
func (d Dataset) loadDropped(ctx context.Context) bool {
	for word := range slices.Chunk(d.assignmentOf("dropped", *d.Selection).load(ctx, 8*((d.fileRecords()+63)/64)), 8) {
		d.Selection.dropped = append(d.Selection.dropped, binary.LittleEndian.Uint64(word))
	}
	return d.Selection.dropped != nil
}

// saveDropped stores d.Selection.dropped, unless it lacks the records of a skipped file.
func (d Dataset) saveDropped(ctx context.Context) {
	if !slices.ContainsFunc(d.Files, File.isSkipped) {
		d.assignmentOf("dropped", *d.Selection).save(ctx, raw.Bytes(d.Selection.dropped))
	}
}
