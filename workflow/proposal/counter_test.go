package proposal

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// counterVerdict summarizes how a proposal treats a possible row counter.
func counterVerdict(p *Proposal) string {
	switch {
	case strings.Contains(fmt.Sprint(p.ColumnWarnings(nil)), "ignored"):
		return "ignored"
	case strings.Contains(fmt.Sprint(p.Warnings), "may be row numbers"):
		return "warning"
	}
	return "silent"
}

func TestCountersAreRecognizedByTheirValues(t *testing.T) {
	for name, c := range map[string]struct {
		column string
		value  func(i int) int
		want   string
	}{
		"from 0":                 {"X", func(i int) int { return i }, "ignored"},
		"from any number":        {"S.No", func(i int) int { return 70_241 + i }, "ignored"},
		"descending":             {"No", func(i int) int { return 600 - i }, "ignored"},
		"filtered":               {"lfd", func(i int) int { return i * 3 / 2 }, "ignored"},
		"shuffled":               {"X", func(i int) int { return i * 247 % 600 }, "warning"},
		"shuffled, with a name":  {"rownames", func(i int) int { return i * 247 % 600 }, "ignored"},
		"years":                  {"X", func(i int) int { return 1501 + i }, "warning"},
		"days":                   {"day", func(i int) int { return i }, "warning"},
		"around zero":            {"X", func(i int) int { return i - 300 }, "warning"},
		"restarting":             {"Nr", func(i int) int { return i % 250 }, "warning"},
		"days of each group":     {"day", func(i int) int { return i % 250 }, "silent"},
		"years of each group":    {"X", func(i int) int { return 1970 + i%50 }, "silent"},
		"a short cycle":          {"X", func(i int) int { return i % 12 }, "silent"},
		"sorted unique integers": {"X", func(i int) int { return i * i }, "warning"},
		"in steps of ten":        {"X", func(i int) int { return 10 * i }, "warning"},
		"mostly filtered out":    {"lfd", func(i int) int { return 5*i + i%3 }, "warning"},
		"seconds, with gaps":     {"seconds", func(i int) int { return 10 * i }, "silent"},
		"shuffled, with gaps":    {"X", func(i int) int { return i * 247 % 600 * 10 }, "silent"},
		"sorted with repeats":    {"X", func(i int) int { return i / 2 }, "silent"},
	} {
		p, _ := propose(t, inspect(t, c.column+",length,kind", func(r *rand.Rand, i int) string {
			return fmt.Sprint(c.value(i), ",", r.Float64(), ",k", i/200)
		}))
		if got := counterVerdict(p); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestACounterStaysIfTheUserReliesOnIt(t *testing.T) {
	profile := inspect(t, "No,length,y", func(r *rand.Rand, i int) string { return fmt.Sprint(i, ",", r.Float64(), ",", r.Float64()) })
	for name, c := range map[string]struct {
		options Options
		want    string
	}{
		"the only feature":       {Options{Roles: []string{"length"}}, "warning"},
		"a module":               {Options{Class: "net:Net"}, "warning"},
		"not in the user's list": {Options{Settings: map[string]string{"split.ignore": `[]`}}, "warning"},
		"in the user's list":     {Options{Settings: map[string]string{"split.ignore": `["No"]`}}, "silent"},
	} {
		p, err := c.options.New("a.csv", profile)
		if err != nil {
			t.Fatal(err)
		}
		if got := counterVerdict(p); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
