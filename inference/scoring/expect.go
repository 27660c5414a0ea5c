package scoring

import (
	"context"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
)

// parseCost is the number of bytes of a table that are sorted in the time that finding the keys in one byte of a file takes.
const parseCost = 3

// Expect prepares a model with a large embedding table to score the records of a source. It reads the records once, so
// that only the embedding rows that they use are copied to disk. It does nothing for other models, or if copying all
// rows is faster. Invalid records are left for Predict to report.
func Expect(ctx context.Context, m Model, source dataloader.Source, open dataloader.Opener) {
	n, ok := m.(*native)
	if !ok {
		return
	}
	p := n.predictor
	tables := streamedTables(p)
	var tableBytes int64
	for _, table := range tables {
		tableBytes += table.Bytes()
	}
	if tables == nil || tableBytes <= parseCost*sizeOf(source) {
		return
	}
	keys, err := model.BindCategories(p.Categories, func(name string) (int, error) { return slices.Index(p.Columns, name), nil })
	if err != nil {
		return
	}
	keys.UseMarkers(p.Markers, p.Bundle.Schema.Quantities)
	var buffer []uint64
	// After an error, the table is copied completely if that turns out to be necessary.
	_ = source.Read(ctx, open, p.Columns, func(fields []string, _ *dataloader.Place) error {
		if buffer, _, err = keys.Read(buffer[:0], fields); err == nil {
			for _, table := range tables {
				table.Expect(buffer)
			}
		}
		return nil
	})
}

// WorkingBytes estimates the memory for the rows that the records of a source need of a model's tables on disk.
func WorkingBytes(m Model, source dataloader.Source) (bytes int64) {
	const bytesPerValue = 6
	n, ok := m.(*native)
	if !ok {
		return 0
	}
	for _, table := range streamedTables(n.predictor) {
		bytes += table.WorkingBytes(sizeOf(source) / bytesPerValue)
	}
	return bytes
}

func sizeOf(source dataloader.Source) (bytes int64) {
	for _, f := range source.Files {
		bytes += f.Bytes
	}
	return bytes
}

// streamedTables returns the tables of a model that benefit from knowing the keys of their lookups in advance.
func streamedTables(p *model.Predictor) (tables []*rowdisk.Copy) {
	for _, reader := range p.Bundle.AllRowReaders() {
		if table, ok := reader.(*rowdisk.Copy); ok {
			tables = append(tables, table)
		}
	}
	return tables
}
