package datatype

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// maxPrecision is the most digits of a decimal that Spark, DuckDB and Polars support.
const maxPrecision = 38

// Widen returns the common type of a and b, as a SQL union does. It modifies neither argument, but the result may share
// their children. Individual values may still not fit: a float rounds large integers, and a finer unit of time has a
// shorter range.
func Widen(a, b *Type) (*Type, error) {
	if reflect.DeepEqual(a, b) {
		return a, nil
	}
	var wide *Type
	switch {
	case a.Kind == Null:
		wide = new(*b)
	case b.Kind == Null:
		wide = new(*a)
	case !haveSameMeaning(a, b):
	case a.isNumber() && b.isNumber():
		wide = widenNumbers(a, b)
	case a.Kind == b.Kind && !a.IsScalar():
		children, err := widenChildren(a, b)
		if err != nil {
			return nil, err
		}
		wide = &Type{Kind: a.Kind, Size: ifEqual(a.Size, b.Size), Children: children}
	default:
		wide = widenScalars(a, b)
	}
	if wide == nil {
		return nil, fmt.Errorf("%.200s and %.200s have no common type", a, b)
	}
	wide.Name, wide.Required = a.Name, a.Required && b.Required
	return wide, nil
}

// haveSameMeaning reports whether the values of two different types can be mixed. An annotation can change what they mean,
// except for strings.
func haveSameMeaning(a, b *Type) bool {
	if a.Kind == String || a.Kind == UUID {
		return true
	}
	isAnnotatedGroup := a.Annotation != nil && !a.IsScalar()
	return !isAnnotatedGroup && bytes.Equal(a.Annotation, b.Annotation) && maps.Equal(a.Extension, b.Extension)
}

func ifEqual[T comparable](a, b T) (common T) {
	if a == b {
		return a
	}
	return common
}

func (t *Type) isNumber() bool { return t.Kind == Integer || t.Kind == Float || t.Kind == Decimal }

func widenNumbers(a, b *Type) *Type {
	areIntegers := a.Kind == Integer && b.Kind == Integer
	switch {
	case a.Kind == Float && b.Kind == Float:
		return &Type{Kind: Float, Bits: max(a.Bits, b.Bits)}
	case a.Kind == Float || b.Kind == Float:
		return &Type{Kind: Float, Bits: 64}
	case areIntegers && a.Unsigned == b.Unsigned:
		return &Type{Kind: Integer, Bits: max(a.Bits, b.Bits), Unsigned: a.Unsigned}
	case areIntegers && max(a.signedBits(), b.signedBits()) <= 64:
		return &Type{Kind: Integer, Bits: max(a.signedBits(), b.signedBits())}
	}
	decimals := max(a.Decimals, b.Decimals)
	precision := max(a.wholeDigits(), b.wholeDigits()) + decimals
	limit := max(maxPrecision, a.Precision, b.Precision)
	return &Type{Kind: Decimal, Precision: min(precision, limit), Decimals: decimals}
}

// signedBits returns the size of the smallest signed integer that holds an integer type.
func (t *Type) signedBits() int {
	if t.Unsigned {
		return 2 * t.Bits
	}
	return t.Bits
}

// wholeDigits returns the most digits that an integer or decimal has before the point.
func (t *Type) wholeDigits() int {
	if t.Kind == Decimal {
		return t.Precision - t.Decimals
	}
	return map[int]int{8: 3, 16: 5, 32: 10, 64: 20}[t.Bits]
}

// widenScalars returns the common type of two scalars that are not both numbers, or nil.
func widenScalars(a, b *Type) *Type {
	switch {
	case a.Instant != b.Instant: // A local time has no known offset.
		return nil
	case a.Kind == Date && b.Kind == Timestamp:
		return new(*b)
	case a.Kind == Timestamp && b.Kind == Date:
		return new(*a)
	case a.Kind != b.Kind, a.Kind == Duration && a.Decimals != b.Decimals:
		return nil
	}
	wide := &Type{Kind: a.Kind, Decimals: max(a.Decimals, b.Decimals), Instant: a.Instant, Zone: ifEqual(a.Zone, b.Zone), Size: ifEqual(a.Size, b.Size)}
	if bytes.Equal(a.Annotation, b.Annotation) {
		wide.Annotation = a.Annotation
	}
	return wide
}

// widenChildren matches the fields of structs by name, and other children by position.
func widenChildren(a, b *Type) (children []*Type, err error) {
	unmatched := slices.Clone(b.Children)
	for _, child := range a.Children {
		other := &Type{Kind: Null}
		if i := slices.IndexFunc(unmatched, func(t *Type) bool { return t.Name == child.Name }); i >= 0 {
			other = unmatched[i]
			unmatched = slices.Delete(unmatched, i, i+1)
		}
		wide, err := Widen(child, other)
		if err != nil {
			return nil, err
		}
		children = append(children, wide)
	}
	for _, child := range unmatched {
		optional := new(*child)
		optional.Required = false
		children = append(children, optional)
	}
	return children, nil
}

// InMicroseconds returns the type with each nanosecond timestamp changed to microseconds. Nanosecond timestamps cover
// only the years 1677 to 2262.
func (t *Type) InMicroseconds() *Type {
	coarse := new(*t)
	if t.Kind == Timestamp {
		coarse.Decimals = min(t.Decimals, 6)
	}
	coarse.Children = slices.Clone(t.Children)
	for i, child := range t.Children {
		coarse.Children[i] = child.InMicroseconds()
	}
	return coarse
}
