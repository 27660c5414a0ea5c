package parquet

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// Writer writes a Parquet file in sections. It encodes each section as a complete Parquet file in memory, extracts its
// row groups, and shifts their offsets to their position in the output. End returns the combined footer.
type Writer struct {
	fields  []tabular.Field
	markers model.Markers
	schema  *parquet.Schema
	writer  *parquet.GenericWriter[any]
	content bytes.Buffer
	rows    []parquet.Row
	bytes   int

	footer  format.FileMetaData
	written int64 // total size of the sections so far
}

// NewWriter returns a writer for the given columns. In typed columns, values that match markers become null.
func NewWriter(fields []tabular.Field, markers model.Markers) *Writer {
	columns := make([]parquet.Field, len(fields))
	for i, f := range fields {
		columns[i] = namedField{parquet.Optional(nodeOf(&f)), f.Name}
	}
	w := &Writer{fields: fields, markers: markers, schema: parquet.NewSchema("table", orderedGroup{fields: columns})}
	w.startSection()
	return w
}

// startSection starts a new in-memory file.
func (w *Writer) startSection() {
	w.content.Reset()
	w.bytes = 0
	w.writer = parquet.NewGenericWriter[any](&w.content, w.schema, parquet.Compression(&parquet.Zstd), parquet.DataPageVersion(1))
}

// orderedGroup is a group that preserves the order of its columns. parquet.Group sorts them by name.
type orderedGroup struct {
	parquet.Group
	fields []parquet.Field
}

func (g orderedGroup) Fields() []parquet.Field { return g.fields }

func (g orderedGroup) GoType() reflect.Type { return reflect.TypeFor[map[string]any]() }

type namedField struct {
	parquet.Node
	name string
}

func (f namedField) Name() string { return f.name }

// Value implements parquet.Field. It is only needed to write Go structs, which Writer does not do.
func (f namedField) Value(reflect.Value) reflect.Value { return reflect.Value{} }

func nodeOf(f *tabular.Field) parquet.Node {
	switch f.Storage {
	case tabular.StoreInteger:
		return parquet.Int(64)
	case tabular.StoreNumber:
		return parquet.Leaf(parquet.DoubleType)
	case tabular.StoreSingle:
		return parquet.Leaf(parquet.FloatType)
	case tabular.StoreBoolean:
		return parquet.Leaf(parquet.BooleanType)
	case tabular.StoreDecimal:
		return parquet.Decimal(f.Decimals, 18, parquet.Int64Type)
	case tabular.StoreDate:
		return parquet.Date()
	case tabular.StoreTime:
		unit := map[int]parquet.TimeUnit{3: parquet.Millisecond, 6: parquet.Microsecond, 9: parquet.Nanosecond}[f.Decimals]
		return parquet.TimestampAdjusted(unit, f.Instant)
	}
	return parquet.Encoded(parquet.String(), &parquet.Plain) // Every reader supports plain encoding.
}

// parseValue parses text as the type of column f.
func parseValue(f *tabular.Field, text string, markers *model.Markers) (parquet.Value, error) {
	if text == "" || f.Storage != tabular.StoreText && markers.Missing(strings.TrimSpace(text), true) {
		return parquet.NullValue(), nil
	}
	switch f.Storage {
	case tabular.StoreInteger:
		x, err := strconv.ParseInt(text, 10, 64)
		return parquet.Int64Value(x), err
	case tabular.StoreNumber:
		x, err := strconv.ParseFloat(text, 64)
		return parquet.DoubleValue(x), err
	case tabular.StoreSingle:
		x, err := strconv.ParseFloat(text, 32)
		return parquet.FloatValue(float32(x)), err
	case tabular.StoreBoolean:
		x, err := strconv.ParseBool(text)
		return parquet.BooleanValue(x), err
	case tabular.StoreDecimal:
		return decimalValue(text, f.Decimals)
	case tabular.StoreDate:
		x, err := time.Parse(time.DateOnly, text)
		return parquet.Int32Value(int32(x.Unix() / (24 * 60 * 60))), err
	case tabular.StoreTime:
		layout := tabular.LocalTimeLayout
		if f.Instant {
			layout = time.RFC3339Nano
		}
		x, err := time.Parse(layout, text)
		if err != nil {
			return parquet.Value{}, err
		}
		units, fits := UnitsOf(x, f.Decimals)
		if !fits {
			return parquet.Value{}, strconv.ErrRange
		}
		return parquet.Int64Value(units), nil
	}
	return parquet.ByteArrayValue([]byte(text)), nil
}

// UnitsOf returns a time as a timestamp with 3, 6 or 9 decimals, and drops further digits. fits is false if it is out of range:
// with nanoseconds, that ends in the years 1677 and 2262.
func UnitsOf(x time.Time, decimals int) (units int64, fits bool) {
	switch decimals {
	case 3:
		return x.UnixMilli(), time.UnixMilli(x.UnixMilli()).Unix() == x.Unix()
	case 6:
		return x.UnixMicro(), time.UnixMicro(x.UnixMicro()).Unix() == x.Unix()
	}
	return x.UnixNano(), time.Unix(0, x.UnixNano()).Equal(x)
}

