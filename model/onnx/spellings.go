package onnx

import (
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/weir-ml/weir/internal/text/canonical"
	"github.com/weir-ml/weir/model"
)

// maxPaddedDecimals is the number of decimals up to which a number is listed with trailing zeros, as %f prints it.
const maxPaddedDecimals = 6

// spellings returns the strings that model.PlainValue equates with text, including text. ONNX can only look strings up in
// a finite list, so the result omits the unbounded variants: spellings with surrounding spaces, with more zeros, or with
// a mix of Unicode normalization forms.
func spellings(text string) []string {
	plain := model.PlainValue(text)
	all := []string{text, plain, canonical.Normalize(norm.NFD, plain), "true", "True", "TRUE", "false", "False", "FALSE"}
	integer, fraction, _ := strings.Cut(strings.TrimPrefix(plain, "-"), ".")
	if strings.Trim(integer+fraction, "0123456789") == "" {
		for _, prefix := range []string{integer, "-" + integer, "", "-"} {
			all = append(all, prefix, prefix+"."+fraction)
			for zeros := 1; len(fraction)+zeros <= maxPaddedDecimals; zeros++ {
				all = append(all, prefix+"."+fraction+strings.Repeat("0", zeros))
			}
		}
	}
	all = slices.DeleteFunc(all, func(s string) bool { return model.PlainValue(s) != plain })
	slices.Sort(all)
	return slices.Compact(all)
}

// lookupKeys returns the keys of a LabelEncoder, and the index in values that each stands for. The values come first.
// They are followed by their other spellings, each of which belongs to the first value that has it.
func lookupKeys(values []string, withSpellings bool) (keys [][]byte, indexes []int64) {
	listed := make(map[string]bool, len(values))
	add := func(key string, index int) {
		if !listed[key] {
			listed[key], keys, indexes = true, append(keys, []byte(key)), append(indexes, int64(index))
		}
	}
	for i, value := range values {
		add(value, i)
	}
	for i := 0; withSpellings && i < len(values); i++ {
		for _, spelling := range spellings(values[i]) {
			add(spelling, i)
		}
	}
	return keys, indexes
}
