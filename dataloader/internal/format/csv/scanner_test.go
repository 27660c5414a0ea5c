package csv

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// FuzzScannerMatchesEncodingCSV compares records, lines and errors with encoding/csv, for every separator.
func FuzzScannerMatchesEncodingCSV(f *testing.F) {
	for _, seed := range []string{
		"a,b\n1,2\n", "a,b\r\n\r\n1,\r\n,\r", "\"a\",\"b,c\"\n\"1\"\"2\",\"x\r\ny\"\n,z", "a\"b,c\n", "\"a\"b\n", "a\n\"b", "a\n\"b\n", "\"\"", "\n\n\"\n\n\",\n", "\r\r\n\r",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, content string) {
		for _, separator := range separators {
			content := strings.ReplaceAll(content, ",", separator)
			compareFields(t, content, separator)
			compareLenient(t, content, separator)
		}
	})
}

func compareFields(t *testing.T, content string, separator string) {
	want := csv.NewReader(strings.NewReader(content))
	want.FieldsPerRecord, want.Comma = -1, rune(separator[0])
	got := scanner{separator: separator, in: iotest.OneByteReader(strings.NewReader(content))}
	for {
		wantFields, wantErr := want.Read()
		gotFields, gotErr := got.read()
		if !sameError(gotErr, wantErr) {
			t.Fatalf("error %v, encoding/csv has %v", gotErr, wantErr)
		}
		if wantErr != nil {
			return
		}
		if !slices.Equal(gotFields, wantFields) {
			t.Fatalf("%q, encoding/csv has %q", gotFields, wantFields)
		}
		for i := range wantFields {
			if line, _ := want.FieldPos(i); got.lineOf(i) != line {
				t.Fatalf("field %d of %q starts on line %d, encoding/csv has %d", i, gotFields, got.lineOf(i), line)
			}
		}
	}
}

// compareLenient checks that lenient quoting parses valid CSV identically, and terminates on any other input.
func compareLenient(t *testing.T, content string, separator string) {
	strict := scanner{separator: separator, in: strings.NewReader(content)}
	lenient := scanner{separator: separator, in: iotest.OneByteReader(strings.NewReader(content)), lenient: true}
	isStandard := true
	for {
		want, wantErr := strict.read()
		got, err := lenient.read()
		isStandard = isStandard && (wantErr == nil || errors.Is(wantErr, io.EOF))
		if isStandard && (!slices.Equal(got, want) || !errors.Is(err, wantErr)) {
			t.Fatalf("%q, %v; with strict quotes %q, %v", got, err, want, wantErr)
		}
		if errors.Is(err, io.EOF) {
			return
		}
	}
}

// sameError reports whether two errors are equivalent. It ignores the column, which csv.Reader computes differently at
// the end of a file.
func sameError(a, b error) bool {
	var x, y *csv.ParseError
	if errors.As(a, &x) && errors.As(b, &y) {
		return x.Line == y.Line && x.StartLine == y.StartLine && errors.Is(x.Err, y.Err)
	}
	return errors.Is(a, b)
}

// Records may straddle a chunk boundary at any offset, and a few are larger than a chunk.
func TestRecordsCrossChunks(t *testing.T) {
	var text strings.Builder
	var want []string
	for i := range 20_000 {
		field := fmt.Sprintf("%d \"quoted\",\nand %s", i, strings.Repeat("x", i%50))
		if i%5000 == 4999 {
			field += strings.Repeat("y", 3*tabular.BufferBytes)
		}
		want = append(want, field)
		fmt.Fprintf(&text, "plain,%s\r\n", `"`+strings.ReplaceAll(field, `"`, `""`)+`"`)
	}
	s := scanner{separator: ",", in: strings.NewReader(text.String())}
	for i, field := range want {
		fields, err := s.read()
		if err != nil || len(fields) != 2 || fields[1] != field || s.lineOf(0) != 2*i+1 {
			t.Fatalf("record %d on line %d: %.100q, %v", i, s.lineOf(0), fields, err)
		}
	}
	if _, err := s.read(); !errors.Is(err, io.EOF) {
		t.Errorf("after the last record: %v", err)
	}
}

