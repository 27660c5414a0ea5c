package formula

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/expr-lang/expr/ast"

	"github.com/weir-ml/weir/internal/text/datetime"
)

// Time converts a string to a time in UTC, for Compare. An ambiguous date such as 01.03.2025 uses the date order of its
// column. The result is missing for a marker such as "?", and has an Err if the string is not a time.
func (v Value) Time() Value { return v.toTime(datetime.Plain) }

// ISOTime converts a string as Time does, and returns the time as an ISO 8601 string.
func (v Value) ISOTime() Value {
	at := v.Time()
	if !at.Is {
		return at
	}
	return isoTime(at.asTime())
}

func isoTime(at time.Time) Value {
	return Field(strings.TrimSuffix(at.Format("2006-01-02 15:04:05.999999999"), " 00:00:00"), timeCast)
}

// asTime converts a result of toTime to a time.Time.
func (v Value) asTime() time.Time { return time.Unix(int64(v.Number), int64(v.rest)).UTC() }

// toTime parses v as a time. The result has the Unix seconds in Number and the nanoseconds in rest.
func (v Value) toTime(order datetime.Order) Value {
	text := strings.TrimSpace(v.Text)
	t, err := datetime.Parse(text, order)
	if err != nil {
		var status Value
		if t, status = v.reparse(text, err); !status.Is {
			return status
		}
	}
	at := t.In(time.UTC)
	return Value{Number: float64(at.Unix()), rest: int32(at.Nanosecond() + nanoseconds(text)), Is: true}
}

// reparse handles the failure of the first attempt to parse a time, retrying with the column's date order. The second
// result is present on success.
func (v Value) reparse(text string, cause error) (datetime.Time, Value) {
	var orderErr *datetime.OrderError
	if !errors.As(cause, &orderErr) {
		if v.origin.isColumn() {
			if x, err := v.origin.Number(text); err == nil && !x.Is {
				return datetime.Time{}, Value{}
			}
		}
		if text == "" {
			return datetime.Time{}, Value{}
		}
		return datetime.Time{}, failure(v.origin, cause)
	}
	column, status := typeOf(v)
	if !status.Is {
		return datetime.Time{}, status
	}
	if len(column.Orders) != 1 {
		first := orderErr.Orders[0]
		last := orderErr.Orders[len(orderErr.Orders)-1]
		casts := fmt.Sprintf("time(column, %s)", first)
		if last != first {
			casts += fmt.Sprintf(" or time(column, %s)", last)
		}
		return datetime.Time{}, failure(v.origin, fmt.Errorf("%.40q: the order of day, month and year is ambiguous; "+
			"use %s, or text(column) if it is not a date", text, casts))
	}
	t, err := datetime.Parse(text, column.Orders[0])
	if err != nil {
		return t, failure(v.origin, fmt.Errorf("%.40q is not a date in the column's date order (%s); "+
			"correct the value", text, column.Orders[0]))
	}
	return t, v
}

// timeComparedWith converts one operand of a comparison to a time. A literal such as "01.03.2025" uses the date order
// of the other operand.
func (v Value) timeComparedWith(other Value) Value {
	if v.origin != otherLiteral {
		return v.Time()
	}
	_, err := datetime.Parse(v.Text, datetime.Plain)
	if err == nil {
		return v.Time()
	}
	if ambiguous, ok := errors.AsType[*datetime.OrderError](err); ok {
		column, status := typeOf(other)
		switch {
		case !status.Is:
			return status
		case len(ambiguous.Orders) == 1:
			return v.toTime(ambiguous.Orders[0])
		case len(column.Orders) == 1 && slices.Contains(ambiguous.Orders, column.Orders[0]):
			return v.toTime(column.Orders[0])
		}
	}
	return failure(other.origin, fmt.Errorf(`cannot compare a time with %.40q; write a date such as "2025-03-01", `+
		"or compare text(column)", v.Text))
}

// nanoseconds returns the fractional seconds of a time such as 15:04:05.25, which package datetime drops.
func nanoseconds(text string) int {
	const clockLen = len(":04:05")
	for i := clockLen; i < len(text); i++ {
		if (text[i] != '.' && text[i] != ',') || text[i-3] != ':' || text[i-clockLen] != ':' {
			continue
		}
		n := 0
		for unit := int(time.Second / 10); i+1 < len(text) && text[i+1] >= '0' && text[i+1] <= '9'; unit /= 10 {
			i++
			n += unit * int(text[i]-'0')
		}
		return n
	}
	return 0
}

// orderOf parses the second argument of a time function, as in month(date, DMY).
func orderOf(node ast.Node) (datetime.Order, error) {
	order := datetime.Order(strings.Trim(node.String(), `"`))
	if !slices.Contains(datetime.Orders, order) {
		return order, fmt.Errorf("invalid date order %s: expected DMY, MDY, YMD, YMDH or unix", node)
	}
	return order, nil
}

// buildTime builds a call of a time function.
func (c *compiler) buildTime(f function, arguments []ast.Node) (evaluator, error) {
	order := datetime.Plain
	if len(arguments) > 1 {
		order, _ = orderOf(arguments[1]) // Checked by kindOfCall.
	}
	f.apply = func(a []Value) Value {
		at := a[0].toTime(order)
		if !at.Is {
			return at
		}
		return f.evalTime(at.asTime())
	}
	return c.apply(f, arguments[:1])
}

// TimeKeys returns the ISO 8601 form of a field that contains a time. If its column does not determine the order of day
// and month, the first key is the day-first reading and the second the month-first one; otherwise they are equal. An
// all-digit field counts only as a date such as 20250301, because ids look like Unix timestamps.
func (v Value) TimeKeys() (keys [2]string, ok bool) {
	const minLen, compactLen = len("1.3.25"), len("20250301")
	text := strings.TrimSpace(v.Text)
	isNumber := isDigits(text)
	if v.origin == textCast || len(text) < minLen || (isNumber && len(text) != compactLen) || !mayBeTime(text) {
		return keys, false
	}
	if at := v.ISOTime(); at.Is || isNumber {
		return [2]string{at.Text, at.Text}, at.Is && (!isNumber || strings.ReplaceAll(at.Text, "-", "") == text)
	}
	for i, order := range [...]datetime.Order{"DMY", "MDY"} {
		keys[i] = text
		if at := v.toTime(order); at.Is {
			keys[i] = isoTime(at.asTime()).Text
		}
	}
	return keys, true
}
