package xgboost

import (
	"fmt"
	"math"
	"strconv"
)

// object reads the fields of an object in a document. All objects of a document share the first error, and a getter that
// fails returns an empty value.
type object struct {
	fields map[string]any
	err    *error
}

func (o object) fail(format string, args ...any) {
	if *o.err == nil {
		*o.err = fmt.Errorf(format, args...)
	}
}

func (o object) has(key string) bool { return o.fields[key] != nil }

func as[T any](o object, key string, value any) T {
	typed, ok := value.(T)
	if !ok {
		o.fail("%s is missing or has the wrong type", key)
	}
	return typed
}

func (o object) object(key string) object {
	return object{as[map[string]any](o, key, o.fields[key]), o.err}
}

func (o object) string(key string) string { return as[string](o, key, o.fields[key]) }

func (o object) numbers(key string) []float64 { return as[[]float64](o, key, o.fields[key]) }

// list returns a list whose elements are not numbers. It may be absent.
func (o object) list(key string) []any {
	if numbers, ok := o.fields[key].([]float64); (ok && len(numbers) == 0) || !o.has(key) {
		return nil
	}
	return as[[]any](o, key, o.fields[key])
}

func (o object) objects(key string) (objects []object) {
	for _, value := range o.list(key) {
		objects = append(objects, object{as[map[string]any](o, key, value), o.err})
	}
	return objects
}

func (o object) strings(key string) (strings []string) {
	for _, value := range o.list(key) {
		strings = append(strings, as[string](o, key, value))
	}
	return strings
}

// floats returns a list that must have count numbers.
func (o object) floats(key string, count int) []float64 {
	numbers := o.numbers(key)
	if len(numbers) != count {
		o.fail("%s has %d values instead of %d", key, len(numbers), count)
		return nil
	}
	return numbers
}

// ints returns a list that must have count integers.
func (o object) ints(key string, count int) (ints []int32) {
	for _, x := range o.floats(key, count) {
		if x != math.Trunc(x) || math.Abs(x) > math.MaxInt32 {
			o.fail("%s has the invalid value %v", key, x)
			return nil
		}
		ints = append(ints, int32(x))
	}
	return ints
}

// parameter returns an integer between 0 and limit that is stored as a string. It is 0 if absent.
func (o object) parameter(key string, limit int) int {
	if !o.has(key) {
		return 0
	}
	n, err := strconv.Atoi(o.string(key))
	if err != nil || n < 0 || n > limit {
		o.fail("%s must be between 0 and %d, got %.20q", key, limit, o.string(key))
		return 0
	}
	return n
}
