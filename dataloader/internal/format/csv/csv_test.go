package csv

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
)

// For any input, the reader must not panic or return a non-finite value.
func FuzzCSV(f *testing.F) {
	for _, seed := range []string{
		"x,y\n1,a\n-2.5e3,b\n", "\ufeffx,\"y\"\r\n\"1\",\"a\"\"b\"\r\n", "x,y\n\n1\n", "x,y\n0x1p-2,\"\n", "y,x\na,nan\n", ",\n,\n",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, content string) {
		r, err := NewReader("fuzz.csv", strings.NewReader(content), newestRules, tabular.FileOptions{})
		if err != nil {
			return
		}
		names, err := r.NumericColumns("y", nil, nil)
		if err != nil {
			return
		}
		if err := r.Bind("y", false, names); err != nil {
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

func BenchmarkRead(b *testing.B) {
	content := tableCSV(1000)
	names := []string{"x", "constant"}
	features := make([]float32, len(names))
	b.SetBytes(int64(len(content)))
	b.ReportAllocs()
	for b.Loop() {
		r, err := NewReader("a.csv", strings.NewReader(content), newestRules, tabular.FileOptions{})
		if err != nil {
			b.Fatal(err)
		}
		if err := r.Bind("y", false, names); err != nil {
			b.Fatal(err)
		}
		for err == nil {
			_, err = r.ReadRecord(features)
		}
	}
}

// newestRules holds the rules of new runs.
var newestRules = tabular.Rules{Edition: edition.Newest}

// tableCSV returns CSV text in which x is the index of the record and the class y is its parity.
func tableCSV(records int) string {
	var b strings.Builder
	b.WriteString("x,constant,note,y\n")
	for i := range records {
		fmt.Fprintf(&b, "%d,7,n%d,%d\n", i, i, i%2)
	}
	return b.String()
}

func TestErrorsInASheetNameTheRow(t *testing.T) {
	for isSheet, want := range map[bool]string{false: "a:5: ", true: "a:3: "} {
		rules := newestRules
		rules.IsSheet = isSheet
		r, err := NewReader("a", strings.NewReader("x,\"two\nlines\"\n1,\"a\nb\"\noops,c\n"), rules, tabular.FileOptions{})
		if err == nil {
			err = r.Bind("two\nlines", false, []string{"x"})
		}
		for err == nil {
			_, err = r.ReadRecord(make([]float32, 1))
		}
		if !strings.HasPrefix(err.Error(), want) {
			t.Errorf("sheet %v: got %q, want the prefix %q", isSheet, err, want)
		}
	}
}
