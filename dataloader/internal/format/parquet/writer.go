package parquet

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// Writer writes a Parquet file in sections. It encodes each section as a complete Parquet file in memory, extracts its
// row groups, and shifts their offsets to their position in the output. End returns the combined footer.
type Writer struct {
	fields     []tabular.Field
	markers    model.Markers
	record     *shape
	shredder   shredder
	schema     *parquet.Schema
	writer     *parquet.GenericWriter[any]
	content    bytes.Buffer
	rows       []parquet.Row
	numEntries int // in rows
	bytes      int

	footer  format.FileMetaData
	written int64 // total size of the sections so far
}

// NewWriter returns a writer for the given columns. In typed columns, values that match markers become null.
func NewWriter(fields []tabular.Field, markers model.Markers) *Writer {
	record := recordType(fields)
	w := &Writer{fields: fields, markers: markers, schema: parquet.NewSchema("table", nodeOf(record))}
	w.record = w.shredder.layOut(record, 0, 0)
	w.startSection()
	return w
}

// startSection starts a new in-memory file.
func (w *Writer) startSection() {
	w.content.Reset()
	w.bytes = 0
	w.writer = parquet.NewGenericWriter[any](&w.content, w.schema, parquet.Compression(&parquet.Zstd), parquet.DataPageVersion(1),
		parquet.DataPageStatistics(false))
}

// Add appends a record.
func (w *Writer) Add(record []string) (err error) {
	row := make(parquet.Row, 0, len(record))
	for i, text := range record {
		if tabular.JSONType(w.fields[i]) != nil {
			row, err = w.shredder.appendColumn(row, w.record.children[i], text)
		} else {
			row, err = w.appendText(row, i, text)
		}
		if err != nil {
			return fmt.Errorf("column %s: %w", w.fields[i].Name, err)
		}
		w.bytes += len(text) + 1
	}
	w.rows = append(w.rows, row)
	w.numEntries += len(row)
	if len(w.rows) < tabular.BlockRows && w.numEntries < maxBufferedEntries {
		return nil
	}
	return w.flush()
}

// maxBufferedEntries limits the memory for rows with long lists.
const maxBufferedEntries = 1 << 18

// appendText appends the value of a column that is given as a plain string. Floats and times are rounded to its type.
func (w *Writer) appendText(row parquet.Row, column int, text string) (parquet.Row, error) {
	target := w.record.children[column]
	if text == "" || (target.Kind != datatype.String && w.markers.Missing(strings.TrimSpace(text), true)) {
		return append(row, parquet.NullValue().Level(0, 0, target.firstLeaf)), nil
	}
	var value parquet.Value
	var ok bool
	switch target.Kind {
	case datatype.Float:
		value, ok = parseFloat(text, target.Bits)
	case datatype.Timestamp:
		x, isTime := parseTimestamp(text)
		units, fits := UnitsOf(x, target.Decimals)
		value, ok = parquet.Int64Value(units), isTime && fits
	default:
		value, ok = parseScalar(target.Type, text)
	}
	if !ok {
		return row, fmt.Errorf("%s cannot be stored as %s", tabular.Excerpt(text), w.fields[column].Storage)
	}
	return append(row, value.Level(0, 1, target.firstLeaf)), nil
}

func (w *Writer) flush() error {
	_, err := w.writer.WriteRows(w.rows)
	clear(w.rows)
	w.rows, w.numEntries = w.rows[:0], 0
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
	if err := completeSchema(&part, w.record.Type); err != nil {
		return nil, err
	}
	content := file[len(Magic):footerOffset]
	if w.written == 0 {
		content = file[:footerOffset]
	}
	shift := w.written + int64(len(content)) - int64(footerOffset)
	for _, group := range part.RowGroups {
		if group.NumRows > 0 {
			w.dropBoundsOfBytes(&group)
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

// dropBoundsOfBytes removes the minimum and maximum of binary columns. These values can be whole images, and an annotated
// type does not sort in the order of its bytes.
func (w *Writer) dropBoundsOfBytes(group *format.RowGroup) {
	for i, leaf := range w.shredder.leaves {
		if leaf.Kind == datatype.Bytes || isFloat16(leaf) {
			statistics := &group.Columns[i].MetaData.Statistics
			*statistics = format.Statistics{NullCount: statistics.NullCount}
		}
	}
}

// shiftGroup returns the metadata of a row group with its offsets increased by shift and the given ordinal. It drops the
// optional page index, which has its own offsets.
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
		column.OffsetIndexOffset = 0
		column.OffsetIndexLength = 0
		column.ColumnIndexOffset = 0
		column.ColumnIndexLength = 0
		for _, offset := range []*int64{
			&column.FileOffset, &column.MetaData.DataPageOffset,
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
