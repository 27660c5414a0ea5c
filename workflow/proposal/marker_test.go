package proposal

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestCodesThatLookMissing(t *testing.T) {
	for _, c := range []struct {
		values      []string
		categorical []string
		want        string
	}{
		{[]string{"NA", "EU", "AS"}, nil, ""},
		{[]string{"NA", "EU", "AS"}, []string{"region"}, "set missing_values: [] in the split"},
		{[]string{"NA", "EU", ""}, nil, "set missing_values: [] in the split"},
		{[]string{"NA", "EU", "null"}, nil, `set missing_values: ["null"] in the split`},
		{[]string{"NA", "1", ""}, nil, ""},
	} {
		profile := inspect(t, "region,x,y", func(r *rand.Rand, i int) string {
			return fmt.Sprintf("%s,%f,%f", c.values[i%3], r.Float64(), r.Float64())
		})
		p, err := Options{Categorical: c.categorical}.New("a.csv", profile)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(p.ColumnWarnings(nil), ""); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%q: got %q, want %q", c.values, got, c.want)
		}
		if got := p.ColumnWarnings(map[string]string{"split.missing_values": "[]"}); got != nil {
			t.Errorf("%q with missing_values: got %q", c.values, got)
		}
	}
}

// Setting missing_values to the markers of the training data would make the model reject the other default markers.
func TestFoundMarkersDoNotReplaceTheDefaults(t *testing.T) {
	p, text := propose(t, inspect(t, "x,y", func(r *rand.Rand, i int) string {
		return fmt.Sprintf("%s,%f", []string{"#DIV/0!", "1.5", "2.5"}[i%3], r.Float64())
	}))
	if _, isSet := p.Settings()["missing_values"]; isSet || !strings.Contains(text, `  # missing_values: ["#DIV/0!"]`) {
		t.Errorf("missing_values is set, or the marker is not mentioned:\n%s", text)
	}
}
