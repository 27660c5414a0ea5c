package jsonl

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

// FuzzMatchesEncodingJSON compares validity and all values with encoding/json.
func FuzzMatchesEncodingJSON(f *testing.F) {
	for _, seed := range []string{
		`{"a": 1, "b": "x\n\u00e9", "c": null}`, `{"a":-0.5e+3,"b":[1,{"c":"]"}],"":true}`, "{}", `{"a":"` + "\x80" + `"}`, `{"a":1} 2`, `{"a":1,}`, "{\"a\":\t false }", `{"a":"\"}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, line string) {
		line = strings.TrimSpace(strings.ReplaceAll(line, "\n", " "))
		r := NewReader("fuzz", strings.NewReader(line))
		values, err := r.ReadStrings()
		var want map[string]any
		decoder := json.NewDecoder(strings.NewReader(line))
		decoder.UseNumber()
		wantErr := decoder.Decode(&want)
		valid := wantErr == nil && json.Valid([]byte(line)) && want != nil
		if err != nil {
			if valid && !strings.Contains(err.Error(), "duplicate column") {
				t.Errorf("%q is valid, but: %v", line, err)
			}
			return
		}
		if !valid || len(want) != len(values) {
			t.Fatalf("%q gave %q, encoding/json has %v, %v", line, values, want, wantErr)
		}
		for i, column := range r.Header {
			switch value := want[column].(type) {
			case string:
				if r.Value(i).Str != value {
					t.Errorf("%q, %s: %q", line, column, r.Value(i).Str)
				}
			case json.Number:
				if r.Value(i).Str != string(value) {
					t.Errorf("%q, %s: %q", line, column, r.Value(i).Str)
				}
			case bool:
				if (values[i] == "true") != value {
					t.Errorf("%q, %s: %q", line, column, values[i])
				}
			case []any: // covered by TestListsAreCategories
			default:
				if values[i] != "" {
					t.Errorf("%q, %s: %q for %v", line, column, values[i], value)
				}
			}
		}
	})
}

func BenchmarkRead(b *testing.B) {
	var text strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&text, `{"x": %d, "constant": 7, "note": "n%d", "y": %d}`+"\n", i, i, i%2)
	}
	b.SetBytes(int64(text.Len()))
	b.ReportAllocs()
	features := make([]float32, 2)
	for b.Loop() {
		r := NewReader("a.jsonl", strings.NewReader(text.String()))
		err := r.Bind("y", false, []string{"x", "constant"})
		for err == nil {
			_, err = r.ReadRecord(features)
		}
		if !errors.Is(err, io.EOF) {
			b.Fatal(err)
		}
	}
}
