package dataloader

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/format/jsonl"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
)

// A field may be missing from some records or whole files, and may first appear late.
func TestJSONFieldsMayBeMissing(t *testing.T) {
	first := writeFile(t, "a.jsonl", `{"x": 1, "y": "a", "tags": ["p", {"q": 1}]}`+"\n\n"+`{"y": "b", "x": -2.5e0, "city": "Oslo"}`+"\n")
	second := writeFile(t, "b.ndjson.gz", `{"x":3,"y":"a"}`)
	d := Description{Files: []File{first, second}, Label: "y", Ignore: []string{"tags"}, Categories: []string{"city"}, Normalize: "none", Holdout: 0.5}
	d.Test = []File{writeFile(t, "c.jsonl", `{"x": 4, "y": "b", "city": null}`)}
	got := load(t, d)
	all := got.sets[0].Block(0, 3)
	if !slices.Equal(all.Features, []float32{1, -2.5, 3}) || !slices.Equal(all.Labels, []int32{0, 1, 0}) {
		t.Errorf("features %v, labels %v", all.Features, all.Labels)
	}
	if c := all.Categories; c[0] != c[2] || c[0] == c[1] {
		t.Errorf("categories %v: the first and the last record have no city", c)
	}
	columns, rows := firstStrings(t, first.Path, 5)
	if !slices.Equal(columns, []string{"x", "y", "tags", "city"}) || !slices.Equal(rows[0], []string{"1", "a", ""}) {
		t.Errorf("%q %q", columns, rows)
	}
}

// A field that differs from a requested column only in case is an error. Otherwise all its values would be read as
// missing.
func TestFieldCaseMismatchIsRejected(t *testing.T) {
	for content, want := range map[string]string{
		`{"city": "Oslo"}` + "\n" + `{"size": "L", "late": 1}`: "",
		`{"city": "Oslo", "City": 7, "size": null}`:            "",
		`{"city": "Oslo"}` + "\n" + `{"City": "Rome"}`:         `a.jsonl:2: the record has no column "city", and names are case-sensitive; rename "City" to "city"`,
	} {
		err := ReadRecords(t.Context(), openBytes([]byte(content)), "a.jsonl", []string{"city", "size"}, nil, nil, false, func(string) {}, func([]string, func(int, error) error) error { return nil })
		if (err == nil && want != "") || (err != nil && err.Error() != want) {
			t.Errorf("%s: %v, want %q", content, err, want)
		}
	}
}

// Some programs write NaN and Infinity, which are not valid JSON.
func TestJSONNaNIsMissing(t *testing.T) {
	content := `{"x": NaN, "n": 1}` + "\n" + `{"x": -Infinity, "n": 2}` + "\n" + `{"x": [NaN, 1.5], "n": 3}`
	var got []string
	err := ReadRecords(t.Context(), openBytes([]byte(content)), "a.jsonl", []string{"x", "n"}, nil, nil, false, func(string) {}, func(fields []string, _ func(int, error) error) error {
		got = append(got, strings.Join(fields, " "))
		return nil
	})
	if want := []string{" 1", "-Infinity 2", "|1.5 3"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v, want %q", got, err, want)
	}
	edition1 := jsonl.NewReader("a.jsonl", strings.NewReader(content))
	if _, err := edition1.ReadStrings(); err == nil || !strings.Contains(err.Error(), `"NaN" is not a JSON value`) {
		t.Errorf("edition 1 must reject NaN, got error %v", err)
	}
}

func TestInvalidJSONLinesAreRejected(t *testing.T) {
	valid := `{"x": 1, "y": "a"}` + "\n"
	checkRejected(t, []invalidFile{
		{"a.jsonl", valid + `{"x": [1], "y": "b"}`, "a.jsonl:2: column x: expected a number, got a list; add the column to 'ignore', or add each(COLUMN) to 'categories'"},
		{"a.jsonl", valid + `{"x": {"a": [1]}, "y": "b"}`, "a.jsonl:2: column x: the value is a struct, not a scalar; leave the column out"},
		{"a.jsonl", valid + `{"x": [1 2], "y": "b"}`, "a.jsonl:2:10: expected a comma or ] after a list element"},
		{"a.jsonl", valid + `{"y": "b"}`, "a.jsonl:2: column x: the value is missing"},
		{"a.jsonl", valid + `{"x": 1 "y": "b"}`, `a.jsonl:2:9: expected a comma or } after the value of field "x"`},
		{"a.jsonl", valid + `{"x": 1, "x": 2}`, "a.jsonl:2: duplicate column x"},
		{"a.jsonl", valid + `{"x": 01}`, `a.jsonl:2:7: "01" is not a JSON value`},
		{"a.jsonl", valid + `{"x": "1`, `a.jsonl:2:7: unterminated string`},
		{"a.jsonl", valid + `{"x": "a", "y": "b"}`, `a.jsonl:2: column x: "a" is not a number`},
		{"a.jsonl", `[{"x": 1}]`, `a.jsonl:1:1: "[{\"x\": 1}]" is not an object; JSON Lines needs one object per line, such as {"a": 1}`},
		{"a.jsonl", valid + strings.Repeat(" ", 2*tabular.MaxRecordBytes) + valid, "a.jsonl, after line 1: the line is longer than 1 MiB"},
		{"a.jsonl", valid + `{"late": 1}`, "a.jsonl:1: column late: the value is missing"},
		{"a.jsonl", `{"x": 1, "Y": "a"}`, `a.jsonl has no column "y" (did you mean "Y"?`},
		{"a.jsonl", "", "a.jsonl: no records"},
	})
}

func FuzzJSON(f *testing.F) {
	for _, seed := range []string{
		`{"a": 1, "b": "x\n\u00e9", "c": null}`, `{"a":-0.5e+3,"b":[1,{"c":"]"}],"":true}`, "{}", `{"a":"` + "\x80" + `"}`, `{"a":1} 2`, `{"a":1,}`, "{\"a\":\t false }", `{"a":"\"}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, line string) {
		checkRows(t, func() (*tabular.RowReader, error) { return jsonl.NewReader("fuzz", strings.NewReader(line)), nil })
	})
}

func TestFileWithAColumnInAnotherCaseIsRefused(t *testing.T) {
	const want = `b.jsonl: no record has the column "spend", only "Spend"`
	first := writeFile(t, "a.jsonl", `{"spend": 1, "y": "a"}`+"\n"+`{"spend": 2, "y": "b"}`)
	files := []File{first, writeFile(t, "b.jsonl", `{"Spend": 3, "y": "a"}`)}
	read := func(source Source, columns ...string) error {
		return source.Read(t.Context(), openFile, columns, func([]string, *Place) error { return nil })
	}
	if err := read(Source{Files: files}, "spend"); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Read: got %v, want %s", err, want)
	}
	imputed := Description{Edition: edition.Newest, Files: files, Label: "y", Holdout: 0.5, Missing: map[string]string{AllColumns: "mean"}}
	if _, _, err := Describe(t.Context(), openFile, imputed); err == nil || !strings.Contains(err.Error(), "one spelling") {
		t.Errorf("Describe: got %v", err)
	}
	both := []File{first, writeFile(t, "b.jsonl", `{"Spend": 3, "spend": 4}`+"\n"+`{"Spend": 5}`)}
	for name, err := range map[string]error{
		"unused column":   read(Source{Files: files}, "y"),
		"two columns":     read(Source{Files: both}, "spend"),
		"earlier edition": read(Source{Files: files, Edition: edition.CompleteTables - 1}, "spend"),
	} {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
