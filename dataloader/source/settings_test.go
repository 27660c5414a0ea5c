package source_test

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

func gzipOf(t *testing.T, text string) string {
	t.Helper()
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := w.Write([]byte(text))
	if err := cmp.Or(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return compressed.String()
}

// settingsCase reads files, as listed now and as recorded by a run.
type settingsCase struct {
	title       string
	files       tree
	name        string // relative to the root
	header      []string
	read        dataloader.ReadOptions
	trained     *model.ReadSettings
	want        string
	note, error string
}

func (c settingsCase) check(t *testing.T) {
	name := filepath.Join(writeTree(t, c.files), c.name)
	listing, err := source.ListAll(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	var recorded []*weirv1.InputFile
	for _, path := range listing.Paths {
		recorded = append(recorded, &weirv1.InputFile{Path: path})
	}
	if listing.Incomplete != nil { // The client refuses the submission.
		wantError(t, listing.Incomplete, cmp.Or(c.error, "no error"))
		return
	}
	for _, files := range []*source.Files{source.New(nil, nil), source.New(nil, recorded)} {
		got, err := c.records(t, files, name)
		if c.error != "" {
			wantError(t, err, c.error)
			continue
		}
		if err != nil || got.String() != c.want {
			t.Fatalf("got\n%s\nand error %v, want\n%s", got, err, c.want)
		}
		got.notes += strings.Join(listing.Warnings, "\n") // The client reports those.
		if !strings.Contains(got.notes, c.note) || (c.note == "" && got.notes != "") {
			t.Errorf("got notes %q, want %q", got.notes, c.note)
		}
	}
}

func (c settingsCase) records(t *testing.T, files *source.Files, name string) (r records, err error) {
	p := dataloader.Preparation{ReadOptions: c.read, Header: c.header, Trained: c.trained, Inputs: []string{"a", "b"}}
	table, err := files.Table(t.Context(), edition.Newest, p, name)
	if err != nil {
		return r, err
	}
	r.notes = strings.Join(table.Notes, "\n")
	s, err := dataloader.NewSource(table.Files, table.Header, nil)
	if err != nil {
		return r, err
	}
	if r.names, err = s.Names(t.Context(), files.Open); err != nil {
		return r, err
	}
	err = s.Read(t.Context(), files.Open, r.names, func(fields []string, _ *dataloader.Place) error {
		r.rows = append(r.rows, slices.Clone(fields))
		return nil
	})
	return r, err
}

func TestStatedFormat(t *testing.T) {
	as := func(format string) dataloader.ReadOptions { return dataloader.ReadOptions{Format: format} }
	ab := []string{"a", "b"}
	book := workbook(t, `<row r="1"><c r="A1" t="str"><v>a</v></c></row><row r="2"><c r="A2"><v>1</v></c></row>`)
	days := tree{"day_10": "3\t4\n", "day_2.gz": gzipOf(t, "1\t2\n"), "README": "text", "_SUCCESS": ""}
	for _, c := range []settingsCase{
		{title: "file without a format", files: days, name: "day_10", error: "read: {format: tsv}"},
		{title: "directory without a format", files: days, error: "read: {format: tsv}"},
		{title: "file", files: days, name: "day_10", header: ab, read: as("tsv"), want: "a|b\n3|4"},
		{title: "directory", files: days, header: ab, read: as("tsv"), want: "a|b\n1|2\n3|4"},
		{title: "glob", files: days, name: "day_*", header: ab, read: as("tsv"), want: "a|b\n1|2\n3|4"},
		{title: "backup", files: tree{"0": "a\n1\n", "0.bak": "a\n1\n"}, read: as("csv"), want: "a\n1", note: "skipped 0.bak"},
		{title: "beside a named table", files: tree{"0.csv": "a\n1\n", "1": "a\n2\n"}, read: as("csv"), error: "would lack 1,"},
		{title: "partitions", files: tree{"k=1/0": "a\n5\n", "k=2/0": "a\n6\n"}, read: as("csv"), want: "a|k\n5|1\n6|2"},
		{title: "tsv splits at tabs", files: tree{"0": "a,b\tc\n1,x\t2\n"}, read: as("tsv"), want: "a,b|c\n1,x|2"},
		{title: "format overrides the name", files: tree{"0.csv": `{"a":1}`}, read: as("jsonl"), want: "a\n1"},
		{title: "json", files: tree{"0": `[{"a":1},{"a":2}]`}, read: as("json"), want: "a\n1\n2"},
		{title: "libsvm", files: tree{"0.txt": "1 0:5\n"}, read: as("libsvm"), want: "label|f0\n1|5"},
		{title: "parquet", files: tree{"0": parquetOf(t, "a", "1")}, read: as("parquet"), want: "a\n1"},
		{title: "xlsx", files: tree{"0": book}, read: as("xlsx"), want: "a\n1"},
		{title: "zip", files: tree{"0": zipped(t, tree{"a.csv": "a\n1\n"})}, read: as("zip"), want: "a\n1"},
		{title: "table in a zip", files: tree{"0.zip": zipped(t, tree{"a.txt": "a\tb\n1\t2\n"})}, read: as("tsv"), want: "a|b\n1|2"},
		{title: "other table in a zip", files: tree{"0.zip": zipped(t, tree{"a.csv": "a\n1\n"})}, read: as("jsonl"), error: "the table in the archive is csv"},
		{title: "unknown format", files: days, read: as("orc"), error: "available: csv, tsv, json, jsonl"},
	} {
		t.Run(c.title, c.check)
	}
}

func TestSettingsOfTrainingFiles(t *testing.T) {
	y, yab := []string{"y"}, []string{"y", "a", "b"}
	bare := &model.ReadSettings{Header: yab, Labels: y, Format: "tsv"}
	titled := &model.ReadSettings{Labels: y, SkipRows: new(1), Separator: ";", Decimal: ","}
	renamed := &model.ReadSettings{Header: yab, Labels: y, SkipRows: new(1)}
	lines := &model.ReadSettings{Labels: y, Format: "jsonl"}
	const note, record = "no header line", "y|a|b\n1|2|3"
	for _, c := range []settingsCase{
		{title: "like the training files", trained: bare, files: tree{"0.tsv": "1\t2\t3\n"}, want: record, note: note},
		{title: "directory of bare names", trained: bare, files: tree{"0": "", "1.gz": gzipOf(t, "1\t2\t3\n")}, want: record, note: note},
		{title: "empty fields", trained: bare, files: tree{"0.tsv": "1\t\t\n"}, want: "y|a|b\n1||", note: note},
		{title: "another separator", trained: bare, files: tree{"0.csv": "1,2,3\n"}, want: record, note: note},
		{title: "without the label", trained: bare, files: tree{"0.tsv": "2\t3\n"}, want: "a|b\n2|3", note: "without the label y"},
		{title: "too many fields", trained: bare, files: tree{"0.tsv": "1\t2\t3\t4\n"}, error: "0.tsv: the first record has 4 values, but there are 3"},
		{title: "too few fields", trained: bare, files: tree{"0.tsv": "1\n"}, error: "add a header line, or set header"},
		{title: "own header", trained: bare, files: tree{"0.csv": "b,id,a\n3,7,2\n"}, want: "b|id|a\n3|7|2"},
		{title: "own header below a title", trained: bare, files: tree{"0.csv": "Sales\n\nb,a\n3,2\n"}, want: "b|a\n3|2", note: "line 3 is read as the header"},
		{title: "faulty header", trained: bare, files: tree{"0.csv": "a,a,b\n1,2,3\n"}, error: `both named "a"`},
		{title: "header in one file", trained: bare, files: tree{"0.csv": "1,2,3\n", "1.csv": "b,a,y\n3,2,1\n"}, error: "1.csv has a header line"},
		{title: "label in one file", trained: bare, files: tree{"0.csv": "1,2,3\n", "1.csv": "2,3\n"}, error: "1.csv has no header line and 2 fields"},
		{title: "Parquet", trained: bare, files: tree{"0.parquet": parquetOf(t, "a", "1"), "1": parquetOf(t, "a", "2")}, want: "a\n1\n2"},
		{title: "JSON", trained: bare, files: tree{"0.jsonl": `{"a":1}`}, want: "a\n1"},
		{title: "JSON in a zip", trained: bare, files: tree{"0.zip": zipped(t, tree{"a.jsonl": `{"a":1}`})}, want: "a\n1"},
		{title: "explicit header", trained: bare, header: []string{"b", "a", "y"}, files: tree{"0": "3\t2\t1\n"}, want: "b|a|y\n3|2|1"},
		{title: "explicit format", trained: bare, read: dataloader.ReadOptions{Format: "jsonl"}, files: tree{"0": `{"a":1}`}, want: "a\n1"},
		{
			title: "one input", trained: &model.ReadSettings{Header: []string{"y", "a"}, Labels: y},
			files: tree{"0.csv": "1,x,z\n"}, error: "has 3 values, but there are 2",
		},
		{title: "title and decimal comma", trained: titled, files: tree{"0.csv": "x;z\na;b\n1.234;5\n"}, want: "a|b\n1234|5", note: "decimal mark of the model"},
		{title: "no title, and a decimal point", trained: titled, files: tree{"0.csv": "a,b\n1.234,5\n"}, want: "a|b\n1.234|5"},
		{title: "skipped line", trained: renamed, files: tree{"0.csv": "p,q,r\n1,2,3\n"}, want: record, note: "skipped the first 1 line"},
		{title: "explicit skip_rows", trained: renamed, read: dataloader.ReadOptions{SkipRows: new(0)}, files: tree{"0.csv": "1,2,3\n"}, want: record, note: note},
		{title: "recorded format", trained: lines, files: tree{"0": `{"a":1}`}, want: "a\n1"},
		{title: "CSV instead of the recorded format", trained: lines, files: tree{"0.txt": "a\n1\n"}, want: "a\n1"},
	} {
		t.Run(c.title, c.check)
	}
}
