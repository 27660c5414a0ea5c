package parquet

import (
	"reflect"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/arrowschema"
	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// recordType returns the struct whose fields are the given columns.
func recordType(fields []tabular.Field) *datatype.Type {
	record := &datatype.Type{Kind: datatype.Struct, Required: true}
	for _, f := range fields {
		t := typeOf(f)
		t.Name = f.Name
		record.Children = append(record.Children, &t)
	}
	return record
}

func typeOf(f tabular.Field) datatype.Type {
	if t := tabular.JSONType(f); t != nil {
		return *t
	}
	switch f.Storage {
	case tabular.StoreInteger:
		return datatype.Type{Kind: datatype.Integer, Bits: 64}
	case tabular.StoreNumber:
		return datatype.Type{Kind: datatype.Float, Bits: 64}
	case tabular.StoreSingle:
		return datatype.Type{Kind: datatype.Float, Bits: 32}
	case tabular.StoreBoolean:
		return datatype.Type{Kind: datatype.Boolean}
	case tabular.StoreDecimal:
		return datatype.Type{Kind: datatype.Decimal, Precision: maxInt64Digits, Decimals: f.Decimals}
	case tabular.StoreDate:
		return datatype.Type{Kind: datatype.Date}
	case tabular.StoreTime:
		return datatype.Type{Kind: datatype.Timestamp, Decimals: f.Decimals, Instant: f.Instant}
	}
	return datatype.Type{Kind: datatype.String}
}

// nodeOf returns the schema node for a type, with the standard layouts of lists and maps.
func nodeOf(t *datatype.Type) parquet.Node {
	var node parquet.Node
	switch t.Kind {
	case datatype.List:
		elements := groupOf(namedField{nodeOf(t.Children[0]), "element"})
		node = groupOf(namedField{parquet.Repeated(elements), "list"})
	case datatype.Map:
		entries := groupOf(namedField{nodeOf(t.Children[0]), "key"}, namedField{nodeOf(t.Children[1]), "value"})
		node = groupOf(namedField{parquet.Repeated(entries), "key_value"})
	case datatype.Struct:
		fields := make([]parquet.Field, len(t.Children))
		for i, child := range t.Children {
			fields[i] = namedField{nodeOf(child), child.Name}
		}
		node = groupOf(fields...)
	default:
		node = parquet.Encoded(leafNode(t), &parquet.Plain) // Every reader supports plain encoding.
	}
	if t.Required {
		return node
	}
	return parquet.Optional(node)
}

// completeSchema adds to a footer the details of a record's type that schema nodes cannot express.
func completeSchema(footer *format.FileMetaData, record *datatype.Type) error {
	if arrowschema.IsNeeded(record) {
		footer.KeyValueMetadata = []format.KeyValue{{Key: arrowschema.Key, Value: arrowschema.Encode(record)}}
	}
	_, err := annotateAll(footer.Schema, record)
	return err
}

// annotateAll annotates the elements of a type, which are at the start of elements, and returns the others.
func annotateAll(elements []format.SchemaElement, t *datatype.Type) (rest []format.SchemaElement, err error) {
	if err := annotate(&elements[0], t); err != nil {
		return nil, err
	}
	rest = elements[1:]
	if t.Kind == datatype.List || t.Kind == datatype.Map {
		rest = rest[1:] // the repeated group
	}
	for _, child := range t.Children {
		if rest, err = annotateAll(rest, child); err != nil {
			return nil, err
		}
	}
	return rest, nil
}

// orderedGroup is a group that preserves the order of its columns. parquet.Group sorts them by name.
type orderedGroup struct {
	parquet.Group
	fields []parquet.Field
}

func groupOf(fields ...parquet.Field) orderedGroup { return orderedGroup{fields: fields} }

func (g orderedGroup) Fields() []parquet.Field { return g.fields }

func (g orderedGroup) GoType() reflect.Type { return reflect.TypeFor[map[string]any]() }

type namedField struct {
	parquet.Node
	name string
}

func (f namedField) Name() string { return f.name }

// Value implements parquet.Field. It is only needed to write Go structs, which Writer does not do.
func (f namedField) Value(reflect.Value) reflect.Value { return reflect.Value{} }
