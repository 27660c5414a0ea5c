package parquet

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/jsonvalue"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model/sparse"
)

// maxValueBytes limits the JSON form of one value. A few bytes of a file can describe a list of billions of nulls.
const maxValueBytes = 128 << 20

var (
	errLevels     = errors.New("the file is damaged: the levels of the column do not match its rows")
	errLargeValue = fmt.Errorf("the value is larger than %d MiB; leave the column out", maxValueBytes>>20)
)

// assembler rebuilds the values of a column from its leaves, row by row, in their JSON form (see datatype.Kind).
type assembler struct {
	index  int // index in the header
	root   *shape
	leaves []*leafCursor // the leaves of root
	text   []byte
	// wideFloats writes every float with the digits of a float64, so that it keeps its value in a wider type.
	wideFloats bool
}

func (r *Reader) newAssembler(column int) (*assembler, error) {
	root, err := r.shapeOf(column)
	if err != nil {
		return nil, err
	}
	if !r.ToParquet && root.Contains((*datatype.Type).IsOpaque) {
		return nil, fmt.Errorf("%s: column %s: a type such as VARIANT, INTERVAL or GEOMETRY can only be copied to Parquet; "+
			"leave the column out, or convert it in a sql step", r.Name, r.Header[column])
	}
	a := &assembler{index: column, root: root, wideFloats: r.ToParquet}
	for _, leaf := range r.schema.leaves[root.firstLeaf:root.endLeaf] {
		cursor := &leafCursor{columnReader: columnReader{index: column}}
		cursor.setLeaf(r, leaf)
		a.leaves = append(a.leaves, cursor)
	}
	return a, nil
}

// next returns the value of the next row, or "" if it is null. endsGroup means that it is the last row of its row group.
func (a *assembler) next(endsGroup bool) (_ string, err error) {
	defer recoverCorruption(&err)
	a.text = a.text[:0]
	if err := a.appendValue(a.root, 0); err != nil {
		return "", err
	}
	for _, leaf := range a.leaves {
		if endsGroup && !leaf.isExhausted() {
			return "", errLevels
		}
	}
	if string(a.text) == "null" {
		return "", nil
	}
	return string(a.text), nil
}

func (a *assembler) leavesOf(s *shape) []*leafCursor {
	return a.leaves[s.firstLeaf-a.root.firstLeaf : s.endLeaf-a.root.firstLeaf]
}

// appendValue consumes one value, whose first entries must have the given repetition level.
func (a *assembler) appendValue(s *shape, repetition int) error {
	first := a.leavesOf(s)[0]
	entry, err := first.peek()
	switch {
	case err != nil:
		return err
	case len(a.text) > maxValueBytes:
		return errLargeValue
	case entry.DefinitionLevel() < s.definition, s.Kind == datatype.Null:
		a.text = append(a.text, "null"...)
	case len(s.children) == 0:
		a.appendScalar(s.Type, &first.columnReader, entry)
	case s.Kind == datatype.Struct:
		return a.appendStruct(s, repetition)
	case entry.DefinitionLevel() > s.definition:
		return a.appendElements(s, repetition)
	default:
		a.text = append(a.text, bracketsOf(s)...)
	}
	for _, leaf := range a.leavesOf(s) {
		if err := leaf.skip(repetition); err != nil {
			return err
		}
	}
	return nil
}

func bracketsOf(s *shape) string {
	if s.Kind == datatype.List {
		return "[]"
	}
	return "{}"
}

func (a *assembler) appendStruct(s *shape, repetition int) error {
	a.text = append(a.text, '{')
	for i, field := range s.children {
		if i > 0 {
			a.text = append(a.text, ',')
		}
		a.text = append(jsonvalue.AppendString(a.text, field.Name), ':')
		if err := a.appendValue(field, repetition); err != nil {
			return err
		}
	}
	a.text = append(a.text, '}')
	return nil
}

