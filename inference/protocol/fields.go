package protocol

import (
	"fmt"
	"strconv"
	"strings"
)

// This file reads typed protocol fields from JSON, with error messages that name the field.

// fields calls visit for each non-null member of an object. Names are lowercased, because Go clients may capitalize
// them.
func (r *reader) fields(subject string, visit func(field string) error) error {
	if r.peek() != '{' {
		return r.mustBe(subject, "an object")
	}
	return r.object(func(name []byte) error {
		if r.skipNull() {
			return nil
		}
		field, isKnown := fieldNames[string(name)]
		if !isKnown {
			field = strings.ToLower(string(name))
		}
		return visit(field)
	})
}

// fieldNames interns the protocol's field names to avoid allocations.
var fieldNames = func() map[string]string {
	names := make(map[string]string)
	for _, name := range []string{
		"id", "parameters", "inputs", "outputs", "name", "shape", "datatype", "data", "binary_data_size", "binary_data_output", "binary_data", "content_type",
	} {
		names[name] = name
	}
	return names
}()

// mustBe returns the error for a field of the wrong type, quoting the next value.
func (r *reader) mustBe(field, want string) error {
	r.peek()
	start := r.pos
	if err := r.skip(); err != nil {
		return err
	}
	value, ellipsis := r.text[start:r.pos], ""
	if len(value) > 60 {
		value, ellipsis = value[:60], "…"
	}
	return valueErrorf(fmt.Sprintf("%s must be %s, got %s%s", field, want, value, ellipsis), "invalid request")
}

// stringField reads a field that must be a string.
func (r *reader) stringField(field string) (string, error) {
	if r.peek() != '"' {
		return "", r.mustBe(field, "a string")
	}
	text, err := r.string()
	if known, isKnown := r.interned[string(text)]; isKnown {
		return known, err
	}
	return string(text), err
}

// boolField reads a field that must be true or false.
func (r *reader) boolField(field string) (bool, error) {
	switch word := r.constant(); word {
	case "true", "false":
		return word == "true", nil
	}
	return false, r.mustBe(field, "true or false")
}

// nonNegativeInt reads a non-negative integer, such as a dimension. It consumes nothing if it fails.
func (r *reader) nonNegativeInt() (int64, bool) {
	start := r.pos
	n, err := strconv.ParseInt(string(r.digits()), 10, 64)
	if err != nil || n < 0 {
		r.pos = start
		return 0, false
	}
	return n, true
}
