package dataloader

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/dataloader/internal/delta"
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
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
				files[i].Options.Constants = append(files[i].Options.Constants, Constant{Field: schema[j], Value: deltaValue(schema[j], f.Partition[c.Name])})
			}
		}
	}
	return files, nil
}

// hideOutsideSchema implements FileOptions.OnlySchema, and clears it. Spark stores internal columns in data files, such
// as _change_type for the change data feed. A name that differs only in case is left for addLaterColumns to report.
func (s *fileSample) hideOutsideSchema() {
	if !s.options.OnlySchema {
		return
	}
	s.options.OnlySchema = false
	inSchema := make(map[string]bool, len(s.options.Schema))
	for _, f := range s.options.Schema {
		inSchema[strings.ToLower(f.Name)] = true
	}
	for _, name := range s.header {
		if !inSchema[strings.ToLower(name)] {
			s.options.Hidden = append(s.options.Hidden, name)
		}
	}
	s.header = slices.DeleteFunc(s.header, func(name string) bool { return !inSchema[strings.ToLower(name)] })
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
		f.Quantity = true
		if precision <= 18 && scale >= 0 {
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
	for _, layout := range []string{tabular.LocalTimeLayout, time.RFC3339Nano} {
		if t, err := time.Parse(layout, value); err == nil && f.Instant {
			return t.UTC().Format(time.RFC3339Nano)
		} else if err == nil {
			return t.Format(tabular.LocalTimeLayout)
		}
	}
	return value
}

// deltaLog implements delta.Log.
type deltaLog func(name string) (Input, error)

func (open deltaLog) Commit(name string) (io.ReadCloser, error) { return open(name) }

func (open deltaLog) Checkpoint(name string, leaves []delta.Leaf) ([][][]string, error) {
	in, err := open(name)
	if err != nil {
		return nil, err
	}
	defer in.Close() // read only
	return parquet.ReadCheckpoint(name, in, leaves)
}
