package dataloader

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Fingerprints passes a hash of each record to visit, in the order of Open. It covers the inputs and the label as the
// schema reads them, so it depends neither on the format of the files nor on their other columns. The hashes are stored,
// so they must not change.
func (d Dataset) Fingerprints(ctx context.Context, open Opener, visit func(fingerprint uint64)) error {
	b, err := newBuilder(d)
	if err != nil {
		return err
	}
	var decoded []uint64 // Raw values take a second pass.
	b.onBlock = func(block *tabular.Block) { block.Hash(visit) }
	if len(d.Schema.Raw) > 0 {
		b.onBlock = func(block *tabular.Block) { block.Hash(func(hash uint64) { decoded = append(decoded, hash) }) }
	}
	if err := b.readFiles(ctx, open); err != nil || len(d.Schema.Raw) == 0 {
		return err
	}
	return b.eachRaw(ctx, open, d.Records, func(fields []string) error {
		encoded := binary.LittleEndian.AppendUint64(nil, decoded[0])
		for _, field := range fields {
			encoded = binary.LittleEndian.AppendUint64(encoded, xxhash.Sum64String(field))
		}
		decoded = decoded[1:]
		visit(xxhash.Sum64(encoded))
		return nil
	})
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

// SplitID identifies the split that a dataset is a set of. The sets of one split have no record in common. It is empty
// for a dataset of whole files, and for one that skips records.
func (d Dataset) SplitID() string {
	if d.Selection == nil {
		return ""
	}
	selection := *d.Selection
	selection.Test, selection.Validates, selection.Downsample = false, false, nil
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
