package sparse

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestRowSetAfterCountsTheRemainingRows(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var earlier, later RowSet
		var want []uint32
		remaining := uint32(0)
		for row := range r.Uint32N(300) {
			switch r.IntN(4) {
			case 0:
				earlier.Add(row)
				later.Add(row)
				continue
			case 1:
				later.Add(row)
				want = append(want, remaining)
			}
			remaining++
		}
		later, err := ParseRowSet(later.String())
		rest, ok := later.After(earlier)
		if got := slices.Collect(rest.All()); err != nil || !ok || !slices.Equal(got, want) {
			t.Fatalf("got %v, %v, %v; want %v", got, ok, err, want)
		}
		if _, ok := earlier.After(later); ok != (want == nil) {
			t.Fatalf("a set that lacks %d rows: got ok = %v", len(want), ok)
		}
	}
}

func TestRowSetEncoding(t *testing.T) {
	var s RowSet
	for _, row := range []uint32{0, 9, 500} {
		s.Add(row)
	}
	s.Remove(500)
	if got := s.String(); got != "AQI=" || s.End() != 10 || s.Len() != 2 {
		t.Errorf("got %q, with end %d and %d rows", got, s.End(), s.Len())
	}
}
