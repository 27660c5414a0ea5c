package jsonvalue

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// maxFields limits the different keys in the objects of a column. Each becomes a Parquet column with an entry for every
// record, so objects that are keyed by ids would take quadratic time.
const maxFields = 1024

// maxIntegerDigits is the precision of the decimal that holds integers beyond 64 bits.
const maxIntegerDigits = 38

// Inferrer finds the type that holds all values of a column. The zero Inferrer has seen no values.
type Inferrer struct {
	root      position
	numFields int
}

// position describes the values at one place inside a column's values, such as a field of the elements of a list.
type position struct {
	kind Kind

	hasFraction                 bool
	exceedsInt64, exceedsUint64 bool
	exceedsFloat                string // a number that a float64 would round

	element *position
	names   []string // the names of the fields, in order of appearance
	fields  map[string]*position
}

// Add adds a value. It fails if no type can hold both this value and the earlier ones.
func (inf *Inferrer) Add(v Value) error { return inf.add(&inf.root, v, 0) }

func (inf *Inferrer) add(p *position, v Value, depth int) error {
	switch {
	case v.Kind() == Null:
		return nil
	case depth >= datatype.MaxDepth:
		return fmt.Errorf("more than %d levels of nesting", datatype.MaxDepth)
	case p.kind != Null && p.kind != v.Kind():
		return fmt.Errorf("%s is %s, but an earlier value is %s", tabular.Excerpt(v.Text()), v.Kind(), p.kind)
	}
	p.kind = v.Kind()
	switch p.kind {
	case Number:
		return p.addNumber(v.JSON())
	case Array:
		if p.element == nil {
			p.element = new(position)
		}
		for element := range v.Elements() {
			if err := inf.add(p.element, element, depth+1); err != nil {
				return err
			}
		}
	case Object:
		for key, value := range v.Members() {
			field, err := inf.field(p, key.Text())
			if err != nil {
				return err
			}
			if err := inf.add(field, value, depth+1); err != nil {
				return fmt.Errorf("field %.40s: %w", key.Text(), err)
			}
		}
	}
	return nil
}

// field returns a field of the objects at p, and adds it if it is new.
func (inf *Inferrer) field(p *position, name string) (*position, error) {
	if field, found := p.fields[name]; found {
		return field, nil
	}
	if inf.numFields == maxFields {
		return nil, fmt.Errorf("the objects have more than %d different keys", maxFields)
	}
	inf.numFields++
	if p.fields == nil {
		p.fields = make(map[string]*position)
	}
	name = strings.Clone(name)
	p.names = append(p.names, name)
	p.fields[name] = new(position)
	return p.fields[name], nil
}

func (p *position) addNumber(number string) error {
	if !FitsFloat(number) {
		p.exceedsFloat = strings.Clone(number)
	}
	digits, isNegative := strings.CutPrefix(number, "-")
	if IsInteger(number) && len(digits) <= maxIntegerDigits {
		_, signedErr := strconv.ParseInt(number, 10, 64)
		_, unsignedErr := strconv.ParseUint(digits, 10, 64)
		p.exceedsInt64 = p.exceedsInt64 || signedErr != nil
		p.exceedsUint64 = p.exceedsUint64 || isNegative || unsignedErr != nil
	} else {
		p.hasFraction = true
	}
	if p.hasFraction && p.exceedsFloat != "" {
		return fmt.Errorf("the numbers need a float, which would round %.40s", p.exceedsFloat)
	}
	return nil
}

// Type returns the type of the values so far.
func (inf *Inferrer) Type() (*datatype.Type, error) {
	t := inf.root.datatype()
	if t.Contains(func(t *datatype.Type) bool { return t.Kind == datatype.Struct && len(t.Children) == 0 }) {
		return nil, errors.New("an object is empty in every record, but a Parquet struct needs a field")
	}
	return t, nil
}

func (p *position) datatype() *datatype.Type {
	switch p.kind {
	case Boolean:
		return &datatype.Type{Kind: datatype.Boolean}
	case Number:
		if p.hasFraction {
			return &datatype.Type{Kind: datatype.Float, Bits: 64}
		}
		if p.exceedsInt64 && p.exceedsUint64 {
			return &datatype.Type{Kind: datatype.Decimal, Precision: maxIntegerDigits}
		}
		return &datatype.Type{Kind: datatype.Integer, Bits: 64, Unsigned: p.exceedsInt64}
	case String:
		return &datatype.Type{Kind: datatype.String}
	case Array:
		return &datatype.Type{Kind: datatype.List, Children: []*datatype.Type{p.element.datatype()}}
	case Object:
		t := &datatype.Type{Kind: datatype.Struct}
		for _, name := range p.names {
			field := p.fields[name].datatype()
			field.Name = name
			t.Children = append(t.Children, field)
		}
		return t
	}
	return &datatype.Type{Kind: datatype.Null}
}