// appendElements consumes a list or map that is not empty.
func (a *assembler) appendElements(s *shape, repetition int) error {
	a.text = append(a.text, bracketsOf(s)[0])
	for {
		if s.Kind == datatype.Map {
			if err := a.appendKey(s.children[0], repetition); err != nil {
				return err
			}
		}
		if err := a.appendValue(s.children[len(s.children)-1], repetition); err != nil {
			return err
		}
		repetition = s.repetition
		if more, err := a.leavesOf(s)[0].continues(repetition); !more {
			a.text = append(a.text, bracketsOf(s)[1])
			return err
		}
		a.text = append(a.text, ',')
	}
}

func (a *assembler) appendKey(key *shape, repetition int) error {
	start := len(a.text)
	if err := a.appendValue(key, repetition); err != nil {
		return err
	}
	if string(a.text[start:]) == "null" {
		return errors.New("the file is damaged: a key of a map is null")
	}
	if !key.IsQuoted() {
		a.text = jsonvalue.AppendString(a.text[:start], string(a.text[start:]))
	}
	a.text = append(a.text, ':')
	return nil
}

func (a *assembler) appendScalar(t *datatype.Type, c *columnReader, v *parquet.Value) {
	switch t.Kind {
	case datatype.Float:
		bits := max(t.Bits, 32)
		if a.wideFloats {
			bits = 64
		}
		a.text = jsonvalue.AppendFloat(a.text, floatValue(v), bits)
	case datatype.String:
		a.text = jsonvalue.AppendString(a.text, v.ByteArray())
	case datatype.Bytes:
		a.text = append(a.text, '"')
		a.text = base64.StdEncoding.AppendEncode(a.text, v.ByteArray())
		a.text = append(a.text, '"')
	case datatype.UUID, datatype.Date, datatype.Time, datatype.Timestamp:
		a.text = append(a.text, '"')
		a.text = c.appendExactText(a.text, v)
		a.text = append(a.text, '"')
	default:
		a.text = c.appendText(a.text, v)
	}
}

func floatValue(v *parquet.Value) float64 {
	switch v.Kind() {
	case parquet.Float:
		return float64(v.Float())
	case parquet.Double:
		return v.Double()
	}
	return float16Value(v)
}

// leafCursor iterates over the entries of a leaf in the current row group.
type leafCursor struct {
	columnReader
	ahead []parquet.Value // decoded entries that have not been consumed
}

func (c *leafCursor) isExhausted() bool {
	return len(c.ahead) == 0 && c.pageRemaining == 0 && c.chunkRemaining <= 0
}

// peek returns the next entry. It is valid until the entry is skipped.
func (c *leafCursor) peek() (*parquet.Value, error) {
	if len(c.ahead) == 0 {
		if err := c.fill(); err != nil {
			return nil, err
		}
	}
	return &c.ahead[0], nil
}

// skip consumes the next entry, which must have the given repetition level.
func (c *leafCursor) skip(repetition int) error {
	entry, err := c.peek()
	if err != nil {
		return err
	}
	if entry.RepetitionLevel() != repetition {
		return errLevels
	}
	c.ahead = c.ahead[1:]
	return nil
}

// continues reports whether another entry follows in the list with the given repetition level.
func (c *leafCursor) continues(repetition int) (bool, error) {
	if c.isExhausted() {
		return false, nil
	}
	entry, err := c.peek()
	return err == nil && entry.RepetitionLevel() == repetition, err
}

// fill decodes at least one entry.
func (c *leafCursor) fill() error {
	for c.pageRemaining == 0 {
		if c.isExhausted() {
			return errLevels
		}
		if err := c.readPage(); err != nil {
			return err
		}
		c.valueReader = c.page.Values()
	}
	c.values = sparse.Resize(c.values, min(c.pageRemaining, tabular.BlockRows))
	n, err := c.valueReader.ReadValues(c.values)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("the file is damaged: %w", err)
	}
	if n == 0 {
		return errLevels
	}
	c.ahead = c.values[:n]
	c.pageRemaining -= n
	return nil
}
