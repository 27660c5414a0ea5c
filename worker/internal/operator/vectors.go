package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/job/embedtable"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/workflow"
)

// StoreVectors converts the tables from which the embeddings of m start to row files, next to the description with the given
// key (S13). It sorts them on disk, so they may be larger than the memory. It also returns warnings for the user.
func StoreVectors(
	ctx context.Context, step Step, config *workflow.TrainConfig, m *model.Model, key string,
) (all []modelspec.Vectors, notes []string, err error) {
	owners := embedtable.Owners(m, config.Data.Schema.Edition)
	type rows struct {
		table    int
		keySpace string
	}
	var stored []rows // Embeddings may share their rows.
	for i, e := range m.Embeddings() {
		name, category := config.Embeddings.VectorsOf(e.Name), m.EmbeddedCategory(i)
		own := rows{e.Table, m.KeySpaces()[category]}
		if name == "" || slices.Contains(stored, own) {
			continue
		}
		stored = append(stored, own)
		v := modelspec.Vectors{Dir: modelspec.VectorsDir(key, i)}
		if owners != nil {
			v.Owner = owners[category]
		}
		var note string
		table, err := openVectorTable(ctx, step, config.Embeddings[name], inputSchema(config, m), category)
		if err == nil {
			v.Files, note, err = table.store(ctx, step, config.Data, e, v.Dir)
		}
		if _, isTransient := errors.AsType[storeError](err); isTransient {
			return nil, nil, fmt.Errorf("embeddings.%s: %w", name, err)
		} else if err != nil {
			return nil, nil, DataError(fmt.Errorf("embeddings.%s: %w", name, err))
		}
		all = append(all, v)
		if note != "" {
			notes = append(notes, fmt.Sprintf("embedding %s: %s", e.Name, note))
		}
	}
	return all, notes, nil
}

// storeError is a failed write to the blob store. Unlike an error in a table, it may not recur.
type storeError struct{ error }

func (e storeError) Unwrap() error { return e.error }

// inputSchema returns the schema to whose categories model.Model.EmbeddedCategory refers.
func inputSchema(config *workflow.TrainConfig, m *model.Model) model.Schema {
	schema := config.Data.Schema
	if t := m.Towers(); t != nil {
		schema.Categories = slices.Concat(t.Query.Schema.Categories, t.Item.Schema.Categories)
	}
	return schema
}

// vectorTable is a table of categorical values and their vectors.
type vectorTable struct {
	source dataloader.Source
	open   dataloader.Opener
	keys   *model.Keys // reads valueColumns
	// dataColumns are the columns that the category reads in the training data, and valueColumns their counterparts in the table.
	dataColumns, valueColumns []string
	vectorColumns             []string
}

func openVectorTable(ctx context.Context, step Step, settings training.Embedding, schema model.Schema, category int) (*vectorTable, error) {
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		return nil, err
	}
	categories = categories[category:][:1]
	t := &vectorTable{open: step.files().Open, dataColumns: model.Columns(categories)}
	if t.keys, err = model.BindCategories(categories, func(name string) (int, error) { return slices.Index(t.dataColumns, name), nil }); err != nil {
		return nil, err
	}
	t.keys.UseMarkers(schema.Markers(), schema.Quantities)
	t.valueColumns = t.dataColumns
	if settings.Value != "" && len(t.dataColumns) > 1 {
		return nil, fmt.Errorf("'value' names one column, but the category %s reads several; remove it, and give the table those columns", categories[0])
	} else if settings.Value != "" {
		t.valueColumns = []string{settings.Value}
	}
	files, err := step.resolve(ctx, settings.From, dataloader.Preparation{})
	if err != nil {
		return nil, err
	}
	if t.source, err = step.newSource(files, nil, schema.MissingValues); err != nil {
		return nil, err
	}
	names, err := t.source.Names(ctx, t.open)
	if err != nil {
		return nil, err
	}
	for _, column := range t.valueColumns {
		if !slices.Contains(names, column) {
			return nil, fmt.Errorf("the table has no column %q (it has %s); set 'value' to the column of the categorical values", column, listColumns(names))
		}
	}
	t.vectorColumns = vectorColumns(names, t.valueColumns, settings.Vector)
	if len(t.vectorColumns) == 0 {
		return nil, fmt.Errorf("no column matches %q (the table has %s); set 'vector' to the column of the vectors",
			cmp.Or(settings.Vector, predictedColumns[0]), listColumns(names))
	}
	return t, checkElementOrder(t.vectorColumns)
}

