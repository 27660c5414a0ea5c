package runs

import (
	"strings"
	"testing"
)

func TestEmptyMetricsMessage(t *testing.T) {
	view := &metricsOptions{metrics: []string{"los"}}
	for _, c := range []struct {
		known    []string
		finished bool
		want     string
	}{
		{[]string{"loss", "rate"}, true, "no metric is named los; available metrics: loss, rate"},
		{nil, true, "weir run show"},
		{nil, false, "no metrics logged yet"},
	} {
		if got := view.emptyMessage(c.known, c.finished); !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestSparklineOfAConstantIsFlat(t *testing.T) {
	values := make([]float64, 145)
	for i := range values {
		values[i] = 0.01
	}
	for width := 10; width < 40; width++ {
		if line := sparkline(values, width); strings.Trim(line, "▁") != "" {
			t.Fatalf("width %d: %s", width, line)
		}
	}
}
