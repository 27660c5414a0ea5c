package series

import (
	"slices"
	"testing"
)

func TestResumedScriptReplacesItsLaterEpochs(t *testing.T) {
	epochs := func(value float64, numbers ...uint64) (points []Point) {
		for _, n := range numbers {
			points = append(points, Point{Step: n, Values: map[string]float64{"loss": value}})
		}
		return points
	}
	var s Series
	s.add(Chunk{Points: epochs(1, 1, 2, 3)})
	s.add(Chunk{Lineage: 1, After: 100, Points: epochs(2, 3, 4)})
	if got := s.Column("loss").Values; !slices.Equal(got, []float64{1, 1, 2, 2}) {
		t.Errorf("got %v", got)
	}
}
