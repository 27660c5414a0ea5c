package parquet

import (
	"fmt"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/jsonvalue"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// shredder splits values in their JSON form into the entries of their leaves. It is the inverse of assembler.
type shredder struct {
	parser  jsonvalue.Parser
	leaves  []*datatype.Type
	entries [][]parquet.Value // the values of the current row, by leaf
	structs map[*shape]*structFields
}

// structFields sorts the members of an object by the fields of a struct.
type structFields struct {
	indexes map[string]int
	values  []jsonvalue.Value
}

// layOut adds the leaves of a type, and returns its shape. definition and repetition are the levels of the type's parent.
func (s *shredder) layOut(t *datatype.Type, definition, repetition int) *shape {
	if !t.Required {
		definition++
	}
	v := &shape{Type: t, definition: definition, firstLeaf: len(s.leaves)}
	switch t.Kind {
	case datatype.List, datatype.Map:
		definition++
		repetition++
		v.repetition = repetition
	case datatype.Struct:
		s.addStruct(v)
	default:
		s.leaves, s.entries = append(s.leaves, t), append(s.entries, nil)
	}
	for _, child := range t.Children {
		v.children = append(v.children, s.layOut(child, definition, repetition))
	}
	v.endLeaf = len(s.leaves)
	return v
}

func (s *shredder) addStruct(v *shape) {
	fields := &structFields{make(map[string]int), make([]jsonvalue.Value, len(v.Children))}
	for i, child := range v.Children {
		fields.indexes[child.Name] = i
	}
	if s.structs == nil {
		s.structs = make(map[*shape]*structFields)
	}
	s.structs[v] = fields
}

// appendColumn appends the entries of a column's value to a row.
func (s *shredder) appendColumn(row parquet.Row, column *shape, text string) (parquet.Row, error) {
	v, err := s.parser.Parse(text)
	if err == nil {
		err = s.shred(column, v, 0)
	}
	for leaf := column.firstLeaf; leaf < column.endLeaf; leaf++ {
		row = append(row, s.entries[leaf]...)
		s.entries[leaf] = s.entries[leaf][:0]
	}
	return row, err
}

// shred adds the entries of a value. The first entry in each leaf gets the given repetition level.
func (s *shredder) shred(target *shape, v jsonvalue.Value, repetition int) error {
	switch {
	case v.Kind() == jsonvalue.Null && !target.Required:
		s.addAbsent(target, repetition, target.definition-1)
	case v.Kind() != jsonKindOf(target.Type):
		return misfit(v, target.Type)
	case len(target.children) == 0:
		value, ok := parseScalar(target.Type, v.Text())
		if !ok {
			return misfit(v, target.Type)
		}
		leaf := target.firstLeaf
		s.entries[leaf] = append(s.entries[leaf], value.Level(repetition, target.definition, leaf))
	case target.Kind == datatype.Struct:
		return s.shredStruct(target, v, repetition)
	case v.IsEmpty():
		s.addAbsent(target, repetition, target.definition)
	case target.Kind == datatype.Map:
		return s.shredMap(target, v, repetition)
	default:
		return s.shredList(target, v, repetition)
	}
	return nil
}

func jsonKindOf(t *datatype.Type) jsonvalue.Kind {
	switch t.Kind {
	case datatype.Null:
		return jsonvalue.Null
	case datatype.Boolean:
		return jsonvalue.Boolean
	case datatype.Integer, datatype.Float, datatype.Decimal, datatype.Duration:
		return jsonvalue.Number
	case datatype.List:
		return jsonvalue.Array
	case datatype.Struct, datatype.Map:
		return jsonvalue.Object
	}
	return jsonvalue.String
}

func misfit(v jsonvalue.Value, t *datatype.Type) error {
	return fmt.Errorf("%s cannot be stored as %.200s", tabular.Excerpt(v.Text()), t)
}

// addAbsent adds the entries of a null, or of an empty list or map.
func (s *shredder) addAbsent(target *shape, repetition, definition int) {
	for leaf := target.firstLeaf; leaf < target.endLeaf; leaf++ {
		s.entries[leaf] = append(s.entries[leaf], parquet.NullValue().Level(repetition, definition, leaf))
	}
}

func (s *shredder) shredList(target *shape, v jsonvalue.Value, repetition int) error {
	for element := range v.Elements() {
		if err := s.shred(target.children[0], element, repetition); err != nil {
			return err
		}
		repetition = target.repetition
	}
	return nil
}

func (s *shredder) shredMap(target *shape, v jsonvalue.Value, repetition int) (err error) {
	var keyParser jsonvalue.Parser
	for key, value := range v.Members() {
		if !target.children[0].IsQuoted() {
			if key, err = keyParser.Parse(key.Text()); err != nil {
				return err
			}
		}
		if err := s.shred(target.children[0], key, repetition); err != nil {
			return err
		}
		if err := s.shred(target.children[1], value, repetition); err != nil {
			return err
		}
		repetition = target.repetition
	}
	return nil
}

// shredStruct stores the fields that an object omits as null.
func (s *shredder) shredStruct(target *shape, v jsonvalue.Value, repetition int) error {
	fields := s.structs[target]
	clear(fields.values)
	for key, value := range v.Members() {
		i, found := fields.indexes[key.Text()]
		if !found {
			return misfit(v, target.Type)
		}
		if fields.values[i] != nil {
			return fmt.Errorf("an object has the key %s twice", tabular.Excerpt(key.Text()))
		}
		fields.values[i] = value
	}
	for i, field := range target.children {
		if err := s.shred(field, fields.values[i], repetition); err != nil {
			return err
		}
	}
	return nil
}

// NewChecker returns a function that fails if a Writer cannot store a value, given in its JSON form, exactly as type t.
func NewChecker(t *datatype.Type) func(text string) error {
	var s shredder
	var row parquet.Row
	column := s.layOut(t, 0, 0)
	return func(text string) (err error) {
		row, err = s.appendColumn(row[:0], column, text)
		return err
	}
}
