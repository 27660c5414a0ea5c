package formula

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strings"

	"github.com/weir-ml/weir/internal/text/datetime"
)

// In a typed formula, a string records its origin. A field keeps its text from the file, so copying or
// matching it changes nothing. An operation that needs a number or a time converts it according to the type of its
// column.

// Type is the inferred content type of a column.
type Type struct {
	// Numbers and Times report that most values are numbers or times. At most one of them is set.
	Numbers, Times bool
	// Orders lists the date orders that fit the column's ambiguous dates. More than one means that the order is
	// unknown.
	Orders []datetime.Order
}

// Origin is the column, literal or cast that a string comes from.
type Origin struct {
	// Type returns the type of the column. It may read the whole table, so it is called only if a result depends on it.
	Type func() (Type, error)
	// Number parses a field of the column as a number. The value is missing if the field is a missing-value marker.
	Number func(text string) (Value, error)
}

// Origins of strings that are not fields.
var (
	textCast    = new(Origin) // the result of text()
	timeCast    = new(Origin) // the result of time()
	timeLiteral = new(Origin) // "2025-03-01"
	wordLiteral = new(Origin) // "Rome": no digits
	// "007", "2025-03" and "01.03.2025" are times only when compared with a time column.
	otherLiteral = new(Origin)
)

func (o *Origin) isColumn() bool { return o != nil && o.Type != nil }

func (o *Origin) isTime() bool { return o == timeCast || o == timeLiteral }

// IsText reports whether the strings were cast by text(), and so are never numbers or times.
func (o *Origin) IsText() bool { return o == textCast }

// Field returns a non-missing string value. origin may be nil.
func Field(text string, origin *Origin) Value { return Value{Text: text, Is: true, origin: origin} }

// Origin returns the column or cast that a string comes from, or nil.
func (v Value) Origin() *Origin {
	if v.origin.isColumn() || v.origin == textCast || v.origin == timeCast {
		return v.origin
	}
	return nil
}

func literal(text string) Value {
	if !hasDigit(text) {
		return Field(text, wordLiteral)
	}
	if _, err := datetime.Parse(text, datetime.Plain); err == nil && !isDigits(text) {
		return Field(text, timeLiteral)
	}
	return Field(text, otherLiteral)
}

func hasDigit(text string) bool { return strings.ContainsAny(text, "0123456789") }

// isDigits reports whether a string looks like a plain number rather than a date with separators.
func isDigits(text string) bool {
	text = strings.TrimPrefix(strings.TrimSpace(text), "-")
	return strings.Count(text, ".") < 2 && strings.Trim(text, "0123456789.") == ""
}

// Error reports a value that an operation cannot use.
type Error struct {
	// Origin is the origin of the value, or nil.
	Origin *Origin
	err    error
}

func (e *Error) Error() string { return e.err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.err }

// failure returns a value that propagates like a missing value, except that the functions missing and coalesce do not
// catch it.
func failure(origin *Origin, err error) Value { return Value{err: &Error{origin, err}} }

// Err returns the *Error that the value resulted from, or nil.
func (v Value) Err() error {
	if v.err == nil {
		return nil
	}
	return v.err
}

// typeOf returns the type of a string's column. The second result is a failure if the column cannot be read.
func typeOf(v Value) (Type, Value) {
	if !v.origin.isColumn() {
		return Type{}, v
	}
	t, err := v.origin.Type()
	if err != nil {
		return t, failure(v.origin, err)
	}
	return t, v
}

// toNumber parses a field as a number.
func (v Value) toNumber() Value {
	x, err := v.origin.Number(v.Text)
	if err != nil {
		return failure(v.origin, fmt.Errorf("%w, but the column is mostly numeric; correct the value, or compare text(column)", err))
	}
	return x
}

// compareIfNumbers compares two fields if both are numbers.
func compareIfNumbers(a, b Value) (order int, ok bool) {
	if !a.origin.isColumn() || !b.origin.isColumn() || !hasDigit(a.Text) || !hasDigit(b.Text) {
		return 0, false
	}
	x, err := a.origin.Number(a.Text)
	if err != nil || !x.Is {
		return 0, false
	}
	y, err := b.origin.Number(b.Text)
	if err != nil || !y.Is {
		return 0, false
	}
	if math.Abs(x.Number) >= maxInteger { // Longer ids may differ only in digits that a float64 drops.
		m, isInteger := parseInteger(a.Text)
		if n, isToo := parseInteger(b.Text); isInteger && isToo {
			return m.Cmp(n), true
		}
	}
	return Compare(x, y), true
}

