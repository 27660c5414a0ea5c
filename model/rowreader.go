package model

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

// RowReader reads an embedding table of one model version. The rows may be in memory, on disk or in other processes,
// so callers look up many keys at a time. It is safe for concurrent use.
type RowReader interface {
	// ReadRows writes the row of each key to dst. A key that training never saw gets a row of zeros, and unknown is
	// called with its index, in ascending order. A row that exists but cannot be read is an error, never zeros.
	ReadRows(ctx context.Context, dst []float32, keys []uint64, unknown func(index int)) error
}

// ReadRows implements RowReader. It never fails.
func (r *Rows) ReadRows(_ context.Context, dst []float32, keys []uint64, unknown func(index int)) error {
	r.Read(dst, keys, unknown)
	return nil
}

// Table is TableAt for the first table.
func (b *Bundle) Table() RowReader { return b.TableAt(0) }

// TableAt returns the reader of one of the bundle's embedding tables. It fails on every lookup if the table is not loaded.
func (b *Bundle) TableAt(table int) RowReader {
	if reader := nth(b.RowReader, b.furtherReaders, table); reader != nil {
		return reader
	}
	if rows := nth(b.Rows, b.furtherRows, table); rows != nil {
		return rows
	}
	return noRows{}
}

// ReadTables returns a function that reads from any of the bundle's tables.
func (b *Bundle) ReadTables(ctx context.Context) sparse.ReadFunc {
	return func(table int, dst []float32, keys []uint64, unknown func(int)) error {
		return b.TableAt(table).ReadRows(ctx, dst, keys, unknown)
	}
}

// The fields Rows, RowFiles and RowReader of a Bundle hold the first table. These methods cover all tables, in order.

// AllRows returns the tables if they are in memory.
func (b *Bundle) AllRows() []*Rows { return joinTables(b.Rows, b.furtherRows) }

// SetRows replaces the result of AllRows.
func (b *Bundle) SetRows(all []*Rows) { b.Rows, b.furtherRows = splitTables(all) }

// AllRowFiles returns the files of each table if the tables are too large for WeightsFile.
func (b *Bundle) AllRowFiles() []*rowfile.Table { return joinTables(b.RowFiles, b.FurtherRowFiles) }

// SetRowFiles replaces the result of AllRowFiles.
func (b *Bundle) SetRowFiles(all []*rowfile.Table) { b.RowFiles, b.FurtherRowFiles = splitTables(all) }

// AllRowReaders returns the readers of the tables if they are not in memory.
func (b *Bundle) AllRowReaders() []RowReader { return joinTables(b.RowReader, b.furtherReaders) }

// SetRowReaders replaces the result of AllRowReaders.
func (b *Bundle) SetRowReaders(all []RowReader) { b.RowReader, b.furtherReaders = splitTables(all) }

func nth[T any](first T, further []T, i int) (table T) {
	if i == 0 {
		return first
	}
	if i <= len(further) {
		return further[i-1]
	}
	return table
}

func joinTables[T comparable](first T, further []T) []T {
	var none T
	if first == none {
		return nil
	}
	return append([]T{first}, further...)
}

func splitTables[T any](all []T) (first T, further []T) {
	if len(all) > 0 {
		first = all[0]
	}
	if len(all) > 1 {
		further = all[1:]
	}
	return first, further
}

type noRows struct{}

func (noRows) ReadRows(context.Context, []float32, []uint64, func(int)) error {
	return errors.New("model: the embedding table is not loaded; a bundle with row files needs a RowReader")
}

// TableDigests returns the digests of the bundle's Rows or RowFiles in the form that Model.Digest takes.
func (b *Bundle) TableDigests(m *Model) (digests []sparse.Digest, err error) {
	if b.RowFiles == nil {
		for _, rows := range b.AllRows() {
			digests = append(digests, rows.Digest()...)
		}
		return digests, nil
	}
	tables, all := m.Tables(), b.AllRowFiles()
	if len(all) != len(tables) {
		return nil, fmt.Errorf("the model has %d embedding tables, but there are row files for %d", len(tables), len(all))
	}
	for i, files := range all {
		if files == nil || files.Index != i || files.Dimension != tables[i].Dimension {
			return nil, fmt.Errorf("the row files of table %s are not those of a table with rows of %d values", tables[i].Name, tables[i].Dimension)
		}
		d, err := files.Digest()
		if err != nil {
			return nil, err
		}
		digests = append(digests, d)
	}
	return digests, nil
}
