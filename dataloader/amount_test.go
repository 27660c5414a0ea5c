package dataloader

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

// Currency amounts parse to the same numbers as plain values, in every text format.
func TestAmountsAreNumbers(t *testing.T) {
	var plain, signed, lines strings.Builder
	for _, b := range []*strings.Builder{&plain, &signed} {
		b.WriteString("price;y\n")
	}
	for i := range 100 {
		cents := 37 * i * i
		text := fmt.Sprintf("%d.%02d", cents/100, cents%100)
		fmt.Fprintf(&plain, "%s;%d\n", text, i%2)
		if cents >= 100_000 {
			text = fmt.Sprintf("%d,%03d.%02d", cents/100_000, cents/100%1000, cents%100)
		}
		fmt.Fprintf(&signed, "$%s;%d\n", text, i%2)
		fmt.Fprintf(&lines, `{"price": "$%s", "y": %d}`+"\n", text, i%2)
	}
	var want []float32
	for _, f := range [][2]string{{"a.csv", plain.String()}, {"b.csv", signed.String()}, {"a.jsonl", lines.String()}} {
		got := load(t, Description{Files: []File{writeFile(t, f[0], f[1])}, Label: "y", Holdout: 0.2, Edition: edition.Newest})
		if want == nil {
			want = got.sets[0].features
		}
		if !slices.Equal(got.sets[0].features, want) {
			t.Errorf("%s: features differ", f[0])
		}
		p, err := Inspect(t.Context(), openBytes([]byte(f[1])), []string{f[0]}, 0)
		if err != nil || p.Columns[0].Type != TypeNumber || p.Columns[0].Odd > 0 {
			t.Errorf("%s: %+v, %v", f[0], p, err)
		}
	}
}
