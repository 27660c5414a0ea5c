package dataloader

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
)

func TestProfileAndReaderAgreeOnNumbers(t *testing.T) {
	reader := tabular.Layout{Rules: tabular.Rules{Edition: edition.Newest}}
	for _, text := range []string{"1_000", "1_000.5", "1__0", "_1", "0x1p4", "0x10", "1e3", "1e39", "-inf", "+nan", "$1,000", "1,5", "5%", ".5"} {
		_, err := reader.Number(text)
		if _, ok := parseProfiledNumber(text); ok != (err == nil) {
			t.Errorf("%s: a number in a profile: %t, but the reader returns %v", text, ok, err)
		}
	}
}

func TestNumbersThatLookLikeCodes(t *testing.T) {
	for _, c := range []struct {
		code           string
		records        int // of 60
		kind, reported string
	}{
		{"1_000", 1, TypeInteger, `a.csv:2: column a: "1_000" looks like a code, but is read as a number, like the rest of the column`},
		{"1_000", 20, TypeText, `a.csv:2: column a: "1_000" looks like a code`},
		{"2024_01", 60, TypeText, ""},
		{"0x1p4", 60, TypeText, ""},
	} {
		text := "a,y\n" + strings.Repeat(c.code+",1\n", c.records) + strings.Repeat("7,0\n", 60-c.records)
		p, err := Inspect(t.Context(), openBytes([]byte(text)), []string{"a.csv"}, 0)
		if err != nil {
			t.Fatal(err)
		}
		if a := p.Columns[0]; a.Type != c.kind || a.FirstOdd+strings.Join(p.Notes, "") != c.reported {
			t.Errorf("%+v: got the type %s, the error %q and the notes %q", c, a.Type, a.FirstOdd, p.Notes)
		}
	}
}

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
