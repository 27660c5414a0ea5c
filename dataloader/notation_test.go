package dataloader

import (
	"fmt"
	"strings"
	"testing"
)

// The notation of a column distinguishes thousands separators from decimal points.
func TestInspectDetectsThousandsSeparators(t *testing.T) {
	for name, c := range map[string]struct {
		write     func(i int) string
		thousands string
	}{
		"postal codes":         {func(i int) string { return fmt.Sprintf("%05d", 1067+i%7*9000) }, ""},
		"amounts":              {func(i int) string { return fmt.Sprint(i) }, ""},
		"zeros":                {func(i int) string { return []string{"0", "0.5", "-0.25"}[i%3] }, ""},
		"points of thousands":  {func(i int) string { return strings.TrimPrefix(fmt.Sprintf("%d.%03d", i/3, 100+i), "0.") }, "1.103"},
		"three digits":         {func(i int) string { return fmt.Sprintf("%d.%03d", i/3, 100+i) }, ""},
		"as short as possible": {func(i int) string { return fmt.Sprint(float64(i*137) / 1000) }, ""},
		"few numbers":          {func(i int) string { return map[bool]string{true: "1.234", false: "12"}[i < minGrouped-1] }, ""},
	} {
		text := "x,y\n"
		for i := range 200 {
			text += fmt.Sprintf("%s,%d\n", c.write(i), i%2)
		}
		p, err := Inspect(t.Context(), openBytes([]byte(text)), []string{"a.csv"}, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := p.Columns[0]; got.Thousands != c.thousands {
			t.Errorf("%s: thousands %q, want %q", name, got.Thousands, c.thousands)
		}
	}
}
