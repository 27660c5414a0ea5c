package dataloader

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
)

// minShare keeps the weight of a surviving record within a range that training can handle.
const minShare = 1e-6

// fileParts is the length of File.DroppedByPart.
const fileParts = 32

// HasWeights reports whether the dataset's batches have weights.
func (d Dataset) HasWeights() bool { return d.Schema.Weight != "" || d.Selection.Downsamples() }

// Downsamples reports whether the selection keeps only a share of some classes.
func (s *Selection) Downsamples() bool { return s != nil && len(s.Downsample) > 0 }

// Downsampled returns a training set that keeps only a share of the records of some classes. A keyed hash of a record's
// index determines whether the record is kept. The weight of a kept record is divided by the share, so the expected loss
// is the same as for the whole set. The schema still describes the whole set. Of several labels, the first has the classes.
func (d Dataset) Downsampled(ctx context.Context, open Opener, shares map[string]float64, seed uint64) (Dataset, error) {
	if d.Schema.Tasks != nil && !d.Schema.Edition.Has(edition.DownsampledTasks) {
		return d, fmt.Errorf("downsample: several labels require Weir edition %d; upgrade all nodes", edition.DownsampledTasks)
	}
	selection := Selection{Seed: seed, ByFile: samplesByFile(d.Schema.Edition, d.Files)}
	if d.Selection != nil {
		selection = *d.Selection
	}
	selection.Downsample, d.Selection = shares, &selection
	d.Files = slices.Clone(d.Files)
	if err := d.countDropped(ctx, open); err != nil {
		return d, err
	}
	for _, f := range d.Files {
		d.Records -= f.Dropped
	}
	if d.Records == 0 {
		return d, errors.New("downsample: no training record is left; increase the shares")
	}
	return d, nil
}

// countDropped sets Dropped and DroppedByPart in d.Files. It reads only the files whose counts no earlier split has stored.
func (d Dataset) countDropped(ctx context.Context, open Opener) error {
	const countBytes = 8
	places := make([]storedAssignment, len(d.Files))
	for i, f := range d.Files {
		places[i] = d.storedDroppedCount(f)
	}
	counts := loadAll(ctx, places, func(int) int { return countBytes })
	uncounted := d
	uncounted.Files = slices.Clone(d.Files)
	for i, count := range counts {
		if count != nil {
			uncounted.Files[i].Skip = d.Files[i].Records
		}
	}
	marked, err := uncounted.assigned(ctx, open)
	if err != nil {
		return err
	}
	first := uint64(0)
	for i, count := range counts {
		f := &d.Files[i]
		if count != nil {
			f.Dropped = int(binary.LittleEndian.Uint64(count))
		} else {
			marked.countDroppedIn(f, first)
			places[i].save(ctx, binary.LittleEndian.AppendUint64(nil, uint64(f.Dropped)))
		}
		first += uint64(f.Records)
	}
	return nil
}

// countDroppedIn is countDropped for one file, whose first record has the given index. The dataset must be assigned.
func (d Dataset) countDroppedIn(f *File, first uint64) {
	var byPart [fileParts]int
	for row := range f.Records {
		record := first + uint64(row)
		if d.Selection.isDropped(record) && d.Selection.subsetOf(record) == trainingSet {
			byPart[row/f.partRecords()]++
			f.Dropped++
		}
	}
	if d.Selection.holdsOutLast() && f.Dropped > 0 && d.Schema.Edition.Has(edition.SamplingByFile) {
		f.DroppedByPart = &byPart
	}
}

func (s *Selection) holdsOutLast() bool { return s.From > 0 || s.Middle > 0 }

// BeforeDownsampling returns the dataset with the records that Downsampled has removed, and with their original weights.
func (d Dataset) BeforeDownsampling() Dataset {
	if !d.Selection.Downsamples() {
		return d
	}
	d.Selection = new(*d.Selection)
	d.Selection.Downsample, d.Selection.dropped = nil, nil
	d.Files = slices.Clone(d.Files)
	for i := range d.Files {
		d.Records += d.Files[i].Dropped
		d.Files[i].Dropped, d.Files[i].DroppedByPart = 0, nil
	}
	if slices.ContainsFunc(d.Files, func(f File) bool { return f.Skip > 0 }) {
		d.Records = d.countRecords()
	}
	return d
}

// partRecords returns the number of records in a part of File.DroppedByPart. The last parts may have fewer.
func (f File) partRecords() int { return (f.Records + fileParts - 1) / fileParts }

// sampledFrom returns the index of the file's first record that downsampling applies to. Parameter servers must know the size
// of a dataset without reading its labels, so after a skip, that is the next record from which the dropped ones are counted (D20).
func (f File) sampledFrom() int {
	switch {
	case f.Skip == 0 || f.Dropped == 0:
		return 0
	case f.DroppedByPart == nil:
		return f.Records
	}
	size := f.partRecords()
	return min((f.Skip+size-1)/size*size, f.Records)
}

// droppedAfterSkip returns the number of training records that downsampling removes from those that are not skipped.
func (f File) droppedAfterSkip() (dropped int) {
	from := f.sampledFrom()
	switch from {
	case 0:
		return f.Dropped
	case f.Records:
		return 0
	}
	for _, records := range f.DroppedByPart[from/f.partRecords():] {
		dropped += records
	}
	return dropped
}

