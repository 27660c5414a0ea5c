package dataloader

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/edit"
)

func gzipped(t *testing.T, content []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// Compression, text encoding and Parquet are detected from the content, regardless of the file name.
func TestContentOverridesExtension(t *testing.T) {
	content, err := os.ReadFile("testdata/types.csv")
	if err != nil {
		t.Fatal(err)
	}
	lines, err := os.ReadFile("testdata/types.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	columns, err := os.ReadFile("testdata/types.parquet")
	if err != nil {
		t.Fatal(err)
	}
	utf16Content, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(content)
	if err != nil {
		t.Fatal(err)
	}
	d := Description{
		Edition: edition.Newest, Files: []File{{Path: "testdata/types.csv"}}, Label: "label", Categories: []string{"city"}, Ignore: []string{"when", "day"},
		Holdout: 0.3, Seed: 1,
	}
	want := load(t, d)
	for name, content := range map[string][]byte{
		"compressed.csv": gzipped(t, content), "plain.csv.gz": content, "zstd.csv": zstdCompress(t, content), "GZIP.CSV.GZ": gzipped(t, content), "A.TSV": content,
		"parquet.csv": columns, "wide.csv": utf16Content, "mark.jsonl": append([]byte("\ufeff"), lines...), "lines.ndjson": gzipped(t, lines),
	} {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		d.Files, d.Ignore = []File{{Path: path}}, d.Ignore[:2]
		if name == "parquet.csv" {
			d.Ignore = append(d.Ignore, "list") // Only the Parquet file has this column.
		}
		if got := load(t, d); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", name, got.schema, want.schema)
		}
	}
}

func TestUnsupportedContentIsIdentified(t *testing.T) {
	checkRejected(t, []invalidFile{
		{"a.csv", "PK\x03\x04\x14\x00\x08\x00[Content_Types].xml", "a.csv is an Excel file; rename it to end in .xlsx"},
		{"a.jsonl", "PK\x03\x04\x14\x00\x08\x00mimetypeapplication/vnd.oasis.opendocument.spreadsheet", "a.jsonl is a spreadsheet"},
		{"a.csv", "PK\x03\x04\x14\x00\x08\x00a.csv", "a.csv is a ZIP archive; rename it to end in .zip"},
		{"a.csv", "<!DOCTYPE html>\n<html>", "a.csv is an HTML page"},
		{"a.csv", "a,b\x00\n1,2\n", "a.csv is not a text file"},
	})
}

// Files are sorted in natural order, so the latest days are the last records. Empty files are skipped.
func TestFilesAreSortedNaturally(t *testing.T) {
	dir := t.TempDir()
	var files []File
	for day := range 12 {
		for name, content := range map[string]string{"day_%d.csv": fmt.Sprintf("day,y\n%d,a\n%d,b\n", day, day), "day_%d-empty.csv": ""} {
			path := filepath.Join(dir, fmt.Sprintf(name, day))
			if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			files = append(files, File{Path: path})
		}
	}
	d := Description{Edition: edition.Newest, Files: files, Label: "y", HoldOut: "last", Holdout: 2. / 12, Normalize: "none"}
	if got := load(t, d).sets[1].features; !slices.Equal(got, []float32{10, 10, 11, 11}) {
		t.Errorf("the last days are %v", got)
	}
	d.Edition = edition.First
	if got := load(t, d).sets[1].features; !slices.Equal(got, []float32{8, 8, 9, 9}) {
		t.Errorf("in edition 1, the last days are %v", got)
	}
	if _, _, err := Describe(t.Context(), openBytes(nil), Description{Files: []File{{Path: "a.csv"}, {Path: "b.csv"}}, Label: "y", Holdout: 0.5}); err == nil || !strings.Contains(err.Error(), "a.csv is empty") {
		t.Errorf("only empty files: %v", err)
	}
}

// A header in the settings is equivalent to a header line in the file.
func TestGivenHeader(t *testing.T) {
	d := Description{Edition: edition.Newest, Files: []File{writeFile(t, "a.csv", tableCSV(100))}, Label: "y", Categories: []string{"note"}, Holdout: 0.3, Seed: 1}
	want := load(t, d)
	header, records, _ := strings.Cut(tableCSV(100), "\n")
	d.Header = strings.Split(header, ",")
	for name, content := range map[string]string{"commas": records, "semicolons": strings.ReplaceAll(records, ",", ";"), "separators at the end": strings.ReplaceAll(records, "\n", ",,\n"), "lines of spaces": edit.First(records, "\n", "\n  \n") + " \n"} {
		d.Files = []File{writeFile(t, "a.csv", content)}
		got := load(t, d)
		got.schema.Read = nil // It records the header.
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", name, got.schema, want.schema)
		}
	}
	for message, content := range map[string]string{"already has a header line": tableCSV(100), "the first record has 2 values, but there are 4 columns: x, ": "1,2\n"} {
		d.Files = []File{writeFile(t, "a.csv", content)}
		if _, _, err := Describe(t.Context(), openFile, d); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("%v, want %q", err, message)
		}
	}
	p, err := Look{Header: []string{}}.Inspect(t.Context(), openFile, []string{writeFile(t, "a.csv", records).Path})
	if err != nil || !slices.Equal(p.Header, []string{"column1", "column2", "column3", "column4"}) || p.Records != 100 {
		t.Errorf("without names: %+v, %v", p, err)
	}
}

