package dataloader

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"golang.org/x/text/encoding/unicode"

	"github.com/weir-ml/weir/internal/edition"
)

// sampleRow is a record that the test writes in many dialects.
type sampleRow struct {
	Size  *float64 `parquet:"size,optional"`
	Code  *int64   `parquet:"code,optional"`
	Label *string  `parquet:"label,optional"`
	Item  *string  `parquet:"item,optional"`
}

// randomTable returns records with missing values and strings that need escaping.
func randomTable(random *rand.Rand) []sampleRow {
	values := []string{`27" monitor`, "a, b", "c;d", "e\tf", "two\nlines", `"quoted"`, "Zürich", "plain", "x|y", `""`, "a b"}
	classes := []string{"yes", "no", "don't know"}
	table := make([]sampleRow, 40+random.IntN(40))
	for i := range table {
		r := &table[i]
		if random.IntN(8) > 0 {
			r.Size = new(float64(random.IntN(2000)-1000) / 8)
		}
		if random.IntN(8) > 0 {
			r.Code = new(int64(random.IntN(9)))
		}
		if random.IntN(8) > 0 {
			r.Item = new(values[random.IntN(len(values))])
		}
		if random.IntN(20) > 0 {
			r.Label = new(classes[random.IntN(len(classes))])
		}
	}
	return table
}

// fileStyle is one way to write a table to a file.
type fileStyle struct {
	separator            string
	lineEnd              string
	quoteAll             bool // Otherwise only fields that need it are quoted.
	bareQuotes           bool // Quotes inside an unquoted field are not escaped.
	marker, stringMarker string
	prefix, suffix       string // prefix of the first line; suffix of every line
	compressed           bool
	utf16                bool // UTF-16
}

func randomStyle(random *rand.Rand) fileStyle {
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	style := fileStyle{
		separator: pick(",", ";", "\t"), lineEnd: pick("\n", "\r\n"), quoteAll: random.IntN(3) == 0, bareQuotes: random.IntN(2) == 0,
		marker: pick("", "NA", "null", "?", "-", "N/A"), stringMarker: pick("", "NA", "<NA>", "NULL"), prefix: pick("", "\ufeff"), compressed: random.IntN(3) == 0, utf16: random.IntN(5) == 0,
	}
	if random.IntN(3) == 0 {
		style.suffix = strings.Repeat(style.separator, 1+random.IntN(3))
	}
	return style
}

func (s fileStyle) csv(table []sampleRow) []byte {
	var text strings.Builder
	text.WriteString(s.prefix)
	field := func(value string) string {
		needsQuotes := strings.Contains(value, s.separator) || strings.Contains(value, "\n") || strings.HasPrefix(value, `"`)
		if s.quoteAll || needsQuotes || (!s.bareQuotes && strings.Contains(value, `"`)) {
			return `"` + strings.ReplaceAll(value, `"`, `""`) + `"`
		}
		return value
	}
	line := func(values ...string) {
		for i := range values {
			values[i] = field(values[i])
		}
		text.WriteString(strings.Join(values, s.separator) + s.suffix + s.lineEnd)
	}
	line("size", "code", "label", "item")
	for _, r := range table {
		size, code, label, item := s.marker, s.marker, s.stringMarker, s.stringMarker
		if r.Size != nil {
			size = strconv.FormatFloat(*r.Size, 'f', -1, 64)
		}
		if r.Code != nil {
			code = strconv.FormatInt(*r.Code, 10)
		}
		if r.Label != nil {
			label = *r.Label
		}
		if r.Item != nil {
			item = *r.Item
		}
		line(size, code, label, item)
	}
	return []byte(text.String())
}

func (s fileStyle) jsonLines(table []sampleRow) []byte {
	var text bytes.Buffer
	text.WriteString(s.prefix)
	for _, r := range table {
		record := map[string]any{"size": r.Size, "code": r.Code, "label": r.Label, "item": r.Item}
		for _, column := range []string{"size", "code", "label", "item"} {
			if value := reflect.ValueOf(record[column]); value.IsNil() && s.marker != "" && (column == "size" || column == "code") {
				record[column] = s.marker
			} else if value.IsNil() && s.stringMarker == "" {
				delete(record, column)
			}
		}
		line, err := json.Marshal(record)
		if err != nil {
			panic(err) // These values always marshal.
		}
		text.Write(append(line, '\n'))
	}
	return text.Bytes()
}

// Quoting, line endings, separators, byte order marks, missing-value markers, compression and format must not change a
// single bit of the table.
func TestFileStylesYieldIdenticalTables(t *testing.T) {
	dir := t.TempDir()
	for seed := range uint64(25) {
		random := rand.New(rand.NewPCG(seed, 0))
		table := randomTable(random)
		d := Description{
			Edition: edition.Newest, Label: "label", Categories: []string{"item", "code"}, Missing: map[string]string{"size": "mean"}, MissingIndicator: true,
			Holdout: 0.3, Seed: seed, BadRecords: len(table),
		}
		read := func(name string, content []byte) loadedData {
			path := filepath.Join(dir, fmt.Sprintf("%d-%s", seed, name))
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}
			d.Files = []File{{Path: path}}
			return load(t, d)
		}
		var plain bytes.Buffer
		w := csv.NewWriter(&plain)
		for record := range slices.Values(readAll(t, fileStyle{separator: ",", lineEnd: "\n"}.csv(table))) {
			w.Write(record) // to memory: cannot fail
		}
		w.Flush()
		want := read("plain.csv", plain.Bytes())

		var columns bytes.Buffer
		if err := parquet.Write(&columns, table); err != nil {
			t.Fatal(err)
		}
		for name, got := range map[string]loadedData{
			"a.parquet": read("a.parquet", columns.Bytes()), "a.jsonl": read("a.jsonl", randomStyle(random).jsonLines(table)),
		} {
			if !reflect.DeepEqual(got, want) {
				t.Errorf("seed %d, %s: %+v, want %+v", seed, name, got.schema, want.schema)
			}
		}
		for range 4 {
			w := randomStyle(random)
			content := w.csv(table)
			if w.utf16 {
				var err error
				content = bytes.TrimPrefix(content, []byte("\ufeff"))
				if content, err = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(content); err != nil {
					t.Fatal(err)
				}
			}
			if w.compressed {
				content = gzipped(t, content)
			}
			if got := read("a.csv", content); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, %+v: %+v, want %+v in\n%s", seed, w, got.schema, want.schema, w.csv(table))
			}
		}
	}
}

func readAll(t *testing.T, content []byte) [][]string {
	t.Helper()
	records, err := csv.NewReader(bytes.NewReader(content)).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	return records
}