// recordRange is a half-open range of indexes across all files.
type recordRange struct{ first, end uint64 }

// isSampled reports whether downsampling applies to a record.
func (s *Selection) isSampled(record uint64) bool {
	return !slices.ContainsFunc(s.unsampled, func(r recordRange) bool { return r.first <= record && record < r.end })
}

// classShares returns the share of each class of the first label, or nil without downsampling.
func (d Dataset) classShares() ([]float64, error) {
	if !d.Selection.Downsamples() {
		return nil, nil
	}
	names, advice := d.Schema.Classes, "correct it, or list it under 'classes'"
	if tasks := d.Schema.Tasks; tasks != nil && !tasks[0].Number {
		names, advice = []string{"0", "1"}, "correct it, or list another label first"
	} else if d.Schema.IsNumber() {
		return nil, errors.New("downsample: the label, or the first of several labels, must have classes; remove the setting")
	}
	classes := newClassIndex(d.Schema.Edition, names)
	shares := slices.Repeat([]float64{1}, len(names))
	for _, name := range slices.Sorted(maps.Keys(d.Selection.Downsample)) {
		class, found := classes.find(name)
		if !found {
			return nil, fmt.Errorf("downsample: %q is not a class of column %s (classes: %.200q); %s", name, d.Schema.Label, names, advice)
		}
		shares[class] = d.Selection.Downsample[name]
		if !(shares[class] >= minShare && shares[class] <= 1) {
			return nil, fmt.Errorf("downsample: the share of class %q must be between %g and 1, got %g", name, minShare, shares[class])
		}
	}
	return shares, nil
}

// shareOf returns the share of the class of a record. It is 1 if the record lacks the first of several labels.
func (b *builder) shareOf(block *tabular.Block, row int) float64 {
	tasks := b.dataset.Schema.Tasks
	if tasks == nil {
		return b.shares[block.Classes[row]]
	}
	width := len(block.Features) / block.Rows
	label := block.Features[(row+1)*width-len(tasks)]
	if label != 0 && label != 1 {
		return 1
	}
	return b.shares[int(label)]
}

// droppedRecords marks the records of a file that downsampling removes.
type droppedRecords struct {
	first uint64 // index of the file's first record across all files
	bits  []byte // a bit for each record; nil if the file is skipped
}

// markDropped sets d.Selection.dropped. It reads the labels of the files whose marks are not stored. The selection must not be shared.
func (d Dataset) markDropped(ctx context.Context, open Opener) error {
	b, err := newBuilder(d)
	if err != nil {
		return err
	}
	places, first := make([]storedAssignment, len(d.Files)), uint64(0)
	for i, f := range d.Files {
		if !f.isSkipped() {
			places[i] = d.storedDropped(f, first)
		}
		first += uint64(f.Records)
	}
	stored := loadAll(ctx, places, func(i int) int { return (d.Files[i].Records + 7) / 8 })
	dropped, record := make([]droppedRecords, len(d.Files)), uint64(0)
	bind := withoutKeys(b.binder(&tabular.BadRecords{Allowed: d.BadRecords}))
	for i, f := range d.Files {
		marks := &dropped[i]
		marks.first, marks.bits = record, stored[i]
		if f.isSkipped() || marks.bits != nil {
			record += uint64(f.Records)
			continue
		}
		mark := func(block *tabular.Block) error {
			for row := range block.Rows {
				marks.add(record, d.Selection.draw(downsampleStream, record) >= b.shareOf(block, row))
				record++
			}
			return nil
		}
		open, input := withoutContent(open, f)
		if _, err := scan(ctx, open, input, d.rules(), bind, mark); err != nil {
			return err
		}
		if record-marks.first != uint64(f.Records) { // The reader reports the mismatch. These marks and all later ones are out of place.
			clear(places)
		}
		places[i].save(ctx, marks.bits)
	}
	d.Selection.dropped = dropped
	return nil
}

// add adds the mark of the file's next record.
func (d *droppedRecords) add(record uint64, isDropped bool) {
	row := record - d.first
	if row%8 == 0 {
		d.bits = append(d.bits, 0)
	}
	if isDropped {
		d.bits[row/8] |= 1 << (row % 8)
	}
}

// isDropped reports whether downsampling removes a record. It is false until Dataset.assigned has read the labels.
func (s *Selection) isDropped(record uint64) bool {
	if len(s.dropped) == 0 {
		return false
	}
	file := s.dropped[sort.Search(len(s.dropped), func(i int) bool { return s.dropped[i].first > record })-1]
	row := record - file.first
	return row/8 < uint64(len(file.bits)) && file.bits[row/8]>>(row%8)&1 != 0 && s.isSampled(record)
}

// reweight divides the weights of a block by the shares of its classes. records has the index of each row across all files.
func (b *builder) reweight(block *tabular.Block, records []uint64) []float32 {
	if b.shares == nil {
		return block.Weights
	}
	weights := make([]float32, block.Rows)
	for row, record := range records {
		weights[row] = 1
		if b.dataset.Selection.isSampled(record) {
			weights[row] = float32(1 / b.shareOf(block, row))
		}
		if len(block.Weights) > 0 {
			weights[row] *= block.Weights[row]
		}
	}
	return weights
}