// orderStrings returns -1, 0 or 1 for the operators <, <=, > and >=; or a missing value, or a failure.
func orderStrings(a, b Value) Value {
	if order, ok := compareIfNumbers(a, b); ok {
		return number(float64(order))
	}
	if a.origin.isColumn() && b.origin.isColumn() && isPlainTime(a.Text) && isPlainTime(b.Text) {
		return compareTimes(a, b) // Avoids scanning the table for column types.
	}
	return orderByType(a, b)
}

// orderByType compares two strings as their origins require.
func orderByType(a, b Value) Value {
	asText := number(float64(strings.Compare(a.Text, b.Text)))
	switch {
	case a.origin == textCast || b.origin == textCast:
		return asText
	case a.origin.isTime() || b.origin.isTime():
		return compareTimes(a, b)
	case a.origin == wordLiteral || b.origin == wordLiteral:
		return asText
	}
	left, status := typeOf(a)
	if !status.Is {
		return status
	}
	right, status := typeOf(b)
	switch {
	case !status.Is:
		return status
	case left.Times || right.Times:
		return compareTimes(a, b)
	case !left.Numbers || !right.Numbers:
		return asText
	}
	if order, ok := compareIfNumbers(a, b); ok {
		return number(float64(order))
	}
	return applyIfPresent(a.toNumber(), b.toNumber(), func(x, y Value) Value { return number(float64(Compare(x, y))) })
}

// applyIfPresent applies f if a and b are both present. Otherwise it propagates a failure or, if there is none, a
// missing value.
func applyIfPresent(a, b Value, f func(a, b Value) Value) Value {
	switch {
	case a.Is && b.Is:
		return f(a, b)
	case a.Is || (a.err == nil && b.err != nil):
		return b
	}
	return a
}

// isoPrefix matches literals such as "2025-03", which are compared with the ISO 8601 form of a time.
var isoPrefix = regexp.MustCompile(`^\d{4}(-\d\d){0,2}$`)

func compareTimes(a, b Value) Value {
	if b.origin == otherLiteral && isoPrefix.MatchString(b.Text) {
		return applyIfPresent(a.ISOTime(), b, func(x, y Value) Value { return number(float64(strings.Compare(x.Text, y.Text))) })
	}
	if a.origin == otherLiteral && isoPrefix.MatchString(a.Text) {
		return compareTimes(b, a).negated()
	}
	return applyIfPresent(a.timeComparedWith(b), b.timeComparedWith(a), func(x, y Value) Value { return number(float64(Compare(x, y))) })
}

// equalStrings reports whether two strings are equal or denote the same time. If isFree is set, meaning that the
// formula does not otherwise use them as strings, equal numbers match too. A value that does not fit its column is
// unequal rather than a failure, so that a formula can filter it out.
func equalStrings(a, b Value, isFree bool) Value {
	if a.Text == b.Text {
		return boolean(true)
	}
	for _, origin := range [...]*Origin{a.origin, b.origin} {
		if origin == textCast || origin == wordLiteral {
			return boolean(false)
		}
	}
	if isFree {
		if order, ok := compareIfNumbers(a, b); ok {
			return boolean(order == 0)
		}
	}
	if (isDigits(a.Text) && isDigits(b.Text)) || !mayBeTime(a.Text) || !mayBeTime(b.Text) {
		return boolean(false)
	}
	if !a.origin.isTime() && !b.origin.isTime() {
		left, leftStatus := typeOf(a)
		right, rightStatus := typeOf(b)
		status := applyIfPresent(leftStatus, rightStatus, func(_, _ Value) Value { return boolean(false) })
		if !left.Times && !right.Times {
			return status
		}
	}
	order := compareTimes(a, b)
	switch {
	case order.Is:
		return boolean(order.Number == 0)
	case needsOrder(a.Text) && needsOrder(b.Text):
		return boolean(false) // Different dates in the same format differ in any date order.
	}
	return order
}

func isPlainTime(text string) bool {
	_, err := datetime.Parse(strings.TrimSpace(text), datetime.Plain)
	return err == nil
}

func needsOrder(text string) bool {
	_, err := datetime.Parse(strings.TrimSpace(text), datetime.Plain)
	return errors.As(err, new(*datetime.OrderError))
}

func mayBeTime(text string) bool { return hasDigit(text) && (isPlainTime(text) || needsOrder(text)) }
