package dataloader

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/dataloader/internal/delta"
)

// DeltaFiles returns the data files of the latest version of a Delta Lake table, with their partition values. log has
// the paths of the files in _delta_log, by name. The returned paths are relative to the table's directory.
func DeltaFiles(ctx context.Context, open Opener, log map[string]string) ([]File, error) {
	snapshot, err := delta.Replay(deltaLog(func(name string) (Input, error) {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		return open(ctx, log[name])
	}), slices.Collect(maps.Keys(log)))
	if err != nil {
		return nil, err
	}
	schema := make([]Field, len(snapshot.Columns))
	for i, c := range snapshot.Columns {
		schema[i] = deltaField(c)
	}
	files := make([]File, len(snapshot.Files))
	for i, f := range snapshot.Files {
		files[i] = File{Path: f.Path, Options: &FileOptions{Format: formatParquet, Schema: schema}}
		for j, c := range snapshot.Columns {
			if c.Partition {
				files[i].Options.Constants = append(files[i].Options.Constants, Constant{schema[j], deltaValue(schema[j], f.Partition[c.Name])})
			}
		}
	}
	return files, nil
}

// deltaField returns the Field of a Parquet column with the same type as c.
func deltaField(c delta.Column) Field {
	f := Field{Name: c.Name, Storage: StoreText}
	switch c.Type {
	case "byte", "short", "integer", "long":
		f.Storage, f.Quantity = StoreInteger, true
	case "float":
		f.Storage, f.Quantity = StoreSingle, true
	case "double":
		f.Storage, f.Quantity = StoreNumber, true
	case "boolean":
		f.Storage = StoreBoolean
	case "date":
		f.Storage = StoreDate
	case "timestamp", "timestamp_ntz":
		f.Storage, f.Decimals, f.Instant = StoreTime, 6, c.Type == "timestamp"
	}
	var precision, scale int
	if _, err := fmt.Sscanf(strings.ReplaceAll(c.Type, " ", ""), "decimal(%d,%d)", &precision, &scale); err == nil {
		if f.Quantity = true; precision <= 18 && scale >= 0 {
			f.Storage, f.Decimals = StoreDecimal, scale
		}
	}
	return f
}

// deltaValue formats a partition value as the Parquet reader would. A timestamp without an offset is in UTC.
func deltaValue(f Field, value string) string {
	if f.Storage != StoreTime {
		return value
	}
	for _, layout := range []string{localTimeLayout, time.RFC3339Nano} {
		if t, err := time.Parse(layout, value); err == nil && f.Instant {
			return t.UTC().Format(time.RFC3339Nano)
		} else if err == nil {
			return t.Format(localTimeLayout)
		}
	}
	return value
}

// deltaLog implements delta.Log.
type deltaLog func(name string) (Input, error)

func (open deltaLog) Commit(name string) (io.ReadCloser, error) { return open(name) }

// maxCheckpointValues limits the values in one column of a Delta Lake checkpoint: files times partition columns.
const maxCheckpointValues = 4 << 20

func (open deltaLog) Checkpoint(name string, leaves []delta.Leaf) (columns [][][]string, err error) {
	defer recoverCorruption(&err)
	in, err := open(name)
	if err != nil {
		return nil, err
	}
	defer in.Close() // read only
	r, err := newParquetReader(name, in)
	if err != nil {
		return nil, err
	}
	columns = make([][][]string, len(leaves))
	for _, path := range r.file.Schema().Columns() {
		if i := slices.IndexFunc(leaves, func(l delta.Leaf) bool { return l.Matches(path) }); i >= 0 {
			leaf := r.file.Root()
			for _, name := range path {
				leaf = leaf.Column(name)
			}
			if columns[i], err = r.readLeaf(leaf); err != nil {
				return nil, fmt.Errorf("column %s: %w", strings.Join(path, "."), err)
			}
		}
	}
	return columns, nil
}

// readLeaf returns the values of a nested column for each row.
func (r *parquetReader) readLeaf(leaf *parquet.Column) (rows [][]string, err error) {
	c := &columnReader{width: 1}
	c.setLeaf(r, leaf)
	defer c.release()
	total, values := int64(0), make([]parquet.Value, blockRows)
	for group, description := range r.file.Metadata().RowGroups {
		if r.group, r.left = group, description.NumRows; r.left == 0 {
			continue
		}
		needed, err := c.load(r)
		if err = errors.Join(err, r.checkMemory(needed)); err != nil {
			return nil, err
		}
		if total += c.unread; total > maxCheckpointValues {
			return nil, fmt.Errorf("too many values in the Delta Lake checkpoint column: the limit is %d; compact the table with OPTIMIZE", maxCheckpointValues)
		}
		for c.unread > 0 {
			if err := c.nextPage(); err != nil {
				return nil, err
			}
			for page, end := c.page.Values(), error(nil); !errors.Is(end, io.EOF); {
				var n int
				if n, end = page.ReadValues(values); end != nil && !errors.Is(end, io.EOF) {
					return nil, end
				}
				for i := range values[:n] {
					if values[i].RepetitionLevel() == 0 {
						rows = append(rows, nil)
					}
					rows[len(rows)-1] = append(rows[len(rows)-1], c.exactText(&values[i]))
				}
			}
		}
	}
	return rows, nil
}
