package dataloader

import (
	"errors"
	"io"
	"math"
	"strings"
	"testing"
)

// For any input, the reader must not panic or return a non-finite value.
func FuzzCSV(f *testing.F) {
	for _, seed := range []string{
		"x,y\n1,a\n-2.5e3,b\n", "\ufeffx,\"y\"\r\n\"1\",\"a\"\"b\"\r\n", "x,y\n\n1\n", "x,y\n0x1p-2,\"\n", "y,x\na,nan\n", ",\n,\n",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, content string) {
		r, err := newCSVReader("fuzz.csv", strings.NewReader(content), newest, FileOptions{})
		if err != nil {
			return
		}
		names, err := r.numericColumns("y", nil, nil)
		if err != nil {
			return
		}
		if err := r.bind("y", false, names); err != nil {
			t.Fatalf("binding an existing column: %v", err)
		}
		features := make([]float32, len(names))
		for {
			label, err := r.ReadRecord(features)
			if err != nil {
				if !errors.Is(err, io.EOF) && !strings.HasPrefix(err.Error(), "fuzz.csv") {
					t.Errorf("the error does not name the file: %v", err)
				}
				return
			}
			if label == "" {
				t.Error("a label is empty")
			}
			for _, v := range features {
				if math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) {
					t.Errorf("non-finite feature %v", v)
				}
			}
		}
	})
}

func TestEditDistance(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{{"", "", 0}, {"", "ab", 2}, {"label", "label", 0}, {"lable", "label", 2}, {"kitten", "sitting", 3}, {"abc", "b", 2}} {
		if got := editDistance(c.a, c.b); got != c.want {
			t.Errorf("%q to %q: %d, want %d", c.a, c.b, got, c.want)
		}
	}
}

func BenchmarkRead(b *testing.B) {
	content := tableCSV(1000)
	names := []string{"x", "constant"}
	features := make([]float32, len(names))
	b.SetBytes(int64(len(content)))
	b.ReportAllocs()
	for b.Loop() {
		r, err := newCSVReader("a.csv", strings.NewReader(content), newest, FileOptions{})
		if err != nil {
			b.Fatal(err)
		}
		if err := r.bind("y", false, names); err != nil {
			b.Fatal(err)
		}
		for err == nil {
			_, err = r.ReadRecord(features)
		}
	}
}

// The error for a record with too many fields suggests the likely cause.
func TestExtraFieldsErrorSuggestsFix(t *testing.T) {
	for content, want := range map[string]string{
		"t,y\n\"say \\\"a, b\\\"\",1\n": `escape a quote inside a quoted field as "", not as \"`,
		"t,y\n1,a,0\n2,b,1\n":           "if the first column holds row names, add a name for it to the header",
		"t,y\na,0\n1,b,1\n":             `unexpected "1" in column 3`,
	} {
		p, err := Inspect(t.Context(), openBytes([]byte(content)), []string{"a.csv"}, 0)
		if err != nil || len(p.Errors) == 0 || !strings.HasSuffix(p.Errors[0], want) {
			t.Errorf("%q: %+v, %v, want %q", content, p, err, want)
		}
	}
}
