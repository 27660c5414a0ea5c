package sqlquery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/sqlquery/sqlite"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// stagedTable is a table as Parquet files in the runner's directory (SQ6).
type stagedTable struct {
	Name  string       `json:"name"`
	Files []stagedFile `json:"files"`
	// Columns lists all columns of a converted table in order, with an expression for each column that the table's file
	// does not store.
	Columns [][2]string `json:"columns,omitempty"`
	// Hidden names the columns of the files that are not part of the table.
	Hidden []string `json:"hidden,omitempty"`
}

type stagedFile struct {
	Path      string                `json:"path"`
	Constants []dataloader.Constant `json:"constants,omitempty"`
}

// isNative reports whether DuckDB reads the table's own files.
func (t *table) isNative() bool {
	return t.Source.IsPlainParquet() && len(t.Types) == 0 && t.Source.MissingValues == nil
}

// isPartial reports whether stage leaves out some of the table's columns.
func (t *table) isPartial() bool {
	return t.isUsed && !t.isNative() && slices.ContainsFunc(t.columns, func(c *column) bool { return !c.isUsed })
}

func (t *table) useAll() {
	for _, c := range t.columns {
		c.isUsed = true
	}
}

// stageTables puts the tables that the query names into dir.
func (d *database) stageTables(ctx context.Context, dir string) ([]stagedTable, error) {
	tables := []stagedTable{}
	for _, t := range d.tables {
		if !t.isUsed {
			d.warnOfUnused(t)
			continue
		}
		staged, err := d.stage(ctx, t, dir)
		if err != nil {
			return nil, fmt.Errorf("table %s: %w", t.Name, err)
		}
		tables = append(tables, staged)
	}
	return tables, nil
}

// stage puts a table into dir. Parquet files are copied, and anything else is converted by Weir's own reader.
func (d *database) stage(ctx context.Context, t *table, dir string) (stagedTable, error) {
	staged := stagedTable{Name: t.Name}
	add := func(constants []dataloader.Constant, write func(io.Writer) error) error {
		name := fmt.Sprintf("%s.%d.parquet", t.Name, len(staged.Files))
		file, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		staged.Files = append(staged.Files, stagedFile{name, constants})
		return errors.Join(write(file), file.Close())
	}
	if t.isNative() {
		for _, f := range t.Source.Files {
			var constants []dataloader.Constant
			if f.Options != nil {
				constants = f.Options.Constants
				staged.Hidden = append(staged.Hidden, f.Options.Hidden...)
			}
			if err := add(constants, func(w io.Writer) error { return f.Copy(ctx, d.host.Open, w) }); err != nil {
				return staged, err
			}
		}
		return staged, nil
	}
	if err := add(nil, func(w io.Writer) error { return d.convert(ctx, t, w) }); err != nil {
		return staged, err
	}
	for _, c := range t.columns {
		var expression string
		if !c.isUsed {
			expression = "CAST(error('the column was not loaded') AS VARCHAR)"
		} else if c.isUntyped { // NULL can be compared with any type.
			expression = "NULL"
		}
		staged.Columns = append(staged.Columns, [2]string{c.name, expression})
	}
	return staged, nil
}

// convert writes the used columns of a table as a Parquet file, with the types and values that SQLite would get.
func (d *database) convert(ctx context.Context, t *table, w io.Writer) error {
	used, err := d.typedColumns(ctx, t)
	if err != nil {
		return err
	}
	fields := make([]dataloader.Field, len(used))
	record := make([]string, len(used))
	for i, c := range used {
		fields[i] = dataloader.Field(c.Type)
		fields[i].Name = c.name
	}
	encoder, err := dataloader.NewEncoder(resultName, fields, model.NewMarkers(edition.Newest, []string{}))
	if err != nil {
		return err
	}
	write := func(content []byte, err error) error {
		if err == nil {
			_, err = w.Write(content)
		}
		return err
	}
	records, err := d.scan(ctx, t, used, func(values []sqlite.Value) error {
		for i, c := range used {
			var ok bool
			if record[i], ok = c.format(values[i], true); !ok {
				return fmt.Errorf("column %s: %w", c.name, c.mismatch(t, spell(values[i])))
			}
		}
		if err := encoder.Add(record); err != nil || !encoder.IsFull() {
			return err
		}
		return write(encoder.Section())
	})
	if err != nil {
		return err
	}
	d.logLoaded(t, used, records)
	return errors.Join(write(encoder.Section()), write(encoder.End()))
}