// decimalValue parses a number with at most the given number of decimal places.
func decimalValue(text string, decimals int) (parquet.Value, error) {
	intPart, fraction, _ := strings.Cut(text, ".")
	if len(fraction) > decimals {
		return parquet.Value{}, fmt.Errorf("%s has more than %d decimal places", tabular.Excerpt(text), decimals)
	}
	digits, ok := new(big.Int).SetString(intPart+fraction+strings.Repeat("0", decimals-len(fraction)), 10)
	if !ok || !digits.IsInt64() {
		return parquet.Value{}, fmt.Errorf("invalid decimal %s: expected a number with at most 18 digits", tabular.Excerpt(text))
	}
	return parquet.Int64Value(digits.Int64()), nil
}

// Add appends a record.
func (w *Writer) Add(record []string) error {
	row := make(parquet.Row, len(record))
	for i, text := range record {
		value, err := parseValue(&w.fields[i], text, &w.markers)
		if err != nil {
			return fmt.Errorf("column %s: %s cannot be stored as %s", w.fields[i].Name, tabular.Excerpt(text), w.fields[i].Storage)
		}
		level := 1
		if value.IsNull() {
			level = 0
		}
		row[i] = value.Level(0, level, i)
		w.bytes += len(text) + 1
	}
	if w.rows = append(w.rows, row); len(w.rows) < tabular.BlockRows {
		return nil
	}
	return w.flush()
}

func (w *Writer) flush() error {
	_, err := w.writer.WriteRows(w.rows)
	w.rows = w.rows[:0]
	return err
}

// Size returns the approximate number of bytes added since the last section.
func (w *Writer) Size() int { return w.bytes }

// Section returns the row groups of the records added since the last call.
func (w *Writer) Section() ([]byte, error) {
	if err := w.flush(); err != nil {
		return nil, err
	}
	if err := w.writer.Close(); err != nil {
		return nil, err
	}
	file := bytes.Clone(w.content.Bytes()) // The decoded metadata will refer to these bytes.
	footerOffset := len(file) - 8 - int(binary.LittleEndian.Uint32(file[len(file)-8:]))
	var part format.FileMetaData
	if _, err := decodeThrift(file[footerOffset:len(file)-8], &part); err != nil {
		return nil, err
	}
	content := file[len(Magic):footerOffset]
	if w.written == 0 {
		content = file[:footerOffset]
	}
	shift := w.written + int64(len(content)) - int64(footerOffset)
	for _, group := range part.RowGroups {
		if group.NumRows > 0 {
			w.footer.RowGroups = append(w.footer.RowGroups, shiftGroup(group, shift, len(w.footer.RowGroups)))
		}
	}
	groups, rows := w.footer.RowGroups, w.footer.NumRows+part.NumRows
	w.footer = part
	w.footer.RowGroups, w.footer.NumRows = groups, rows
	w.written += int64(len(content))
	w.startSection()
	return content, nil
}

// shiftGroup returns the metadata of a row group with its offsets increased by shift and the given ordinal.
func shiftGroup(group format.RowGroup, shift int64, ordinal int) format.RowGroup {
	move := func(offset *int64) {
		if *offset != 0 {
			*offset += shift
		}
	}
	move(&group.FileOffset)
	group.Ordinal = int16(min(ordinal, 1<<15-1))
	for i := range group.Columns {
		column := &group.Columns[i]
		for _, offset := range []*int64{
			&column.FileOffset, &column.OffsetIndexOffset, &column.ColumnIndexOffset, &column.MetaData.DataPageOffset,
			&column.MetaData.IndexPageOffset, &column.MetaData.DictionaryPageOffset, &column.MetaData.BloomFilterOffset,
		} {
			move(offset)
		}
	}
	return group
}

// End returns the footer, which follows the last section.
func (w *Writer) End() ([]byte, error) {
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), &w.footer)
	if err != nil {
		return nil, err
	}
	return append(binary.LittleEndian.AppendUint32(footer, uint32(len(footer))), Magic...), nil
}

// State returns the footer metadata and the size of the sections so far.
func (w *Writer) State() ([]byte, error) {
	state, err := thrift.Marshal(new(thrift.CompactProtocol), &w.footer)
	return binary.LittleEndian.AppendUint64(state, uint64(w.written)), err
}

// Restore continues from a result of State.
func (w *Writer) Restore(state []byte) error {
	if len(state) < 8 {
		return errThrift
	}
	w.written = int64(binary.LittleEndian.Uint64(state[len(state)-8:]))
	_, err := decodeThrift(state[:len(state)-8], &w.footer)
	return err
}
