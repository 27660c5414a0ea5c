package dataloader

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// Fingerprints passes a hash of each record to visit, in the order of Open. The hash covers the inputs and the label as
// the schema reads them, except the ignored numeric columns, so it depends neither on the format of the files nor on
// their other columns. The hashes are stored, so they must not change.
func (d Dataset) Fingerprints(ctx context.Context, open Opener, ignored []string, visit func(fingerprint uint64)) error {
	b, err := newBuilder(d)
	if err != nil {
		return err
	}
	return b.fingerprints(ctx, open, ignored, visit)
}

// LeadingFingerprints is Fingerprints for the first n records of the dataset.
func (d Dataset) LeadingFingerprints(ctx context.Context, open Opener, ignored []string, n int, visit func(fingerprint uint64)) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	remaining := n
	err := d.Fingerprints(ctx, open, ignored, func(fingerprint uint64) {
		if remaining > 0 {
			visit(fingerprint)
		} else {
			stop(errEnough)
		}
		remaining--
	})
	if errors.Is(context.Cause(ctx), errEnough) {
		return nil
	}
	return err
}

// WholeFile returns the dataset of all records in one of d's files. It requires File.Records.
func (d Dataset) WholeFile(i int) Dataset {
	f := d.Files[i]
	f.Skip, f.Dropped, f.DroppedByPart = 0, 0, nil
	d.Files, d.Selection, d.Records = []File{f}, nil, f.Records
	return d
}

// FingerprintsByFile returns the hashes of Fingerprints for each file.
func (d Dataset) FingerprintsByFile(ctx context.Context, open Opener, ignored []string) ([][]uint64, error) {
	b, err := newBuilder(d)
	if err != nil {
		return nil, err
	}
	var all []uint64
	if err := b.fingerprints(ctx, open, ignored, func(fingerprint uint64) { all = append(all, fingerprint) }); err != nil {
		return nil, err
	}
	byFile := make([][]uint64, len(d.Files))
	start := 0
	for i, end := range b.fileEnds {
		byFile[i], start = all[start:end:end], end
	}
	return byFile, nil
}

func (b *builder) fingerprints(ctx context.Context, open Opener, ignored []string, visit func(fingerprint uint64)) error {
	d := b.dataset
	var decoded []uint64 // Raw values take a second pass.
	onHash, numeric := visit, d.Schema.Numeric()
	if len(d.Schema.Raw) > 0 {
		onHash = func(hash uint64) { decoded = append(decoded, hash) }
	}
	var positions []int // of the ignored features
	for i, f := range numeric {
		if slices.Contains(ignored, f.Name) {
			positions = append(positions, i)
		}
	}
	if positions == nil {
		b.needs = tabular.NeedsFingerprints
	}
	b.onBlock = func(block *tabular.Block) {
		for row := range slices.Chunk(block.Features, max(len(block.Features)/max(block.Rows, 1), 1)) {
			for _, i := range positions {
				row[i] = 0
			}
		}
		block.Fingerprints(onHash)
	}
	if err := b.readFiles(ctx, open); err != nil || len(d.Schema.Raw) == 0 {
		return err
	}
	return b.eachRaw(ctx, open, d.Records, func(fields []string) error {
		encoded := binary.LittleEndian.AppendUint64(nil, decoded[0])
		for i, field := range fields {
			if d.Schema.Raw[i].Kind == model.KindJSON {
				field = canonicalJSON(field)
			}
			encoded = binary.LittleEndian.AppendUint64(encoded, xxhash.Sum64String(field))
		}
		decoded = decoded[1:]
		visit(xxhash.Sum64(encoded))
		return nil
	})
}

// RowCounters returns the numeric columns whose first values count up from 0 or 1. Such a counter restarts in every
// export of a table, so the same record can have a different value in each export.
func (d Dataset) RowCounters(ctx context.Context, open Opener) (names []string, err error) {
	const minRecords = 20
	b, err := newBuilder(d)
	if err != nil || len(d.Files) == 0 {
		return nil, err
	}
	open, f := withoutContent(open, d.Files[0])
	_, err = scan(ctx, open, f, d.rules(), withoutKeys(b.binder(&tabular.BadRecords{Allowed: d.BadRecords})), func(block *tabular.Block) error {
		width := len(block.Features) / max(block.Rows, 1)
		for i, feature := range d.Schema.Numeric() {
			counts := block.Rows >= minRecords && (block.Features[i] == 0 || block.Features[i] == 1)
			for row := 1; counts && row < minRecords; row++ {
				counts = block.Features[row*width+i] == block.Features[i]+float32(row)
			}
			if counts {
				names = append(names, feature.Name)
			}
		}
		return errEnough
	})
	if errors.Is(err, errEnough) {
		return names, nil
	}
	return nil, err
}

// FingerprintColumns identifies the columns that Fingerprints covers.
func (d Dataset) FingerprintColumns() string {
	s := d.Schema
	var numeric []string
	for _, f := range s.Numeric() {
		numeric = append(numeric, f.Name)
	}
	return shortDigest(s.Label, s.Tasks.Names(), numeric, s.Categories, s.RawNames())
}

// SplitID identifies the split that a dataset belongs to. The sets of one split have no record in common. The ID is empty
// for a dataset that consists of whole files or that skips records.
func (d Dataset) SplitID() string {
	if d.Selection == nil {
		return ""
	}
	selection := *d.Selection
	selection.Test = false
	selection.Validates = false
	selection.Downsample = nil
	files := make([]any, len(d.Files))
	for i, f := range d.Files {
		if f.Skip > 0 {
			return ""
		}
		files[i] = []any{f.SHA256, f.Records}
	}
	return shortDigest(selection, files, d.Schema.Label)
}

func shortDigest(values ...any) string {
	content, _ := json.Marshal(values) // They were decoded from JSON.
	return fmt.Sprintf("%016x", xxhash.Sum64(content))
}