// The separator, a byte order mark and the line endings do not affect the data.
func TestSeparators(t *testing.T) {
	d := Description{Files: []File{writeFile(t, "a.csv", tableCSV(100))}, Label: "y", Categories: []string{"note"}, Holdout: 0.3, Seed: 1}
	want := load(t, d)
	withSeparator := func(separator string) string { return strings.ReplaceAll(tableCSV(100), ",", separator) }
	for name, file := range map[string]File{
		"semicolons":         writeFile(t, "a.csv", withSeparator(";")),
		"tabs":               writeFile(t, "a.csv.gz", withSeparator("\t")),
		"bars":               writeFile(t, "a.csv", withSeparator("|")),
		"named as tabs":      writeFile(t, "a.tsv", withSeparator("\t")),
		"named otherwise":    writeFile(t, "a.tsv", withSeparator(",")),
		"quotes":             writeFile(t, "a.csv", edit.First(withSeparator(";"), "x;constant", `"x";"constant"`)),
		"mark before quotes": writeFile(t, "a.csv", "\ufeff"+edit.First(withSeparator(","), "x", `"x"`)),
		"ends of lines":      writeFile(t, "a.csv", strings.ReplaceAll(withSeparator(";"), "\n", "\r\n")+"\r\n\r\n"),
	} {
		d.Files = []File{file}
		if got := load(t, d); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", name, got.schema, want.schema)
		}
	}
}

// A table reads the same in UTF-8 and in Windows-1252, even if the first accented letter is late in the file.
func TestWindows1252IsDecoded(t *testing.T) {
	for _, leadingRecords := range []int{0, 100_000} {
		utf8Text := "größe,stadt,heizung\n" + strings.Repeat("1,Oslo,gas\n2,Rom,öl\n", leadingRecords/2) + "3,Zürich,öl\n4,Köln,gas\n5,Zürich,öl\n6,Köln,gas\n"
		cp1252Text := strings.NewReplacer("ö", "\xf6", "ß", "\xdf", "ü", "\xfc").Replace(utf8Text)
		// Concatenated files may mix encodings.
		mixed := edit.First(utf8Text, "5,Zürich", "5,Z\xfcrich")
		var want *Table
		for content, line := range map[string]int{utf8Text: 0, cp1252Text: 1, mixed: leadingRecords + 4} {
			reportedLine := 0
			d := Description{
				Edition: edition.Newest, Files: []File{{Path: "a.csv"}}, Label: "heizung", Categories: []string{"stadt"}, Holdout: 0.3, HoldOut: "last",
				Foreign: func(file string, line int) { reportedLine = line },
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
			if reportedLine != line {
				t.Errorf("%.20q: first non-UTF-8 line is %d, want %d", content, reportedLine, line)
			}
		}
	}
}
