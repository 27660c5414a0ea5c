package sweep

import (
	"slices"
	"strconv"
	"testing"

	"github.com/weir-ml/weir/workflow/internal/syntax"
)

func TestSearchDrawsFromListsAndIntervals(t *testing.T) {
	values := func(text string) any {
		value, err := syntax.DecodeJSON(text)
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
	numbers := func(each string, count int) (drawn []float64) {
		t.Helper()
		found, err := sample(values(each), count, 1, "trial")
		if err != nil || len(found) != count {
			t.Fatalf("%s: %d values, %v", each, len(found), err)
		}
		for _, value := range found {
			x, err := strconv.ParseFloat(syntax.EncodeJSON(value), 64)
			if err != nil {
				t.Fatal(err)
			}
			drawn = append(drawn, x)
		}
		slices.Sort(drawn)
		return drawn
	}
	// The median of many samples is close to the middle of the interval, or of its logarithms.
	for _, test := range []struct {
		each              string
		low, median, high float64
	}{
		{`"0.001..0.3"`, 0.001, 0.15, 0.3},
		{`"log(0.001..0.3)"`, 0.001, 0.0173, 0.3},
		{`"log(1..1000)"`, 1, 31, 1000},
		{`"-5000..5000"`, -5000, 0, 5000},
	} {
		drawn := numbers(test.each, 1000)
		median := drawn[500]
		if drawn[0] < test.low || drawn[999] > test.high || median < test.median-(test.high-test.low)/10 || median > test.median+(test.high-test.low)/10 {
			t.Errorf("%s: minimum %v, median %v, maximum %v", test.each, drawn[0], median, drawn[999])
		}
	}
	// A small grid is sampled without replacement, and deterministically.
	each := values(`{"names": [{"name": "a", "values": [1, 2, 3]}, {"name": "b", "values": "1..4"}]}`)
	first, err := sample(each, 40, 1, "trial")
	if err != nil || len(first) != 12 {
		t.Fatalf("%d of 12 combinations, %v", len(first), err)
	}
	few, _ := sample(each, 5, 1, "trial")
	if syntax.EncodeJSON(few) != syntax.EncodeJSON(first[:5]) {
		t.Errorf("a smaller sample is not a prefix of a larger one: %s, %s", syntax.EncodeJSON(few), syntax.EncodeJSON(first[:5]))
	}
	if other, _ := sample(each, 40, 2, "trial"); syntax.EncodeJSON(other) == syntax.EncodeJSON(first) {
		t.Errorf("another seed gives the same sample")
	}
	const known = `[0.02291,0.0003841,0.3795]` // on every machine and in every release
	if got, _ := sample(values(`"log(0.0001..1)"`), 3, 7, "x"); syntax.EncodeJSON(got) != known {
		t.Errorf("got %s, want %s", syntax.EncodeJSON(got), known)
	}
}
