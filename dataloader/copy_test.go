package dataloader

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/datatype"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
)

// copyTable writes all columns of a source in the format of a file name, in small sections.
func copyTable(ctx context.Context, open Opener, source Source, to string) (content []byte, c *Copy, err error) {
	names, err := source.Names(ctx, open)
	if err != nil {
		return nil, nil, err
	}
	if c, err = source.PlanCopy(ctx, open, names, to); err != nil {
		return nil, nil, err
	}
	encoder, err := NewEncoder(to, c.Fields, source.Markers())
	if err != nil {
		return nil, nil, err
	}
	write := func(section []byte, err error) error {
		content = append(content, section...)
		return err
	}
	err = c.Read(ctx, open, nil, func(fields []string, _ *Place) error {
		if err := encoder.Add(fields); err != nil || encoder.Records%550 != 0 {
			return err
		}
		return write(encoder.Section())
	})
	if err == nil {
		err = write(encoder.Section())
	}
	if err == nil {
		err = write(encoder.End())
	}
	return content, c, err
}

// preparedSource returns the table of the files 1.EXTENSION, 2.EXTENSION and so on.
func preparedSource(t testing.TB, extension string, contents ...[]byte) (Source, Opener) {
	t.Helper()
	var files []File
	byPath := make(map[string][]byte)
	for i, content := range contents {
		files = append(files, File{Path: fmt.Sprintf("%d.%s", i+1, extension)})
		byPath[files[i].Path] = content
	}
	open := func(_ context.Context, path string) (Input, error) {
		return memoryInput{bytes.NewReader(byPath[path])}, nil
	}
	files, _, err := Preparation{}.Prepare(t.Context(), open, files)
	if err != nil {
		t.Fatal(err)
	}
	return Source{Files: files}, open
}

// typedFile returns a Parquet file whose column x has the given values in their JSON form.
func typedFile(t *testing.T, kind datatype.Type, values ...string) []byte {
	t.Helper()
	return encodeAll(t, "a.parquet", []Field{tabular.JSONField("x", &kind)}, slices.Collect(slices.Chunk(values, 1)), 10)
}

