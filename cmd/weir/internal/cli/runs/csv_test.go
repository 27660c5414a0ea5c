package runs

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestMetricNamesInCSVAreNotFormulas(t *testing.T) {
	var out strings.Builder
	points := []*weirv1.Point{{Step: 1, Values: map[string]float64{"=2*3": -0.5, "@sum": 2}}}
	if err := writeCSV(&out, []string{"=2*3", "@sum"}, true, points); err != nil {
		t.Fatal(err)
	}
	if want := "step,time,'=2*3,'@sum\n1,,-0.5,2\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
