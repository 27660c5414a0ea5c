package sdk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/model"
)

// Table is an in-memory table of records. Values are stored as strings and parsed on demand by Numbers.
type Table struct {
	names   []string
	columns [][]string
	records int
}

// ReadTable reads a file, all files in a directory, or the files that match a glob such as days/*.csv.gz. It supports
// the same formats as the split operator.
func ReadTable(path string) (*Table, error) {
	paths := glob.Find(path)
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		paths = glob.In(path, "*")
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("%s: no such file", path)
	}
	files := make([]dataloader.File, len(paths))
	for i, p := range paths {
		files[i].Path = p
	}
	ctx := context.Background()
	files, notes, err := dataloader.Preparation{}.Prepare(ctx, openFile, files)
	if err != nil {
		return nil, err
	}
	if dir := filepath.Base(filepath.Dir(paths[0])); strings.Contains(dir, "=") && !strings.Contains(path, dir) {
		notes = append(notes, path+": ReadTable does not read key=value directories as columns; pass the table through a transform step first")
	}
	for _, note := range notes {
		fmt.Fprintln(os.Stderr, "warning:", note)
	}
	source, err := dataloader.NewSource(files, nil, nil)
	if err != nil {
		return nil, err
	}
	t := new(Table)
	if t.names, err = source.Names(ctx, openFile); err != nil {
		return nil, err
	}
	t.columns = make([][]string, len(t.names))
	return t, source.Read(ctx, openFile, t.names, func(fields []string, _ *dataloader.Place) error {
		for i, text := range fields {
			t.columns[i] = append(t.columns[i], text)
		}
		t.records++
		return nil
	})
}

// localFile adapts an os.File to dataloader.Input.
type localFile struct {
	*os.File
	size int64
}

func (f localFile) Size() int64 { return f.size }

func openFile(_ context.Context, path string) (dataloader.Input, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return localFile{file, info.Size()}, nil
}

// Names returns the column names in order.
func (t *Table) Names() []string { return slices.Clone(t.names) }

// Records returns the number of records.
func (t *Table) Records() int { return t.records }

// Texts returns a column's values as strings, with "" for missing values. The caller must not modify the slice.
func (t *Table) Texts(column string) ([]string, error) {
	i := slices.Index(t.names, column)
	if i < 0 {
		return nil, fmt.Errorf("the table has no column %q (available: %s)", column, strings.Join(t.names, ", "))
	}
	return t.columns[i], nil
}

// Numbers returns some columns as a matrix of float64 with a row for each record, and NaN for missing values.
func (t *Table) Numbers(columns ...string) (*tensor.Dense, error) {
	if t.records == 0 || len(columns) == 0 {
		return nil, errors.New("cannot read numbers: the table has no records, or no columns were selected")
	}
	markers := dataloader.Source{}.Markers()
	values := make([]float64, t.records*len(columns))
	for i, name := range columns {
		strs, err := t.Texts(name)
		if err != nil {
			return nil, err
		}
		for r, text := range strs {
			if values[r*len(columns)+i], err = dataloader.Quantity(model.BooleanAsInteger(text), &markers); err != nil {
				return nil, fmt.Errorf("record %d, column %s: %w", r+1, name, err)
			}
		}
	}
	return tensor.New(tensor.WithShape(t.records, len(columns)), tensor.WithBacking(values)), nil
}

// SetTexts sets a column's values, adding the column if necessary. The first column of an empty table determines the
// number of records.
func (t *Table) SetTexts(column string, values []string) error {
	if len(t.names) > 0 && len(values) != t.records {
		return fmt.Errorf("column %s: length mismatch: got %d values for %d records", column, len(values), t.records)
	}
	t.records = len(values)
	if i := slices.Index(t.names, column); i >= 0 {
		t.columns[i] = values
		return nil
	}
	t.names = append(t.names, column)
	t.columns = append(t.columns, values)
	return nil
}

// SetNumbers is like SetTexts for numbers. NaN is stored as a missing value.
func (t *Table) SetNumbers(column string, values []float64) error {
	strs := make([]string, len(values))
	for i, x := range values {
		if x == x {
			strs[i] = strconv.FormatFloat(x, 'g', -1, 64)
		}
	}
	return t.SetTexts(column, strs)
}

// Keep returns a new table with the records for which predicate returns true.
func (t *Table) Keep(predicate func(record int) bool) *Table {
	result := &Table{names: slices.Clone(t.names), columns: make([][]string, len(t.names))}
	for r := range t.records {
		if !predicate(r) {
			continue
		}
		result.records++
		for i, column := range t.columns {
			result.columns[i] = append(result.columns[i], column[r])
		}
	}
	return result
}

// Write writes the table to a file. The extension selects the format: .csv, .tsv, .jsonl or .parquet, optionally
// followed by .gz or .zst.
func (t *Table) Write(path string) error {
	fields := make([]dataloader.Field, len(t.names))
	for i, name := range t.names {
		fields[i] = dataloader.FieldOf(name, t.columns[i])
	}
	encoder, err := dataloader.NewEncoder(filepath.Base(path), fields, dataloader.Source{}.Markers())
	if err != nil {
		return err
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(t.encode(encoder, file), file.Close())
}

func (t *Table) encode(encoder *dataloader.Encoder, file *os.File) error {
	record := make([]string, len(t.names))
	for r := 0; r <= t.records; r++ {
		if encoder.IsFull() || r == t.records {
			section, err := encoder.Section()
			if err != nil {
				return err
			}
			if _, err := file.Write(section); err != nil {
				return err
			}
		}
		if r == t.records {
			break
		}
		for i, column := range t.columns {
			record[i] = column[r]
		}
		if err := encoder.Add(record); err != nil {
			return fmt.Errorf("record %d: %w", r+1, err)
		}
	}
	end, err := encoder.End()
	if err != nil {
		return err
	}
	_, err = file.Write(end)
	return err
}
