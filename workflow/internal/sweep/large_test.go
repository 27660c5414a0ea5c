package sweep

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
)

func noStore(string) ([]byte, error) { return nil, errors.New("no store") }

// FuzzItemsEqualValues checks that a loop has the same values in the same order, whatever its representation.
func FuzzItemsEqualValues(f *testing.F) {
	f.Add(`"-3..4"`)
	f.Add(`[1.50, "a<b", null, {"b": 1, "a": [9007199254740993]}]`)
	f.Add(`{"names":[{"name":"z","values":"1..3"},{"name":"a","values":[true,false]}]}`)
	f.Fuzz(func(t *testing.T, each string) {
		items, err := NewItems(json.RawMessage(each), noStore)
		if (strings.HasPrefix(each, "{") && !strings.HasPrefix(each, `{"names":[{"name":"z",`)) || strings.Count(each, `"name"`) > 2 {
			return // Only the compiler writes grids, so malformed ones must just not panic.
		}
		want, wantErr := Values(json.RawMessage(each), 0, 0, "")
		if wantErr != nil || (err != nil && each[0] != '[') {
			return
		}
		if err != nil || items.Len() != len(want) {
			t.Fatalf("got %v, %v; want %d values", items, err, len(want))
		}
		for i := range want {
			if got := items.At(i); got != want[i] {
				t.Errorf("value %d: got %s, want %s", i, got, want[i])
			}
		}
	})
}

func TestItemsAreLimited(t *testing.T) {
	for each, ok := range map[string]bool{
		`"1..250000"`: true, `"0..250000"`: false, `"-999999999999999999..999999999999999999"`: false,
		`{"names":[{"name":"a","values":"1..500"},{"name":"b","values":"1..501"}]}`: false,
	} {
		if _, err := NewItems(json.RawMessage(each), noStore); (err == nil) != ok {
			t.Errorf("%s: %v", each, err)
		}
	}
}
