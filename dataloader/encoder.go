package dataloader

import (
	"bytes"
	"compress/gzip"
	stdcsv "encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/klauspost/compress/zstd"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/format/csv"
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// Encoder writes a table as a sequence of sections followed by a trailer. Each section holds whole records. A process
// that has the sections so far and the matching State can therefore resume where another one stopped, and produces the
// same bytes.
type Encoder struct {
	fields []Field
	writer formatWriter
	// Records is the number of records added.
	Records int
}

// formatWriter encodes the sections of one file format.
type formatWriter interface {
	// Add appends a record with one value per column.
	Add(record []string) error
	// Size returns the approximate number of bytes added since the last section.
	Size() int
	Section() ([]byte, error)
	End() ([]byte, error)
	// State returns everything that Restore needs to start the next section.
	State() ([]byte, error)
	Restore(state []byte) error
}

// writableFormats are the formats that an Encoder supports.
var writableFormats = []string{formatCSV, formatJSON, formatParquet}

// CheckWritable returns an error if name is not a valid name for an output table.
func CheckWritable(name string) error {
	if name == "" || strings.ContainsAny(name, "/\\\x00") || strings.HasPrefix(name, ".") || len(name) > 200 {
		return fmt.Errorf("%s is not a valid file name; use a name such as table.csv, without a directory", tabular.Excerpt(name))
	}
	format, err := FormatOf(name)
	if err != nil || !slices.Contains(writableFormats, format) || shardSuffix.MatchString(name) || hasExtension(name, fallbackExtensions...) {
		return fmt.Errorf("%s: unknown output format; use the extension .csv, .tsv or .jsonl (optionally followed by .gz or .zst), or .parquet",
			tabular.Excerpt(name))
	}
	return nil
}

// NeedsFields reports whether the file's format is typed, so that an Encoder needs the types of the columns as well as
// their names.
func NeedsFields(name string) bool {
	format, _ := FormatOf(name)
	return format != formatCSV
}

// NewEncoder returns an encoder for the format that the file name indicates.
func NewEncoder(name string, fields []Field, markers model.Markers) (*Encoder, error) {
	if err := CheckWritable(name); err != nil {
		return nil, err
	}
	if err := CheckFields(fields); err != nil {
		return nil, err
	}
	w := &Encoder{fields: fields}
	format, err := FormatOf(name)
	switch format {
	case formatParquet:
		w.writer = parquet.NewWriter(fields, markers)
	case formatJSON:
		w.writer = newJSONWriter(name, fields, markers)
	default:
		w.writer = newCSVWriter(name, fields)
	}
	return w, err
}

// Add appends a record. Its values are strings as a Source or a Copy returns them; numbers may be in any notation.
func (w *Encoder) Add(record []string) error {
	if len(record) != len(w.fields) {
		panic(fmt.Sprintf("dataloader: a record has %d fields, but there are %d columns", len(record), len(w.fields)))
	}
	w.Records++
	return w.writer.Add(record)
}

// sectionBytes is the minimum size of every section but the last. It is a reasonable size for a Parquet row group.
const sectionBytes = 16 << 20

// IsFull reports whether the caller should call Section.
func (w *Encoder) IsFull() bool { return w.writer.Size() >= sectionBytes }

// Section returns the encoding of the records added since the last call. It is valid until the next call.
func (w *Encoder) Section() ([]byte, error) { return w.writer.Section() }

// End returns the bytes that follow the last section.
func (w *Encoder) End() ([]byte, error) { return w.writer.End() }

// encoderState is the serialized form of State.
type encoderState struct {
	Records int    `json:"records"`
	Body    []byte `json:"body,omitempty"`
}

// State returns the encoder's state after a section, to be restored in an encoder with the same name and fields.
func (w *Encoder) State() ([]byte, error) {
	body, err := w.writer.State()
	if err != nil {
		return nil, err
	}
	return json.Marshal(encoderState{w.Records, body})
}

// Restore makes a new encoder continue from the State of another.
func (w *Encoder) Restore(state []byte) error {
	var s encoderState
	if err := json.Unmarshal(state, &s); err != nil {
		return err
	}
	w.Records = s.Records
	return w.writer.Restore(s.Body)
}

// ListField returns a column of lists, nested depth times, whose elements are booleans, integers, floats or strings, as the
// storage of element specifies. An Encoder receives its values as JSON. With a depth of 0, ListField returns element.
func ListField(element Field, depth int) Field {
	if depth == 0 {
		return element
	}
	t := &datatype.Type{Kind: datatype.String}
	switch element.Storage {
	case StoreBoolean:
		t = &datatype.Type{Kind: datatype.Boolean}
	case StoreInteger:
		t = &datatype.Type{Kind: datatype.Integer, Bits: 64}
	case StoreNumber:
		t = &datatype.Type{Kind: datatype.Float, Bits: 64}
	case StoreSingle:
		t = &datatype.Type{Kind: datatype.Float, Bits: 32}
	}
	for range depth {
		t = &datatype.Type{Kind: datatype.List, Children: []*datatype.Type{t}}
	}
	return tabular.JSONField(element.Name, t)
}

// textWriter implements the parts of formatWriter that the text formats share.
type textWriter struct {
	name string
	text bytes.Buffer
}

func (w *textWriter) Size() int { return w.text.Len() }

// Section compresses each section separately. Concatenated gzip or zstd streams decompress to the concatenation of
// their contents.
func (w *textWriter) Section() ([]byte, error) {
	var section bytes.Buffer
	compressor, err := Compressed(w.name, &section)
	if err != nil {
		return nil, err
	}
	if _, err = compressor.Write(w.text.Bytes()); err != nil {
		return nil, err
	}
	w.text.Reset()
	err = compressor.Close()
	return section.Bytes(), err
}

func (w *textWriter) End() ([]byte, error) { return nil, nil }

func (w *textWriter) State() ([]byte, error) { return []byte{1}, nil }

func (w *textWriter) Restore([]byte) error {
	w.text.Reset()
	return nil
}

// csvWriter writes a header line, followed by one line per record.
type csvWriter struct {
	textWriter
	lines *stdcsv.Writer
}

func newCSVWriter(name string, fields []Field) *csvWriter {
	w := &csvWriter{textWriter: textWriter{name: name}}
	w.lines = stdcsv.NewWriter(&w.text)
	if csv.IsTSV(name) {
		w.lines.Comma = '\t'
	}
	header := make([]string, len(fields))
	for i, f := range fields {
		header[i] = f.Name
	}
	_ = w.Add(header) // Writing to memory cannot fail.
	return w
}

func (w *csvWriter) Add(record []string) error {
	if len(record) == 1 && record[0] == "" { // Readers skip empty lines.
		w.lines.Flush()
		w.text.WriteString("\"\"\n")
		return nil
	}
	return w.lines.Write(record)
}

func (w *csvWriter) Section() ([]byte, error) {
	w.lines.Flush()
	return w.textWriter.Section()
}

func (w *csvWriter) Restore(state []byte) error {
	w.lines.Flush() // Discard the header, which the previous encoder wrote.
	return w.textWriter.Restore(state)
}

// jsonWriter writes one object per line. Missing values are null.
type jsonWriter struct {
	textWriter
	names    [][]byte // quoted keys, with the punctuation before and after them
	unquoted []bool   // columns whose values are written without quotes
	isJSON   []bool   // columns whose values are JSON already
	markers  model.Markers
}

func newJSONWriter(name string, fields []Field, markers model.Markers) *jsonWriter {
	w := &jsonWriter{textWriter: textWriter{name: name}, markers: markers}
	for i, f := range fields {
		delimiter := byte(',')
		if i == 0 {
			delimiter = '{'
		}
		w.names = append(w.names, append(appendJSON([]byte{delimiter}, f.Name), ':'))
		w.isJSON = append(w.isJSON, tabular.JSONType(f) != nil)
		w.unquoted = append(w.unquoted, f.Quantity || f.Storage == StoreBoolean)
	}
	return w
}

func (w *jsonWriter) Add(record []string) error {
	line := w.text.AvailableBuffer()
	for i, text := range record {
		line = append(line, w.names[i]...)
		switch {
		case text == "", w.unquoted[i] && w.markers.Missing(strings.TrimSpace(text), true):
			line = append(line, "null"...)
		case w.isJSON[i], w.unquoted[i] && (tabular.IsJSONNumber(text) || text == "true" || text == "false"):
			line = append(line, text...)
		default:
			line = appendJSON(line, text)
		}
	}
	w.text.Write(append(line, "}\n"...))
	return nil
}

// appendJSON appends text as a JSON string.
func appendJSON(b []byte, text string) []byte {
	isPlain := utf8.ValidString(text)
	for i := 0; isPlain && i < len(text); i++ {
		isPlain = text[i] >= ' ' && text[i] != '"' && text[i] != '\\'
	}
	if isPlain {
		return append(append(append(b, '"'), text...), '"')
	}
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(text) // Encoding a string cannot fail.
	return append(b, bytes.TrimSuffix(encoded.Bytes(), []byte("\n"))...)
}

// Compressed returns a writer that compresses as the extension of name indicates. Closing it flushes the compressor,
// but does not close w.
func Compressed(name string, w io.Writer) (io.WriteCloser, error) {
	switch _, compression := tabular.CutCompression(name); compression {
	case ".gz":
		return gzip.NewWriter(w), nil
	case ".zst":
		return zstd.NewWriter(w)
	}
	return plainWriter{w}, nil
}

type plainWriter struct{ io.Writer }

func (plainWriter) Close() error { return nil }
