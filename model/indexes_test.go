package model

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

func TestWarmStartRejectsShiftedIndexes(t *testing.T) {
	schema := func(columns string) Schema {
		s := Schema{Edition: edition.Newest, Label: "label", Classes: []string{"0", "1"}}
		for name := range strings.FieldsSeq(columns) {
			s.Features = append(s.Features, Feature{Name: name, Scale: 1})
		}
		return s
	}
	for _, c := range []struct {
		earlier, now string
		isShifted    bool
	}{
		{"f1 f2 f3", "f0 f1 f2", true},
		{"f0 f1 f2", "f1 f2 f3", true},
		{"f1 f2", "f0 f1 f2", false},
		{"f1 f2 f3", "f1 f2", false},
	} {
		if _, _, err := schema(c.now).Continue(schema(c.earlier)); (err != nil) != c.isShifted {
			t.Errorf("%s after %s: got the error %v", c.now, c.earlier, err)
		}
	}
}
