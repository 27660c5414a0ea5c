package scoring

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

// ascending predicts one record whose value for each class is the index of that class.
type ascending []string

func (a ascending) Info() Info { return Info{Classes: a} }

func (a ascending) Predict(context.Context, Batch) (Predictions, error) {
	p := Predictions{Classes: []int32{int32(len(a) - 1)}}
	for i := range a {
		p.Values = append(p.Values, float64(i))
	}
	return p, nil
}

func TestClassesAreMatchedByValue(t *testing.T) {
	for _, c := range []struct{ name, own, label, want string }{
		{"another order", "b c a", "a b c", "[a b c] [2 0 1] [0]"},
		{"other spellings", "1 2", "2.0 1.0", "[2.0 1.0] [1 0] [0]"},
		{"booleans", "0 1", "False True", "[False True] [0 1] [1]"},
		{"an exact match comes first", "A a", "a A", "[a A] [1 0] [0]"},
		{"a class without records", "a b c", "c a", "[c a b] [2 0 1] [0]"},
		{"never by position", "0 1", "no yes", `the label has the value "no"`},
		{"an ambiguous case", "ab AB", "Ab", `the label has the value "Ab"`},
	} {
		m, err := WithClasses(ascending(strings.Fields(c.own)), strings.Fields(c.label))
		got := fmt.Sprint(err)
		if err == nil {
			p, _ := m.Predict(t.Context(), Batch{Rows: 1})
			got = fmt.Sprint(m.Info().Classes, p.Values, p.Classes)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