// predictedColumns are the names under which a predict step writes the vectors of an encoder and of another module.
var predictedColumns = []string{"embedding", "output"}

// indexColumns are the names under which pandas and R write and read back the row numbers of a data frame.
var indexColumns = []string{"", "Unnamed: 0", "__index_level_0__"}

// vectorColumns returns the columns that the setting vector selects, in the order of the table.
func vectorColumns(names, valueColumns []string, pattern string) []string {
	single := predictedColumns
	if pattern != "" {
		single = []string{pattern}
	}
	for _, name := range single {
		if slices.Contains(names, name) {
			return []string{name}
		}
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		matches, _ := path.Match(cmp.Or(pattern, "*"), name) // An invalid pattern matches nothing.
		return !matches || slices.Contains(valueColumns, name) || slices.Contains(indexColumns, name)
	})
}

// checkElementOrder refuses numbered columns that are out of order, as dim_10 and dim_2 are after an alphabetical sort.
func checkElementOrder(columns []string) error {
	split := func(column string) (prefix string, number int, err error) {
		prefix = strings.TrimRight(column, "0123456789")
		number, err = strconv.Atoi(column[len(prefix):])
		return prefix, number, err
	}
	for i := 1; i < len(columns); i++ {
		prevPrefix, prev, prevErr := split(columns[i-1])
		prefix, number, err := split(columns[i])
		if prevErr == nil && err == nil && prevPrefix == prefix && number < prev {
			return fmt.Errorf("column %s precedes %s, so the order of the elements is ambiguous; sort the columns by their numbers", columns[i-1], columns[i])
		}
	}
	return nil
}

func listColumns(names []string) string {
	const maxListed = 8
	if len(names) > maxListed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
	}
	return strings.Join(names, ", ")
}

// each calls visit for every record, with its key and its fields: the values, followed by the given columns.
func (t *vectorTable) each(ctx context.Context, columns []string, visit func(key uint64, fields []string) error) error {
	var keys []uint64
	return t.source.Read(ctx, t.open, slices.Concat(t.valueColumns, columns), func(fields []string, place *dataloader.Place) (err error) {
		if keys, _, err = t.keys.Read(keys[:0], fields); err == nil && len(keys) != 1 {
			err = fmt.Errorf("column %s has a list of %d values; give each value a record of its own", t.valueColumns[0], len(keys))
		}
		if err == nil {
			err = visit(keys[0], fields)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", place.Later(), err)
		}
		return nil
	})
}

// store writes the table to dir, as the rows of an embedding. The note reports values of the training data that it lacks.
func (t *vectorTable) store(
	ctx context.Context, step Step, data dataloader.Dataset, e model.Embedding, dir string,
) (files *rowfile.Table, note string, err error) {
	lacking, err := t.sampleKeys(ctx, step, data)
	if err != nil {
		return nil, "", err
	}
	numSampled, records := len(lacking), int64(0)
	err = t.each(ctx, nil, func(key uint64, _ []string) error {
		delete(lacking, key)
		records++
		return nil
	})
	if err != nil {
		return nil, "", err
	}
	if records == 0 {
		return nil, "", errors.New("the table has no records; remove 'from' to start from the initializer")
	}
	files = &rowfile.Table{Index: e.Table, Dimension: e.Dimension, Files: make([]rowfile.Entry, rowfile.NumFiles(records, e.Dimension))}
	storeFile := storeRowFile(ctx, step.Store, dir, files)
	err = rowdisk.SortDistinct(ctx, "", t.rows(ctx, e.Dimension), e.Dimension, len(files.Files), func(i int, content []byte) error {
		if err := storeFile(i, content); err != nil {
			return storeError{err}
		}
		return nil
	})
	if duplicate, ok := errors.AsType[*rowdisk.DuplicateError](err); ok {
		err = cmp.Or(t.locateDuplicate(ctx, duplicate.Key), err)
	}
	const advice = "; check that both tables spell the values alike"
	if len(lacking) == numSampled && numSampled > 0 {
		note = fmt.Sprintf("its table has no effect on training so far, because it has none of the first %d values of the training data"+advice, numSampled)
	} else if len(lacking) > 0 {
		note = fmt.Sprintf("its table has no vector for %d of the first %d values of the training data, which start as they would without it"+advice,
			len(lacking), numSampled)
	}
	return files, note, err
}

