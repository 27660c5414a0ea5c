package model

import "testing"

func TestPointRoundTrip(t *testing.T) {
	for text, want := range map[string]Point{
		"17.1.400":       {Run: 17, Lineage: 1, Version: 400},
		"17.train.2.400": {Run: 17, Step: "train", Lineage: 2, Version: 400},
	} {
		if got, ok := ParsePoint(text); !ok || got != want || got.String() != text {
			t.Errorf("%s: got %+v, %v", text, got, ok)
		}
	}
	for _, text := range []string{"", "3", "17.1", "17.1.400.5.6", "17.1.-4", "017.1.4", "17.1.+4", "a.1.4", "17..1.4", "17.a/b.1.4", "17.1.4 ", "17.5000000000.4"} {
		if got, ok := ParsePoint(text); ok {
			t.Errorf("ParsePoint(%q) = %+v, want failure", text, got)
		}
	}
}

// After a rollback, a lower version can be the newer one.
func TestPointsOfLaterLineagesAreNewer(t *testing.T) {
	order := []Point{{Run: 1, Lineage: 1, Version: 20}, {Run: 1, Lineage: 1, Version: 30}, {Run: 1, Lineage: 2, Version: 25}}
	for i := range order[1:] {
		if order[i].Compare(order[i+1]) != -1 || order[i+1].Compare(order[i]) != 1 {
			t.Errorf("%v and %v", order[i], order[i+1])
		}
	}
}
