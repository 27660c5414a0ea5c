// Package datatype describes the full type of a column, including its nested values, and finds the type that holds the
// values of several others. It is pure. Start with Type and Widen.
package datatype

import (
	"fmt"
	"slices"
	"strings"
)

// Kind is a family of types. Each comment gives the JSON form of its values, in which readers pass them to writers. That
// form does not depend on a type's width, so a value can be written as any wider type.
type Kind string

// The kinds of types.
const (
	Null      Kind = "null"      // null, the only value
	Boolean   Kind = "boolean"   // true
	Integer   Kind = "int"       // -7
	Float     Kind = "float"     // 7.0, NaN, Infinity
	Decimal   Kind = "decimal"   // 7.50
	Duration  Kind = "duration"  // 90000, in its unit
	String    Kind = "string"    // "text"
	Bytes     Kind = "bytes"     // "/9g=", in base64
	UUID      Kind = "uuid"      // "00112233-4455-6677-8899-aabbccddeeff"
	Date      Kind = "date"      // "2026-05-01"
	Time      Kind = "time"      // "12:00:00.5"
	Timestamp Kind = "timestamp" // "2026-05-01 12:00:00.5", or "2026-05-01T12:00:00.5Z" for an instant
	List      Kind = "list"      // [1, 2]
	Struct    Kind = "struct"    // {"a": 1}
	Map       Kind = "map"       // {"1": 2}; a key that is not a string is its JSON form in a string
)

// MaxDepth limits the nesting of a type. Parquet needs up to two definition levels for each level of nesting, and stores
// a definition level in a byte.
const MaxDepth = 50

// Type is the type of a column, or of a value inside it.
type Type struct {
	Kind Kind
	// Name is the name of a struct's field, and empty elsewhere.
	Name string
	// Required means that the value is never null. It is false for a column.
	Required bool

	Bits      int  // the width of an Integer or Float
	Unsigned  bool // for an Integer
	Precision int  // digits of a Decimal
	// Decimals is the number of decimal places of a Decimal, or of the seconds of a Time, Timestamp or Duration.
	Decimals int
	Instant  bool   // A Time or Timestamp is in UTC rather than local.
	Zone     string // the time zone in which other tools display an instant; empty for UTC
	Size     int    // the fixed length of Bytes, a UUID or a List, or 0
	// Categorical and Ordered describe a String as pandas and Polars do.
	Categorical, Ordered bool

	// Annotation is a logical type of Parquet, and Extension the metadata of an Arrow extension type. Both are only copied.
	Annotation []byte
	Extension  map[string]string

	// Children are the element of a List, the key and value of a Map, or the fields of a Struct.
	Children []*Type
}

// IsScalar reports whether the type has no values inside it.
func (t *Type) IsScalar() bool { return t.Kind != List && t.Kind != Struct && t.Kind != Map }

// IsQuoted reports whether the JSON form of a value is a string.
func (t *Type) IsQuoted() bool {
	return slices.Contains([]Kind{String, Bytes, UUID, Date, Time, Timestamp}, t.Kind)
}

// IsOpaque reports whether the JSON form shows the encoding of a value instead of its meaning, as for a VARIANT.
func (t *Type) IsOpaque() bool { return t.Annotation != nil && t.Kind != String }

// Contains reports whether the type, or one inside it, satisfies a predicate.
func (t *Type) Contains(match func(*Type) bool) bool {
	return match(t) || slices.ContainsFunc(t.Children, func(child *Type) bool { return child.Contains(match) })
}

// DurationUnits returns the Decimals of each Duration in the type.
func (t *Type) DurationUnits() (units []int) {
	if t.Kind == Duration {
		return []int{t.Decimals}
	}
	for _, child := range t.Children {
		units = append(units, child.DurationUnits()...)
	}
	return units
}

// Unit returns the symbol for a unit of time with 0, 3, 6 or 9 decimals.
func Unit(decimals int) string { return [...]string{"s", "ms", "us", "ns"}[decimals/3] }

func (t *Type) String() string {
	switch t.Kind {
	case Integer, Float:
		if t.Unsigned {
			return fmt.Sprintf("uint%d", t.Bits)
		}
		return fmt.Sprintf("%s%d", t.Kind, t.Bits)
	case Decimal:
		return fmt.Sprintf("decimal(%d, %d)", t.Precision, t.Decimals)
	case Duration, Time, Timestamp:
		if t.Instant {
			return fmt.Sprintf("%s[%s, UTC]", t.Kind, Unit(t.Decimals))
		}
		return fmt.Sprintf("%s[%s]", t.Kind, Unit(t.Decimals))
	case List, Struct, Map:
		children := make([]string, len(t.Children))
		for i, child := range t.Children {
			children[i] = child.String()
			if t.Kind == Struct {
				children[i] = child.Name + ": " + children[i]
			}
		}
		return fmt.Sprintf("%s<%s>", t.Kind, strings.Join(children, ", "))
	}
	return string(t.Kind)
}