// errStop ends a read early.
var errStop = errors.New("stop reading")

// sampleKeys returns the keys of the first records of the training data. It is empty for a feature of a catalog.
func (t *vectorTable) sampleKeys(ctx context.Context, step Step, data dataloader.Dataset) (map[uint64]bool, error) {
	const maxRecords = 10_000
	sample := make(map[uint64]bool)
	data.Stream = nil
	open := step.files().Of(data)
	names, err := data.Source().Names(ctx, open)
	if err != nil || slices.ContainsFunc(t.dataColumns, func(column string) bool { return !slices.Contains(names, column) }) {
		return sample, err
	}
	markers, records := data.Schema.Markers(), 0
	var keys []uint64
	err = dataloader.ReadTexts(ctx, open, data, t.dataColumns, func(fields []string) error {
		records++
		if records > maxRecords {
			return errStop
		}
		var err error
		if keys, _, err = t.keys.Read(keys[:0], fields); err == nil && !markers.Missing(fields[0], false) { // Training reports invalid records.
			for _, key := range keys {
				sample[key] = true
			}
		}
		return nil
	})
	if errors.Is(err, errStop) {
		err = nil
	}
	return sample, err
}

// rows streams the vectors, one at a time.
func (t *vectorTable) rows(ctx context.Context, dimension int) rowdisk.Source {
	return func(yield func(*sparse.Rows, error) bool) {
		row := sparse.Rows{Keys: make([]uint64, 1), Width: dimension}
		err := t.each(ctx, t.vectorColumns, func(key uint64, fields []string) (err error) {
			row.Keys[0], row.Values = key, row.Values[:0]
			for i, field := range fields[len(t.valueColumns):] {
				if row.Values, err = appendNumbers(row.Values, field); err != nil {
					return fmt.Errorf("column %s: %w; write plain numbers, or set 'vector' to other columns", t.vectorColumns[i], err)
				}
			}
			if len(row.Values) != dimension {
				return fmt.Errorf("the vector in %s has %d numbers, but the embedding's dimension is %d; make them equal, or set 'vector' to other columns",
					listColumns(t.vectorColumns), len(row.Values), dimension)
			}
			if !yield(&row, nil) {
				return errStop
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStop) {
			yield(nil, err)
		}
	}
}

// appendNumbers appends the numbers of a field: one number, or a list as Weir, JSON, Python and NumPy write it.
func appendNumbers(dst []float32, field string) ([]float32, error) {
	if field == "" || strings.Contains("|"+field+"|", "||") {
		return dst, errors.New("a number is missing or NaN")
	}
	for text := range strings.FieldsFuncSeq(field, func(r rune) bool { return strings.ContainsRune("|, \t\r\n[]()", r) }) {
		value, err := strconv.ParseFloat(text, 32)
		if err != nil || math.IsNaN(value) || math.IsInf(value, 0) {
			return dst, fmt.Errorf("%.40q is not a finite number", text)
		}
		dst = append(dst, float32(value))
	}
	return dst, nil
}

// locateDuplicate returns an error at the second record that has a key.
func (t *vectorTable) locateDuplicate(ctx context.Context, duplicate uint64) error {
	isSeen := false
	return t.each(ctx, nil, func(key uint64, fields []string) error {
		if key == duplicate && isSeen {
			return fmt.Errorf("the value %.60q has several different vectors; keep one record for each value", strings.Join(fields, ", "))
		}
		isSeen = isSeen || key == duplicate
		return nil
	})
}
