package runs

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/series"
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

// storedSeries serves a series in pages of 100 points.
type storedSeries struct {
	weirv1.ControlClient
	series *series.Series
}

func (s storedSeries) ListPoints(_ context.Context, request *weirv1.ListPointsRequest, _ ...grpc.CallOption) (*weirv1.ListPointsResponse, error) {
	page, more := s.series.Points(request.After+1, 100)
	if request.Outline {
		page, more = s.series.Outline(50), false
	}
	response := &weirv1.ListPointsResponse{Step: "train", Over: true, More: more}
	for _, p := range page {
		response.Points = append(response.Points, &weirv1.Point{Step: p.Step, Values: p.Values})
	}
	return response, nil
}

func TestLongSeriesIsExportedWholeAndPlottedWithItsSpike(t *testing.T) {
	loss := series.Column{Times: make([]int64, 1000)}
	for step := range uint64(1000) {
		loss.Steps, loss.Values = append(loss.Steps, step+1), append(loss.Values, 1)
	}
	loss.Values[776] = 9
	stored := series.FromColumns(map[string]series.Column{"loss": loss, "score": {Steps: []uint64{999}, Times: []int64{0}, Values: []float64{5}}})
	show := func(opts metricsOptions) string {
		var out strings.Builder
		if err := opts.print(t.Context(), storedSeries{series: stored}, "1", &out); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	if text := show(metricsOptions{format: "csv"}); strings.Count(text, "\n") != 1001 || !strings.HasSuffix(text, "999,,1,5\n1000,,1,\n") {
		t.Errorf("the CSV has %d lines, and ends with %q", strings.Count(text, "\n"), text[len(text)-30:])
	}
	var points []map[string]float64
	if err := json.Unmarshal([]byte(show(metricsOptions{format: "json"})), &points); err != nil || len(points) != 1000 {
		t.Errorf("the JSON has %d points: %v", len(points), err)
	}
	if text := show(metricsOptions{format: "text", metrics: []string{"loss"}}); !strings.Contains(text, "\n9 │⠀") {
		t.Errorf("the plot does not reach the spike:\n%s", text)
	}
}
