package dataloader

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model"
)

func TestListFieldsSurviveEveryTableFormat(t *testing.T) {
	fields := []Field{
		ListField(Field{Name: "embedding", Storage: StoreSingle}, 1), ListField(Field{Name: "boxes", Storage: StoreInteger}, 2),
		ListField(Field{Name: "words", Storage: StoreText}, 1), ListField(Field{Name: "mask", Storage: StoreBoolean}, 1),
	}
	names, record := []string{"embedding", "boxes", "words", "mask"}, []string{"[0.5,-1.25]", "[[1,2],[3,4]]", `["a","b"]`, "[true,false]"}
	for _, name := range []string{"a.csv", "a.jsonl", "a.parquet"} {
		encoder, err := NewEncoder(name, fields, model.Markers{})
		if err != nil {
			t.Fatal(err)
		}
		if err := encoder.Add(record); err != nil {
			t.Fatal(err)
		}
		section, err := encoder.Section()
		if err != nil {
			t.Fatal(err)
		}
		content := slices.Clone(section)
		end, err := encoder.End()
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		err = ReadRecords(t.Context(), openBytes(append(content, end...)), name, names, names, names, false, func(string) {},
			func(fields []string, _ func(int, error) error) error {
				got = append(got, strings.ReplaceAll(strings.Join(fields, "|"), " ", ""))
				return nil
			})
		if want := []string{strings.Join(record, "|")}; err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v, want %q", name, got, err, want)
		}
	}
}
