package scoring

import (
	"math"
	"testing"

	"github.com/weir-ml/weir/model"
)

func TestDegradation(t *testing.T) {
	// regression misses each label by an offset, except for one extreme label.
	regression := func(offset float64) *Fit {
		f := &Fit{isNumber: true}
		f.add(1e9, []float64{offset})
		for i := range 100 {
			f.add(float64(i), []float64{float64(i) + offset})
		}
		return f
	}
	// classifier gives the right one of two classes the probability p.
	classifier := func(p float64) *Fit {
		f := new(Fit)
		f.add(0, []float64{p, 1 - p})
		f.add(1, []float64{1 - p, p})
		return f
	}
	for name, c := range map[string]struct {
		before, after *Fit
		want          bool
	}{
		"pulled toward an extreme label": {regression(1), regression(20), true},
		"not a number":                   {regression(1), regression(math.NaN()), true},
		"two nearly perfect models":      {regression(0.01), regression(1), false},
		"two weak models":                {regression(25), regression(30), false},
		"no better than chance":          {classifier(0.6), classifier(0.5), true},
		"a little less confident":        {classifier(0.99), classifier(0.9), false},
		"improved":                       {classifier(0.5), classifier(0.9), false},
	} {
		if d, found := c.after.DegradationFrom(c.before); found != c.want {
			t.Errorf("%s: got %t for %+v", name, found, d)
		}
	}
}

func TestLabelsAreParsedAsInTraining(t *testing.T) {
	below, above := model.ThresholdClasses(15)
	for text, schema := range map[string]model.Schema{
		"true": {Target: new(model.Feature)},
		"7.0":  {Classes: []string{"3", "7"}},
		"YES":  {Classes: []string{"no", "yes"}},
		"15":   {Classes: []string{below, above}, Threshold: new(float32(15))},
	} {
		if label, ok := parseLabel(schema, text); label != 1 || !ok {
			t.Errorf("%s: got %v, %t; want 1", text, label, ok)
		}
	}
}
