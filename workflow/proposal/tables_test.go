package proposal

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
)

type memoryFile struct{ *strings.Reader }

func (memoryFile) Close() error { return nil }

// inspect returns the profile of a CSV file of 600 seeded random records.
func inspect(t *testing.T, header string, record func(r *rand.Rand, i int) string) *dataloader.Profile {
	t.Helper()
	r, lines := rand.New(rand.NewPCG(5, 6)), []string{header}
	for i := range 600 {
		lines = append(lines, record(r, i))
	}
	open := func(context.Context, string) (dataloader.Input, error) {
		return memoryFile{strings.NewReader(strings.Join(lines, "\n"))}, nil
	}
	profile, err := dataloader.Inspect(t.Context(), open, []string{"a.csv"}, 0)
	if err != nil {
		t.Fatal(err)
	}
	return profile
}

func TestCountsAreARegression(t *testing.T) {
	decaying := func(r *rand.Rand) int { return int(5 * r.ExpFloat64()) }
	for _, c := range []struct {
		name  string
		value func(r *rand.Rand) int
		want  string
	}{
		{"calls", decaying, "number"},
		{"calls", func(r *rand.Rand) int { return int(math.Round(20 + 4*r.NormFloat64())) }, "number"},
		{"num_children", func(r *rand.Rand) int { return r.IntN(4) }, "number"},
		{"class", decaying, "classes, with a warning"},
		{"letter", func(r *rand.Rand) int { return r.IntN(26) }, "classes, with a warning"},
		{"topic", func(r *rand.Rand) int { return decaying(r) * 7 % 30 }, "classes, with a warning"},
		{"grade", func(r *rand.Rand) int { return decaying(r) % 10 }, "classes"},
	} {
		p, text := propose(t, inspect(t, "x,"+c.name, func(r *rand.Rand, _ int) string { return fmt.Sprint(r.Float64(), ",", c.value(r)) }))
		got := "number"
		if p.Deviation == 0 {
			got = "classes" + strings.Repeat(", with a warning", len(p.Warnings))
		}
		if got != c.want || !strings.Contains(text, "predict: number") {
			t.Errorf("%s: got %s, want %s\n%s", c.name, got, c.want, text)
		}
	}
}

func TestLeaksThroughMissingValues(t *testing.T) {
	for name, c := range map[string]struct {
		isFilled func(r *rand.Rand, returned bool) bool
		leaks    bool
	}{
		"exactly":    {func(_ *rand.Rand, returned bool) bool { return returned }, true},
		"inversely":  {func(_ *rand.Rand, returned bool) bool { return !returned }, true},
		"mostly":     {func(r *rand.Rand, returned bool) bool { return returned && r.IntN(10) > 0 }, true},
		"at random":  {func(r *rand.Rand, _ bool) bool { return r.IntN(3) > 0 }, false},
		"correlated": {func(r *rand.Rand, returned bool) bool { return returned == (r.IntN(5) > 0) }, false},
	} {
		p, _ := propose(t, inspect(t, "x,refund,returned", func(r *rand.Rand, _ int) string {
			refund, returned := "", r.IntN(4) == 0
			if c.isFilled(r, returned) {
				refund = fmt.Sprint(r.Float64())
			}
			return fmt.Sprint(r.Float64(), ",", refund, ",", returned)
		}))
		if got := strings.Contains(fmt.Sprint(p.Warnings), "column refund: whether it is missing reveals returned"); got != c.leaks {
			t.Errorf("%s: warnings are %q", name, p.Warnings)
		}
	}
}

func TestOutliersIndexesAndDeclaredCategories(t *testing.T) {
	profile := inspect(t, "shop,length,price,__index_level_0__", func(r *rand.Rand, i int) string {
		if i == 77 {
			return "3,5555555,777777.5,0"
		}
		return fmt.Sprint(r.IntN(9), ",", r.Float64(), ",", r.Float64(), ",", i%100)
	})
	p, text := propose(t, profile)
	for _, want := range []string{
		"label: price", "- __index_level_0__ # Row index", "normalize: robust #",
		"column length: 5555555 is far outside", "column price: 777777.5 is far outside",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the workflow lacks %q:\n%s", want, text)
		}
	}
	if len(p.Categories) > 0 {
		t.Errorf("categories: %v", p.Categories)
	}
	p, err := Options{Categorical: []string{"shop"}}.New("a.csv", profile)
	if err != nil || !slices.Equal(p.Categories, []Decision{{What: "shop"}}) || profile.Columns[0].Categorical {
		t.Fatalf("shop is not a category, or the profile has changed: %+v, %v", p, err)
	}
	if got := p.ColumnWarnings(map[string]string{"split.categories": `["__index_level_0__"]`}); len(got) != 1 || !strings.Contains(got[0], "column shop") {
		t.Errorf("with other categories: %q", got)
	}
}
