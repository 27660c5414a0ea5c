package runs

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// A large comparison shows the best runs and reports how many it omits.
func TestComparisonReportsOmittedRuns(t *testing.T) {
	for runs, want := range map[int]string{bestRuns: "", bestRuns + 2: "… and 2 more that ranked no higher"} {
		c := &weirv1.CompareRunsResponse{Metric: "auc", Metrics: []*weirv1.ComparedMetric{{Name: "auc"}}}
		for i := range runs {
			c.Runs = append(c.Runs, &weirv1.RunSummary{Number: uint64(i)})
			c.Metrics[0].Values = append(c.Metrics[0].Values, float64(i))
			c.Ranking = append(c.Ranking, uint32(i))
		}
		var out strings.Builder
		if err := printComparison(&out, c); err != nil {
			t.Fatal(err)
		}
		if _, footer, _ := strings.Cut(out.String(), "…"); (footer != "") != (want != "") || !strings.Contains(out.String(), want) {
			t.Errorf("%d runs: %q, want %q", runs, out.String(), want)
		}
	}
}

func TestComparisonAlignsValuesWithTheirRuns(t *testing.T) {
	var out strings.Builder
	if err := printComparison(&out, &weirv1.CompareRunsResponse{
		Runs:     []*weirv1.RunSummary{{Number: 1}, {Number: 2}},
		Settings: []*weirv1.ComparedSetting{{Label: "package numpy", Values: []string{"1.26.4", "2.2.6"}}},
	}); err != nil {
		t.Fatal(err)
	}
	column := func(text string) int {
		before, _, _ := strings.Cut(out.String(), text)
		return len(before) - strings.LastIndexByte(before, '\n')
	}
	if column("run 1") != column("1.26.4") || column("run 2") != column("2.2.6") {
		t.Errorf("misaligned columns:\n%s", &out)
	}
}
