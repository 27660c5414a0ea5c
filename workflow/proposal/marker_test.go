package proposal

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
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
		if got := strings.Join(p.ColumnWarnings(nil), ""); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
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

func TestRecurringMarkerIsProposedAsMissing(t *testing.T) {
	defaults := model.NewMarkers(edition.Newest, nil)
	for name, c := range map[string]struct {
		rain         []string // replaces the first numbers of each period
		period       int
		sky, label   string // one of the two values of each
		settings     map[string]string
		want         []string // the markers besides the defaults
		wantOmitted  string
		wantConflict string
	}{
		"one marker":                {rain: []string{"T"}, want: []string{"T"}},
		"beside defaults":           {rain: []string{"T", "M", "?", "NA"}, period: 40, want: []string{"M", "T"}},
		"a fifth of the values":     {rain: []string{"T"}, period: 5, want: []string{"T"}},
		"a typing error":            {rain: []string{"T"}, period: 300},
		"a bound":                   {rain: []string{"<5"}},
		"a boolean":                 {rain: []string{"true"}},
		"also a category":           {rain: []string{"T"}, sky: "T", wantConflict: `"T" may be a real value in column sky`},
		"also an element of a list": {rain: []string{"T"}, sky: "S|T", wantConflict: `"T" may be a real value in column sky`},
		"also a word of a text":     {rain: []string{"trace"}, sky: strings.Repeat("a trace ", 9), wantConflict: "may be a real value in column sky"},
		"also a class":              {rain: []string{"T"}, label: "T", wantConflict: `"T" may be a real value in column label`},
		"also in an ignored column": {rain: []string{"T"}, sky: "T", settings: map[string]string{"split.ignore": `["sky"]`}, want: []string{"T"}},
		"a default is a category":   {rain: []string{"T"}, sky: "None", want: []string{"T"}, wantOmitted: "None"},
		"a default is both":         {rain: []string{"T", "?"}, sky: "?", wantConflict: `"?" may be a real value in column sky`},
		"the user's markers":        {rain: []string{"T"}, settings: map[string]string{"split.missing_values": `["x"]`}},
		"the user's category":       {rain: []string{"T"}, settings: map[string]string{"split.categories": `["rain", "sky"]`}},
	} {
		t.Run(name, func(t *testing.T) {
			profile := inspect(t, "wind,rain,sky,label", func(r *rand.Rand, i int) string {
				rain := fmt.Sprint(r.Float32())
				if phase := i % cmp.Or(c.period, 20); phase < len(c.rain) {
					rain = c.rain[phase]
				}
				skies, labels := []string{"clear", cmp.Or(c.sky, "cloudy")}, []string{"dry", cmp.Or(c.label, "wet")}
				return fmt.Sprintf("%f,%s,%s,%s", r.Float64(), rain, skies[r.IntN(2)], labels[r.IntN(2)])
			})
			p, err := Options{Settings: c.settings}.New("a.csv", profile)
			if err != nil {
				t.Fatal(err)
			}
			if warnings := strings.Join(p.Warnings, "\n"); !strings.Contains(warnings, c.wantConflict) {
				t.Errorf("got the warnings %q, want %q", warnings, c.wantConflict)
			}
			var want []string
			if c.want != nil {
				want = slices.DeleteFunc(slices.Concat(c.want, defaults.InNumbers()), func(marker string) bool { return marker == c.wantOmitted })
				if p.BadRecords != 0 || p.Features != 2 || p.Gaps != 1 {
					t.Errorf("got %d bad records and %d features, %d with gaps; want 0, 2 and 1", p.BadRecords, p.Features, p.Gaps)
				}
			}
			var written struct {
				Steps map[string]struct {
					With struct {
						Markers []string `yaml:"missing_values"`
					}
				}
			}
			if err := yaml.Unmarshal([]byte(p.Workflow("rain")), &written); err != nil {
				t.Fatal(err)
			}
			inSettings, _ := p.Settings()["missing_values"].([]string)
			if got := written.Steps["split"].With.Markers; !slices.Equal(got, want) || !slices.Equal(inSettings, want) {
				t.Errorf("got %q in the workflow and %q in the settings, want %q", got, inSettings, want)
			}
		})
	}
}

func TestCodesWithALetterStayCategorical(t *testing.T) {
	p, text := propose(t, inspect(t, "result,y", func(r *rand.Rand, i int) string {
		return fmt.Sprintf("%c,%f", "12X"[i%3], r.Float64())
	}))
	if p.AllMarkers != nil || len(p.Categories) != 1 {
		t.Errorf("got\n%s", text)
	}
}
