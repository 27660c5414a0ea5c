package inspection

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"testing"
)

func TestRank(t *testing.T) {
	nan := math.NaN()
	for name, test := range map[string]struct {
		losses, norms []float64 // of the first records; the others, up to 16, have 1
		want          []int     // those that stand out
	}{
		"healthy":                {[]float64{3, 0.1, 5}, nil, nil},
		"large loss":             {[]float64{3, 90}, nil, []int{2}},
		"two large losses":       {[]float64{80, 1, 90}, nil, []int{3, 1}},
		"large gradient":         {[]float64{3, 0.5}, []float64{1, 1e4}, []int{2}},
		"infinite gradient":      {[]float64{300, 0.5}, []float64{1, math.Inf(1)}, []int{2}},
		"NaN":                    {[]float64{300, nan}, nil, []int{2}},
		"too many to be a cause": {slices.Repeat([]float64{nan}, 5), nil, nil},
		"diverged model":         {append(slices.Repeat([]float64{1e30}, 15), nan), nil, nil},
	} {
		records := make([]Record, 16)
		for i := range records {
			value := func(values []float64) *Number {
				return new(Number(append(values, slices.Repeat([]float64{1}, 16)...)[i]))
			}
			records[i] = Record{Record: i + 1, Loss: value(test.losses), GradientNorm: value(test.norms)}
		}
		Rank(records, nil)
		var got []int
		for _, r := range records[:len(Outliers(records))] {
			got = append(got, r.Record)
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

func TestNumbersSurviveJSON(t *testing.T) {
	const text = `[0.30000000000000004,"NaN","Inf"]`
	var numbers []Number
	if err := json.Unmarshal([]byte(text), &numbers); err != nil {
		t.Fatal(err)
	}
	if got, err := json.Marshal(numbers); err != nil || string(got) != text {
		t.Errorf("got %s, %v", got, err)
	}
}

// The metrics may show a difference long after the parameters have one, or never.
func TestDivergeFindsAnUpdateThatTheMetricsHide(t *testing.T) {
	for planted := range uint64(101) {
		replays := 0
		d, err := Diverge([2]Series{}, 100, func(step uint64) ([2]Inspection, error) {
			replays++
			other := []Tensor{{Name: "first", Digest: fmt.Sprint(step > planted)}, {Name: "later", Digest: fmt.Sprint(step > planted+1)}}
			return [2]Inspection{{Tensors: []Tensor{{Name: "first", Digest: "false"}, {Name: "later", Digest: "false"}}}, {Tensors: other}}, nil
		})
		if err != nil || *d.Step != planted || !slices.Equal(d.Tensors, []string{"first"}) || replays > 14 {
			t.Errorf("step %d: got step %d and %q after %d replays, %v", planted, *d.Step, d.Tensors, replays, err)
		}
	}
}

func TestDivergeDisregardsTheLastBitsOfTheNorm(t *testing.T) {
	for name, test := range map[string]struct {
		loss, norm float64
		want       uint64
	}{
		"a rounded norm":       {1, 3.0000002, 0},
		"another norm":         {1, 3.001, 2},
		"an infinite norm":     {1, math.Inf(1), 2},
		"a skipped step":       {1, math.NaN(), 2},
		"the loss's last bits": {math.Nextafter(1, 2), 3, 2},
	} {
		series := [2]Series{
			{1: {"gradient_norm": 2}, 2: {"loss": 1, "gradient_norm": 3}},
			{1: {"gradient_norm": 2.0000002}, 2: {"loss": test.loss, "gradient_norm": test.norm}},
		}
		d, err := Diverge(series, 2, func(uint64) ([2]Inspection, error) { return [2]Inspection{}, nil })
		if err != nil || d.MetricStep != test.want {
			t.Errorf("%s: got %+v, %v; want the metrics to differ at step %d", name, d, err, test.want)
		}
	}
}
