package parquet

import (
	"errors"
	"fmt"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/arrowschema"
	"github.com/weir-ml/weir/dataloader/internal/datatype"
)

// Parquet stores each scalar inside a nested column as a leaf column. An entry of a leaf has two levels. The definition
// level counts the optional and repeated ancestors that are present, and the repetition level names the list that the
// entry continues, or is 0 for a new row. A null or an empty list takes one entry in every leaf below it. See Melnik et
// al. 2010 (Dremel), and the format's LogicalTypes.md for the schemas of lists and maps that writers use.

// shape is a type together with the levels and leaves that store its values.
type shape struct {
	*datatype.Type
	children []*shape
	// definition is the lowest definition level at which the value is not null. A list or map is empty at exactly this level.
	definition int
	// repetition is the repetition level of every element of a list or map except the first.
	repetition int
	// firstLeaf and endLeaf are the range of the file's leaves that belong to the value.
	firstLeaf, endLeaf int
}

// add appends a child to the shape and to its type.
func (s *shape) add(child *shape) {
	if len(s.children) == 0 {
		s.firstLeaf = child.firstLeaf
	}
	s.children = append(s.children, child)
	s.Children = append(s.Children, child.Type)
	s.endLeaf = child.endLeaf
}

// fileSchema has the shapes of a file's columns.
type fileSchema struct {
	columns  []*shape
	problems []error // why a column has no shape; it matters only if the column is read
	leaves   []*parquet.Column
	scales   []int // by leaf: the power of ten that converts a duration to the unit of its type
	elements map[*parquet.Column]*format.SchemaElement
}

// shapeOf returns the shape of a column that the file stores.
func (r *Reader) shapeOf(column int) (*shape, error) {
	if r.schema == nil {
		schema, err := newFileSchema(r.file, r.columns)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", r.Name, err)
		}
		for i, column := range schema.columns {
			if schema.problems[i] == nil {
				schema.convertDurations(column, r.DurationUnits[r.Header[i]])
			}
		}
		r.schema = schema
	}
	if err := r.schema.problems[column]; err != nil {
		return nil, fmt.Errorf("%s: column %s: %w; leave the column out", r.Name, r.Header[column], err)
	}
	return r.schema.columns[column], nil
}

// Type returns the type of a column's JSON form, or nil if the file does not store the column.
func (r *Reader) Type(column int) (*datatype.Type, error) {
	if column >= len(r.columns) {
		return nil, nil
	}
	s, err := r.shapeOf(column)
	if err != nil {
		return nil, err
	}
	t := *s.Type
	t.Required = false
	return &t, nil
}

// IsInt96 reports whether a column has the legacy timestamps of Spark, Hive and Impala. They have the precision of
// nanoseconds and the range of milliseconds, so no other type can hold all of them.
func (r *Reader) IsInt96(column int) bool {
	return column < len(r.columns) && hasInt96(r.columns[column])
}

func hasInt96(column *parquet.Column) bool {
	if column.Leaf() {
		return column.Type().Kind() == parquet.Int96
	}
	return slices.ContainsFunc(column.Columns(), hasInt96)
}

func newFileSchema(file *parquet.File, columns []*parquet.Column) (*fileSchema, error) {
	s := &fileSchema{elements: make(map[*parquet.Column]*format.SchemaElement)}
	s.index(file.Root(), file.Metadata().Schema)
	types := make(map[string]*datatype.Type)
	for _, column := range columns {
		shape, err := s.field(column)
		s.columns = append(s.columns, shape)
		s.problems = append(s.problems, err)
		if err == nil {
			types[column.Name()] = shape.Type
		}
	}
	if encoded, found := file.Lookup(arrowschema.Key); found {
		return s, arrowschema.Refine(types, encoded)
	}
	return s, nil
}

// convertDurations gives the durations in a value at least the given decimals.
func (s *fileSchema) convertDurations(v *shape, decimals int) {
	if v.Kind == datatype.Duration && v.Decimals < decimals {
		s.scales[v.firstLeaf] = decimals - v.Decimals
		v.Decimals = decimals
	}
	for _, child := range v.children {
		s.convertDurations(child, decimals)
	}
}