func TestScannerReturnsReadError(t *testing.T) {
	readErr := errors.New("broken")
	r := scanner{separator: ",", in: io.MultiReader(strings.NewReader("a,b\nc"), iotest.ErrReader(readErr))}
	if fields, err := r.read(); err != nil || len(fields) != 2 {
		t.Errorf("complete record: %q, %v", fields, err)
	}
	if fields, err := r.read(); !errors.Is(err, readErr) {
		t.Errorf("incomplete record: %q, %v", fields, err)
	}
}

// BenchmarkFields compares the scanner with encoding/csv, without parsing values.
func BenchmarkFields(b *testing.B) {
	content := tableCSV(100_000)
	b.Run("here", func(b *testing.B) {
		b.SetBytes(int64(len(content)))
		for b.Loop() {
			r := scanner{separator: ",", in: strings.NewReader(content)}
			for err := error(nil); err == nil; {
				_, err = r.read()
			}
		}
	})
	b.Run("encoding-csv", func(b *testing.B) {
		b.SetBytes(int64(len(content)))
		for b.Loop() {
			r := csv.NewReader(strings.NewReader(content))
			r.ReuseRecord = true
			for err := error(nil); err == nil; {
				_, err = r.Read()
			}
		}
	})
}

func TestStrayQuotes(t *testing.T) {
	for content, want := range map[string][]string{
		"27\" monitor,1\n":            {`27" monitor`, "1"},
		"\"27\" monitor\",1\n":        {`27" monitor`, "1"},
		"\"Big Boy\" burger,1\n":      {`"Big Boy" burger`, "1"},
		"the \"Big Boy\",1\n":         {`the "Big Boy"`, "1"},
		"1, \"a, b\" ,2\n":            {"1", "a, b", "2"},
		"\"a\"\"b\",\"c\nd\"\r\n":     {`a"b`, "c\nd"},
		"\"5\" x 7\",\"5\"\" x 7\"\n": {`5" x 7`, `5" x 7`},
		"\"\",\" \"\n":                {"", " "},
	} {
		r := scanner{separator: ",", lenient: true, in: iotest.OneByteReader(strings.NewReader(content + "next,1\n"))}
		if got, err := r.read(); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v; want %q", content, got, err, want)
		}
		if got, err := r.read(); err != nil || !slices.Equal(got, []string{"next", "1"}) {
			t.Errorf("after %q: %q, %v", content, got, err)
		}
	}
}

// An unclosed quote invalidates only its own record: the lines up to the next quote are not lost, and are not merged
// into a record that happens to have the right number of fields.
func TestUnclosedQuoteInvalidatesOneRecord(t *testing.T) {
	for name, broken := range map[string]string{"up to a later quote": "\"desk,1\n", "up to a closing quote": "\"desk,1\n", "alone": "\",3\n"} {
		content := "item,price\nlamp,1\n" + broken + "chair,2\n" + strings.Repeat("shelf,4\n", 100)
		if name != "alone" {
			content += "\"table\",5\n"
		}
		r, err := NewReader("a.csv", strings.NewReader(content), newestRules, tabular.FileOptions{})
		if err != nil {
			t.Fatal(err)
		}
		records, invalid := 0, 0
		for err == nil || !errors.Is(err, io.EOF) {
			_, err = r.ReadStrings()
			switch record := (*tabular.RecordError)(nil); {
			case err == nil:
				records++
			case errors.As(err, &record):
				invalid++
				if !strings.HasPrefix(err.Error(), "a.csv:") {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
		if want := strings.Count(content, "\n") - 2; records != want || invalid != 1 {
			t.Errorf("%s: %d valid and %d invalid records, want %d and 1", name, records, invalid, want)
		}
	}
}

func TestAppendFieldsEqualsSplit(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for length := range 300 {
		line := make([]byte, length)
		for i := range line {
			line[i] = ",,,-a\x00\xac"[random.IntN(7)]
		}
		if got, want := appendFields(nil, string(line), ','), strings.Split(string(line), ","); !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
}
