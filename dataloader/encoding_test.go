package dataloader

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

// A table reads the same in UTF-8 and in Windows-1252, even if the first accented letter is late in the file.
func TestWindows1252IsDecoded(t *testing.T) {
	for _, before := range []int{0, 100_000} {
		plain := "größe,stadt,heizung\n" + strings.Repeat("1,Oslo,gas\n2,Rom,öl\n", before/2) + "3,Zürich,öl\n4,Köln,gas\n5,Zürich,öl\n6,Köln,gas\n"
		windows := strings.NewReplacer("ö", "\xf6", "ß", "\xdf", "ü", "\xfc").Replace(plain)
		// Concatenated files may mix encodings.
		mixed := strings.Replace(plain, "5,Zürich", "5,Z\xfcrich", 1)
		var want *Table
		for content, line := range map[string]int{plain: 0, windows: 1, mixed: before + 4} {
			foreign := 0
			d := Description{
				Edition: edition.Newest, Files: []File{{Path: "a.csv"}}, Label: "heizung", Categories: []string{"stadt"}, Holdout: 0.3, HoldOut: "last",
				Foreign: func(file string, first int) { foreign = first },
			}
			train, _, err := Describe(t.Context(), openBytes([]byte(content)), d)
			if err != nil {
				t.Fatal(err)
			}
			table, err := Open(t.Context(), openBytes([]byte(content)), train)
			if err != nil {
				t.Fatal(err)
			}
			if want == nil {
				want = table
			}
			if !slices.Equal(table.keys, want.keys) || !slices.Equal(table.categories, want.categories) || !slices.Equal(train.Schema.Classes, []string{"gas", "öl"}) {
				t.Errorf("the table that starts with %.40q differs; classes %q", content, train.Schema.Classes)
			}
			if foreign != line {
				t.Errorf("%.20q: first non-UTF-8 line is %d, want %d", content, foreign, line)
			}
		}
	}
}