// index finds the leaves below a column, and the schema element of each node. The footer lists them depth first.
func (s *fileSchema) index(column *parquet.Column, elements []format.SchemaElement) {
	element := &elements[len(s.elements)]
	s.elements[column] = element
	if column.Leaf() {
		s.leaves, s.scales = append(s.leaves, column), append(s.scales, 0)
	}
	for _, child := range column.Columns() {
		s.index(child, elements)
	}
}

// field returns the shape of a node. A repeated node outside a list is a list itself, as in Protocol Buffers.
func (s *fileSchema) field(column *parquet.Column) (*shape, error) {
	value, err := s.value(column)
	if err != nil || !column.Repeated() {
		return value, err
	}
	list := &shape{
		Type:       &datatype.Type{Kind: datatype.List, Required: true},
		definition: column.MaxDefinitionLevel() - 1, repetition: column.MaxRepetitionLevel(),
	}
	list.add(value)
	return list, nil
}

// value returns the shape of one occurrence of a node.
func (s *fileSchema) value(column *parquet.Column) (v *shape, err error) {
	if column.Depth() > 2*datatype.MaxDepth {
		return nil, fmt.Errorf("more than %d levels of nesting", datatype.MaxDepth)
	}
	v = &shape{Type: &datatype.Type{Required: !column.Optional()}, definition: column.MaxDefinitionLevel()}
	element := s.elements[column]
	if column.Leaf() {
		v.firstLeaf, v.endLeaf = column.Index(), column.Index()+1
		return v, describeLeaf(v.Type, column, element)
	}
	_, isList := logicalTypeOf(column).(*format.ListType)
	_, isMap := logicalTypeOf(column).(*format.MapType)
	isMap = isMap || element.ConvertedType == thrift.New(deprecated.MapKeyValue)
	if isList || isMap {
		return v, s.addElements(v, column, isMap)
	}
	if len(column.Columns()) == 0 {
		return nil, errors.New("a struct has no fields")
	}
	v.Kind = datatype.Struct
	if err := s.addFields(v, column); err != nil {
		return nil, err
	}
	for i, field := range column.Columns() {
		v.Children[i].Name = field.Name()
	}
	v.Annotation, err = annotationOf(element)
	return v, err
}

func (s *fileSchema) addFields(v *shape, group *parquet.Column) error {
	for _, column := range group.Columns() {
		field, err := s.field(column)
		if err != nil {
			return err
		}
		v.add(field)
	}
	return nil
}

// addElements makes v the shape of a group that is annotated as a list or a map. A map without values is a list.
func (s *fileSchema) addElements(v *shape, group *parquet.Column, isMap bool) error {
	if len(group.Columns()) != 1 || !group.Columns()[0].Repeated() {
		return errors.New("a list or map has an unknown layout")
	}
	repeated := group.Columns()[0]
	v.Kind, v.repetition = datatype.List, repeated.MaxRepetitionLevel()
	if isMap && len(repeated.Columns()) == 2 {
		v.Kind = datatype.Map
		return s.addFields(v, repeated)
	}
	if wrapsElement(group, repeated) {
		return s.addFields(v, repeated)
	}
	element, err := s.value(repeated)
	if err != nil {
		return err
	}
	v.add(element)
	return nil
}

// wrapsElement reports whether the repeated node of a list has the element as its only field. In the legacy layout, the
// repeated node is itself the element. If that element is a struct with one field, writers mark it with one of the names
// checked here.
func wrapsElement(list, repeated *parquet.Column) bool {
	fields := repeated.Columns()
	return len(fields) == 1 && !fields[0].Repeated() && repeated.Name() != "array" && repeated.Name() != list.Name()+"_tuple"
}

// logicalTypeOf returns the logical type of a node, or nil.
func logicalTypeOf(column *parquet.Column) format.LogicalTypeValue {
	if logical := column.Type().LogicalType(); logical != nil {
		return logical.Value
	}
	return nil
}
