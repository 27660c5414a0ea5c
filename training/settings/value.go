package settings

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// value is the value of a setting, which may not be known yet.
type value struct {
	// json is nil if the setting is not set.
	json any
	// isHidden is set if the section that contains the setting is unknown, so that the setting may not even exist.
	isHidden bool
}

func (job Job) setting(path string) value {
	return value{job.Settings, job.Settings == nil}.field(path)
}

func (job Job) splitSetting(path string) value {
	return value{job.Split, job.Split == nil}.field(path)
}

// field returns the value at a path such as "schedule.name".
func (v value) field(path string) value {
	for name := range strings.SplitSeq(path, ".") {
		section, _ := v.json.(map[string]any)
		v = value{section[name], v.isUnknown()}
	}
	return v
}

// text returns the value if it is a string, and otherwise "".
func (v value) text() string {
	text, _ := v.json.(string)
	return text
}

// isUnknown reports whether the value is hidden, or refers to another step.
func (v value) isUnknown() bool { return v.isHidden || strings.Contains(v.text(), "${") }

// ifKnown returns the result of a test of the value, or Unknown if it could not be tested yet.
func (v value) ifKnown(result bool) Presence {
	if v.isUnknown() {
		return Unknown
	}
	return presentIf(result)
}

// anyItem tests the items of a list.
func (v value) anyItem(test func(value) Presence) Presence {
	result := v.ifKnown(false)
	items, _ := v.json.([]any)
	for _, item := range items {
		result = anyOf(result, test(value{json: item}))
	}
	return result
}

// anyKey tests the keys of a mapping.
func (v value) anyKey(test func(value) Presence) Presence {
	result := v.ifKnown(false)
	mapping, _ := v.json.(map[string]any)
	for key := range mapping {
		result = anyOf(result, test(value{json: key}))
	}
	return result
}

// equals tests whether two values are the same string.
func (v value) equals(other value) Presence {
	if other.isUnknown() {
		return Unknown
	}
	return v.ifKnown(v.text() != "" && v.text() == other.text())
}

// isSet tests whether a setting has a value, even one that is not known yet.
func isSet(v value) Presence {
	if v.isHidden {
		return Unknown
	}
	return presentIf(v.json != nil && v.json != "")
}

// hasText is isSet for a setting that another step can turn off with an empty string.
func hasText(v value) Presence { return v.ifKnown(v.text() != "") }

// is returns a test of whether a value equals one of the scalar choices. A nil choice matches a setting that is not set.
func is(choices ...any) func(value) Presence {
	return func(v value) Presence { return v.ifKnown(slices.Contains(choices, v.json)) }
}

func exceeds(limit float64) func(value) Presence {
	return func(v value) Presence {
		number, err := strconv.ParseFloat(fmt.Sprint(v.json), 64) // Decoders differ in their types of numbers.
		return v.ifKnown(err == nil && number > limit)
	}
}

// hasMoreItemsThan returns a test of the length of a list or mapping.
func hasMoreItemsThan(limit int) func(value) Presence {
	return func(v value) Presence {
		list, _ := v.json.([]any)
		mapping, _ := v.json.(map[string]any)
		return v.ifKnown(len(list) > limit || len(mapping) > limit)
	}
}

func presentIf(isPresent bool) Presence {
	if isPresent {
		return Present
	}
	return Absent
}

// not, anyOf and allOf are the operators of three-valued logic: a result is Unknown if an Unknown operand could change it.
func not(p Presence) Presence {
	if p == Unknown {
		return Unknown
	}
	return presentIf(p == Absent)
}

func anyOf(operands ...Presence) Presence {
	switch {
	case slices.Contains(operands, Present):
		return Present
	case slices.Contains(operands, Unknown):
		return Unknown
	}
	return Absent
}

func allOf(operands ...Presence) Presence {
	switch {
	case slices.Contains(operands, Absent):
		return Absent
	case slices.Contains(operands, Unknown):
		return Unknown
	}
	return Present
}