// describeCopy copies a table with one column to Parquet. It returns the type, values and notes of the copy, or the error.
func describeCopy(t *testing.T, source Source, open Opener) string {
	t.Helper()
	content, plan, err := copyTable(t.Context(), open, source, "b.parquet")
	if err != nil {
		return err.Error()
	}
	source, open = preparedSource(t, "parquet", content)
	_, written, err := copyTable(t.Context(), open, source, "c.parquet")
	if err != nil {
		t.Fatal(err)
	}
	parts := []string{tabular.JSONType(written.Fields[0]).String()}
	if err := written.Read(t.Context(), open, nil, func(fields []string, _ *Place) error {
		parts = append(parts, fields[0])
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return strings.Join(append(parts, plan.Notes...), " / ")
}

func TestFilesOfATableWidenTheirTypes(t *testing.T) {
	type typ = datatype.Type
	int32s, int64s := typ{Kind: datatype.Integer, Bits: 32}, typ{Kind: datatype.Integer, Bits: 64}
	doubles, texts := typ{Kind: datatype.Float, Bits: 64}, typ{Kind: datatype.String}
	millis, nanos := typ{Kind: datatype.Timestamp, Decimals: 3}, typ{Kind: datatype.Timestamp, Decimals: 9}
	list := func(element typ) typ { return typ{Kind: datatype.List, Children: []*typ{&element}} }
	object := func(name string, field typ) typ {
		field.Name, field.Required = name, true
		return typ{Kind: datatype.Struct, Children: []*typ{&field}}
	}
	for _, c := range []struct {
		first, second typ
		a, b, want    string
	}{
		{int32s, int64s, "1", "9007199254740993", "int64 / 1 / 9007199254740993"},
		{int64s, doubles, "1", "2.5", "float64 / 1.0 / 2.5"},
		{typ{Kind: datatype.Float, Bits: 32}, doubles, "0.1", "NaN", "float64 / 0.10000000149011612 / NaN"},
		{int32s, typ{Kind: datatype.Integer, Bits: 32, Unsigned: true}, "-1", "4294967295", "int64 / -1 / 4294967295"},
		{int64s, typ{Kind: datatype.Integer, Bits: 64, Unsigned: true}, "-1", "18446744073709551615", "decimal(20, 0) / -1 / 18446744073709551615"},
		{int32s, typ{Kind: datatype.Decimal, Precision: 3, Decimals: 2}, "7", "1.10", "decimal(12, 2) / 7.00 / 1.10"},
		{typ{Kind: datatype.Null}, texts, "", `""`, `string /  / ""`},
		{typ{Kind: datatype.Date}, millis, `"2026-05-01"`, "", `timestamp[ms] / "2026-05-01 00:00:00" / `},
		{millis, nanos, `"2026-05-01 00:00:00.5"`, "", `timestamp[ns] / "2026-05-01 00:00:00.5" / `},
		{millis, nanos, `"9999-12-31 00:00:00"`, "", `timestamp[us] / "9999-12-31 00:00:00" / `},
		{typ{Kind: datatype.Duration}, typ{Kind: datatype.Duration, Decimals: 3}, "90", "90000", "duration[ms] / 90000 / 90000"},
		{list(typ{Kind: datatype.Duration}), list(typ{Kind: datatype.Duration, Decimals: 3}), "[1]", "[1000]", "list<duration[ms]> / [1000] / [1000]"},
		{list(typ{Kind: datatype.Null}), list(doubles), "[]", "[null,0.5]", "list<float64> / [] / [null,0.5]"},
		{object("a", int32s), object("b", texts), `{"a":1}`, `{"b":""}`, `struct<a: int32, b: string> / {"a":1,"b":null} / {"a":null,"b":""}`},

		{int64s, doubles, "9007199254740993", "2.5", `string / "9007199254740993" / "2.5" / 1.parquet, row 0 (row group 0): column x: ` +
			`"9007199254740993" cannot be stored as float64, which other values need; the column is written as strings`},
		{texts, list(texts), `"a|b"`, `["c","d"]`, `string / "a|b" / "c|d" / 2.parquet: column x: its type differs from that in earlier files: ` +
			"string and list<string> have no common type; the column is written as strings"},
		{object("a", int32s), object("a", texts), "", "", "2.parquet: column x: its type differs from that in earlier files: " +
			"int32 and string have no common type; write JSON Lines, or leave the column out"},
	} {
		source, open := preparedSource(t, "parquet", typedFile(t, c.first, c.a), typedFile(t, c.second, c.b))
		if got := describeCopy(t, source, open); got != c.want {
			t.Errorf("%s and %s:\n got %s\nwant %s", &c.first, &c.second, got, c.want)
		}
	}
}

func TestCopyOfInt96Times(t *testing.T) {
	source, open := preparedSource(t, "parquet", int96File(t, "9999-12-31T23:59:59.999999Z"))
	if got, want := describeCopy(t, source, open), `timestamp[us, UTC] / "9999-12-31T23:59:59.999999Z"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestDurationsHaveOneUnitInTraining(t *testing.T) {
	source, open := preparedSource(t, "parquet",
		typedFile(t, datatype.Type{Kind: datatype.Duration}, "90", "0"), typedFile(t, datatype.Type{Kind: datatype.Duration, Decimals: 3}, "90000"))
	var got []float32
	bind := func(l *tabular.Layout) error { return l.Bind("", false, []string{"x"}) }
	for _, f := range source.Files {
		if _, err := scan(t.Context(), open, f, tabular.Rules{Edition: edition.Newest}, bind, func(b *tabular.Block) error {
			got = append(got, b.Features...)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	if want := []float32{90000, 0, 90000}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCopyOfAFileConvertsItsDurations(t *testing.T) {
	source, open := preparedSource(t, "parquet",
		typedFile(t, datatype.Type{Kind: datatype.Duration}, "90"), typedFile(t, datatype.Type{Kind: datatype.Duration, Decimals: 3}, "1"))
	var copied bytes.Buffer
	if err := source.Files[0].Copy(t.Context(), open, &copied); err != nil {
		t.Fatal(err)
	}
	source, open = preparedSource(t, "parquet", copied.Bytes())
	if got, want := describeCopy(t, source, open), "duration[ms] / 90000"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestPrintedFloatsOfCSVStayFloats(t *testing.T) {
	for values, want := range map[string]string{
		"3.0\n-1.2654214710460525": "float64 / 3.0 / -1.2654214710460525",
		"1.10\n2.50":               "decimal(18, 2) / 1.10 / 2.50",
		"1.1\n1.10":                `string / "1.1" / "1.10"`,
		"0.5\n9007199254740993":    `string / "0.5" / "9007199254740993"`,
	} {
		source, open := preparedSource(t, "csv", []byte("x\n"+values))
		if got := describeCopy(t, source, open); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func jsonColumn(values ...string) (content []byte) {
	for _, value := range values {
		content = fmt.Appendf(content, "{\"x\":%s}\n", value)
	}
	return content
}

func TestJSONGetsTypesInParquet(t *testing.T) {
	for _, c := range [][3]string{
		{"1.0", "0.30000000000000004", "float64 / 1.0 / 0.30000000000000004"},
		{"1", "18446744073709551615", "uint64 / 1 / 18446744073709551615"},
		{`""`, `"\ud83d\ude00\n"`, `string / "" / "😀\n"`},
		{`["a|b", " c"]`, "[]", `list<string> / ["a|b"," c"] / []`},
		{`[{"role": "user"}]`, `[{"score": NaN}, null]`, `list<struct<role: string, score: float64>> / ` +
			`[{"role":"user","score":null}] / [{"role":null,"score":NaN},null]`},
		{"1", `"a"`, `string / "1" / "a" / 1.jsonl:2: column x: "a" is a string, but an earlier value is a number; the column is written as strings`},
		{`{"a": "b"}`, `{"a": [1]}`, `1.jsonl:2: column x: field a: "[1]" is a list, but an earlier value is a string; write JSON Lines, or leave the column out`},
		{"[[0.5]]", "[[9007199254740993]]", "1.jsonl:2: column x: the numbers need a float, which would round 9007199254740993; " +
			"write JSON Lines, or leave the column out"},
		{"{}", "null", "1.jsonl: column x: an object is empty in every record, but a Parquet struct needs a field; write JSON Lines, or leave the column out"},
	} {
		source, open := preparedSource(t, "jsonl", jsonColumn(c[0], c[1]))
		if got := describeCopy(t, source, open); got != c[2] {
			t.Errorf("%s and %s:\n got %s\nwant %s", c[0], c[1], got, c[2])
		}
	}
}

func TestCopyToTextFormats(t *testing.T) {
	mixed := jsonColumn("1.10", `""`, "null", `["a", 2]`, `{"a": [{}]}`)
	binary := typedFile(t, datatype.Type{Kind: datatype.Bytes}, `"YWI="`, `"/9g="`)
	for _, c := range []struct {
		from     string
		content  []byte
		to, want string
	}{
		{"jsonl", mixed, "b.jsonl", string(mixed)},
		{"jsonl", mixed, "b.csv", "x\n1.10\n\"\"\n\"\"\na|2\n\"{\"\"a\"\": [{}]}\"\n"},
		{"json", []byte("[{\"x\": {\r\n  \"a\": \" b \"\r\n}}]"), "b.jsonl", `" b "`},
		{"jsonl", jsonColumn("[]", `["a|b"]`), "b.csv", `1.jsonl:2: column x: the element "a|b" contains |`},
		{"parquet", binary, "b.csv", "1.parquet, row 1 (row group 0): column x: the value has bytes that are not UTF-8"},
		{"parquet", binary, "b.jsonl", "1.parquet, row 1 (row group 0): column x: the value has bytes that are not UTF-8"},
		{"parquet", typedFile(t, datatype.Type{Kind: datatype.Float, Bits: 32}, "2", "0.1", "NaN"), "b.jsonl", string(jsonColumn("2.0", "0.1", "null"))},
		{"parquet", typedFile(t, datatype.Type{Kind: datatype.Bytes}, `"YWI="`, `""`, ""), "b.jsonl", string(jsonColumn(`"ab"`, `""`, "null"))},
		{"csv", []byte(",a\n0,1\n"), "b.csv", "Unnamed: 0,a\n0,1\n"},
		{"csv", []byte(",Unnamed: 0\n0,1\n"), "b.jsonl", `{"Unnamed: 0.1":0,"Unnamed: 0":1}`},
	} {
		source, open := preparedSource(t, c.from, c.content)
		got, _, err := copyTable(t.Context(), open, source, c.to)
		if err != nil {
			got = []byte(err.Error())
		}
		if !strings.Contains(string(got), c.want) || bytes.Contains(got, []byte("\r")) {
			t.Errorf("%s to %s: got %q, want %q", c.from, c.to, got, c.want)
		}
	}
}

func TestJSONInputsOfAModelSurviveCSV(t *testing.T) {
	source, open := preparedSource(t, "jsonl", jsonColumn("[]", "[6]"))
	source.JSON = []string{"x"}
	if got, _, err := copyTable(t.Context(), open, source, "b.csv"); err != nil || string(got) != "x\n[]\n[6]\n" {
		t.Errorf("got %q, error %v", got, err)
	}
}

// Whatever Weir copies from a file, a second copy has the same bytes.
func FuzzCopy(f *testing.F) {
	lines := jsonColumn(`[{"role": "user", "n": [1, 2.5]}, null]`, "[]", "null")
	source, open := preparedSource(f, "jsonl", lines)
	table, _, err := copyTable(f.Context(), open, source, "b.parquet")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(lines)
	f.Add(table)
	f.Fuzz(func(t *testing.T, content []byte) {
		extension := "jsonl"
		if bytes.HasPrefix(content, []byte("PAR1")) {
			extension = "parquet"
		}
		source, open := preparedSource(t, extension, content)
		first, _, err := copyTable(t.Context(), open, source, "b.parquet")
		if err != nil {
			return
		}
		source, open = preparedSource(t, "parquet", first)
		if second, _, err := copyTable(t.Context(), open, source, "c.parquet"); err != nil || !bytes.Equal(first, second) {
			t.Errorf("the second copy differs; error %v", err)
		}
	})
}
