package source_test

import (
	"archive/zip"
	"bytes"
	"cmp"
	"encoding/xml"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
)

type tree = map[string]string

func writeTree(t *testing.T, files tree) (root string) {
	t.Helper()
	root = filepath.Join(t.TempDir(), "run=1[a]") // neither a partition nor a pattern
	for name, content := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// submit returns the files of a run that has the names as inputs.
func submit(t *testing.T, names ...string) *source.Files {
	t.Helper()
	var recorded []*weirv1.InputFile
	for _, name := range names {
		listing, err := source.List(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range listing.Paths {
			recorded = append(recorded, &weirv1.InputFile{Path: path})
		}
	}
	return source.New(nil, recorded)
}

type records struct {
	files []dataloader.File
	names []string
	rows  [][]string
	notes string
}

// String has a line for the header and for each record, with | between the fields.
func (r records) String() string {
	lines := []string{strings.Join(r.names, "|")}
	for _, row := range r.rows {
		lines = append(lines, strings.Join(row, "|"))
	}
	return strings.Join(lines, "\n")
}

func read(t *testing.T, files *source.Files, name string, options dataloader.ReadOptions) (records, error) {
	return readAs(t, edition.Newest, files, name, options)
}

func readAs(t *testing.T, e edition.Edition, files *source.Files, name string, options dataloader.ReadOptions) (r records, err error) {
	table, err := files.Table(t.Context(), e, dataloader.Preparation{ReadOptions: options}, name)
	if err != nil {
		return r, err
	}
	r.files, r.notes = table.Files, strings.Join(table.Notes, "\n")
	s, err := dataloader.NewSource(table.Files, nil, nil)
	s.Edition = e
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

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Errorf("got error %v, want one with %q", err, part)
	}
}

type tableCase struct {
	title       string
	files       tree
	name        string // relative to the root; defaults to the only file, or the root
	options     dataloader.ReadOptions
	want        string
	note, error string
}

func (c tableCase) check(t *testing.T) {
	if c.name == "" && len(c.files) == 1 {
		c.name = slices.Collect(maps.Keys(c.files))[0]
	}
	name := filepath.Join(writeTree(t, c.files), c.name)
	got, err := read(t, source.New(nil, nil), name, c.options)
	if c.error != "" {
		wantError(t, err, c.error)
		return
	}
	if err != nil || got.String() != c.want {
		t.Fatalf("got\n%s\nand error %v, want\n%s", got, err, c.want)
	}
	if !strings.Contains(got.notes, c.note) || (c.note == "" && got.notes != "") {
		t.Errorf("got notes %q, want %q", got.notes, c.note)
	}
	if recorded, err := read(t, submit(t, name), name, c.options); err != nil || recorded.String() != c.want {
		t.Errorf("reading the recorded files: got\n%s\nand error %v", recorded, err)
	}
}

func zipped(t *testing.T, files tree) string {
	t.Helper()
	var content bytes.Buffer
	w := zip.NewWriter(&content)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		f, err := w.Create(name)
		if err == nil {
			_, err = f.Write([]byte(files[name]))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return content.String()
}

// zipWithDeclaredSize returns an archive whose only file declares the given uncompressed size.
func zipWithDeclaredSize(t *testing.T, name string, size uint64) string {
	t.Helper()
	var content bytes.Buffer
	w := zip.NewWriter(&content)
	if _, err := w.CreateRaw(&zip.FileHeader{Name: name, Method: zip.Deflate, UncompressedSize64: size}); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	return content.String()
}

// workbook returns an Excel file with one sheet. Style 1 is a date.
func workbook(t *testing.T, rows string) string {
	const main, relations = `xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"`, "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
	relation := func(kind, target string) string {
		return fmt.Sprintf(`<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships"><Relationship Id="r1" Type="%s/%s" Target="%s"/></Relationships>`, relations, kind, target)
	}
	return zipped(t, tree{
		"_rels/.rels":                relation("officeDocument", "xl/workbook.xml"),
		"xl/_rels/workbook.xml.rels": relation("worksheet", "worksheets/sheet1.xml"),
		"xl/workbook.xml":            `<workbook ` + main + ` xmlns:r="` + relations + `"><sheets><sheet name="Sales" sheetId="1" r:id="r1"/></sheets></workbook>`,
		"xl/styles.xml":              `<styleSheet ` + main + `><cellXfs count="2"><xf numFmtId="0"/><xf numFmtId="14"/></cellXfs></styleSheet>`,
		"xl/worksheets/sheet1.xml":   `<worksheet ` + main + `><sheetData>` + rows + `</sheetData></worksheet>`,
	})
}

func TestFileDialects(t *testing.T) {
	type options = dataloader.ReadOptions
	const rents, csv = "city|rent\nBonn|1463.5\nUlm|880", "city,rent\nBonn,1463.5\nUlm,880\n"
	one, zero := 1, 0
	const header = `<row r="2"><c r="B2" t="str"><v>day</v></c><c r="C2" t="str"><v>rent</v></c></row>`
	book := workbook(t, header+`<row r="3"><c r="B3" s="1"><v>45351</v></c><c r="C3"><v>44.799999999999997</v></c></row><row r="5"><c r="B5" s="1"><v>45351.5</v></c></row>`)
	manyFiles := tree{}
	for i := range 10_001 {
		manyFiles[fmt.Sprint(i, "/")] = ""
	}
	for _, c := range []tableCase{
		{title: "decimal comma", files: tree{"a.csv": "city;rent\nBonn;1463,5\nUlm;880\n"}, want: rents, note: `column "rent" is read with a decimal comma`},
		{title: "points between thousands", files: tree{"a.csv": "city;rent\nBonn;1.463,5\nUlm;880\n"}, want: rents, note: "decimal comma"},
		{title: "commas between thousands", files: tree{"a.csv": "city,rent\nBonn,\"1,463.5\"\nUlm,880\n"}, want: rents, note: "thousands separators"},
		{title: "narrow spaces", files: tree{"a.csv": "city;rent\nBonn;1\u202f463,5\nUlm;880\n"}, want: rents, note: "decimal comma"},
		{title: "another column decides", files: tree{"a.csv": "a;b\n1.234;0,5\n12;1\n"}, want: "a|b\n1234|0.5\n12|1", note: "columns a, b are"},
		{title: "another file decides", files: tree{"1.csv": "a;b\n1.234;x\n", "2.csv": "a;b\n2,5;y\n"}, want: "a|b\n1234|x\n2.5|y", note: "decimal comma"},
		{title: "ambiguous", files: tree{"a.csv": "a;b\n1,234;x\n"}, want: "a|b\n1,234|x", note: `"1,234" is ambiguous; set read: {decimal: "."}`},
		{title: "decided as thousands", files: tree{"a.csv": "a;b\n1,234;x\n"}, options: options{Thousands: ","}, want: "a|b\n1234|x"},
		{title: "decided as decimals", files: tree{"a.csv": "a;b\n1,234;x\n"}, options: options{Decimal: ","}, want: "a|b\n1.234|x"},
		{title: "inference turned off", files: tree{"a.csv": "a;b\n1,5;x\n"}, options: options{Decimal: "."}, want: "a|b\n1,5|x"},
		{title: "contradicting options", files: tree{"a.csv": csv}, options: options{Decimal: ",", Thousands: ","}, error: "are both"},
		{title: "a fraction stays", files: tree{"a.csv": "a,b\n1.234,x\n"}, want: "a|b\n1.234|x"},
		{
			title: "text stays text", files: tree{"a.csv": "x;list;ip;code;day\n0,5;1,2;192.168.100.200;01,5;01.02.2024\n1;1,2,3;172.116.100.201;02,5;02.02.2024\n"},
			want: "x|list|ip|code|day\n0.5|1,2|192.168.100.200|01,5|01.02.2024\n1|1,2,3|172.116.100.201|02,5|02.02.2024", note: `column "x" is`,
		},
		{title: "phone numbers", files: tree{"a.csv": "a,b\n612 345 678,x\n622 345 679,y\n"}, want: "a|b\n612 345 678|x\n622 345 679|y", note: "left unchanged"},
		{title: "one column", files: tree{"a.csv": "a\n1,5\n2,5\n"}, error: `set read: {separator: ";"}`},
		{title: "one column with its separator", files: tree{"a.csv": "a\n1,5\n2,5\n"}, options: options{Separator: ";"}, want: "a\n1.5\n2.5", note: "decimal comma"},

		{title: "title", files: tree{"a.csv": "Rents\n" + csv}, want: rents, note: "line 2 is read as the header"},
		{title: "padded titles", files: tree{"a.csv": "Rents,\n,\n" + csv}, want: rents, note: "line 3 is read as the header"},
		{title: "title with another separator", files: tree{"a.csv": "Rents, by city\n\na;b;c\nx;1;2\n"}, want: "a|b|c\nx|1|2", note: "line 3"},
		{title: "errors count skipped lines", files: tree{"a.csv": "Rents\n" + csv + "x,1,2\n"}, error: "a.csv:5: "},
		{title: "uncertain title", files: tree{"a.csv": "name\nDoe,Jo\nRoe,Al\n"}, error: "set read: {skip_rows: N}"},
		{title: "given title", files: tree{"a.csv": "name\nDoe,Jo\nRoe,Al\n"}, options: options{SkipRows: &one}, want: "Doe|Jo\nRoe|Al"},
		{title: "no title", files: tree{"a.csv": "Rents\n" + csv}, options: options{SkipRows: &zero}, error: "the first line has one field"},
		{title: "row names are not a title", files: tree{"a.csv": "x,y\nr1,1,2\nr2,3,4\n"}, error: "row names"},
		{title: "sep line", files: tree{"a.csv": "\ufeffsep=;\r\na,b;c\r\nx;1\r\n"}, want: "a,b|c\nx|1"},
		{title: "sep line and title", files: tree{"a.csv": "sep=,\nRents\n" + csv}, want: rents, note: "line 3"},
		{title: "carriage returns", files: tree{"a.csv": strings.ReplaceAll(csv, "\n", "\r")}, want: rents},
		{title: "txt", files: tree{"a.txt": strings.ReplaceAll(csv, ",", "\t")}, want: rents},

		{title: "JSON array", files: tree{"a.json": "[\n {\"city\": \"Bonn\",\n  \"rent\": 1463.5},\n {\"city\": \"Ulm\", \"rent\": 880}\n]\n"}, want: rents},
		{title: "JSON lines named .json", files: tree{"a.json": `{"city":"Bonn","rent":1463.5}` + "\n" + `{"city":"Ulm","rent":880}`}, want: rents},
		{title: "JSON array named .jsonl", files: tree{"a.jsonl": `[{"city":"Bonn","rent":1463.5},{"city":"Ulm","rent":880}]`}, want: rents},
		{title: "braces in JSON strings", files: tree{"a.json": `[{"a":"}\"{\\"}]`}, want: "a\n}\"{\\"},
		{title: "truncated array", files: tree{"a.json": "[{\"a\":1},\n"}, error: "a.json:2: the array is not closed"},
		{title: "wrapped array", files: tree{"a.json": `{"count":1,"items":[{"a":1}]}`}, error: "a single object"},
		{title: "wrong JSON value", files: tree{"a.json": `[{"a":1},{"a":x}]`}, error: "a.json:1, record 2: "},
		{title: "option for another format", files: tree{"a.json": `[{"a":1}]`}, options: options{Decimal: ","}, error: "applies only to CSV"},

		{title: "zip", files: tree{"a.zip": zipped(t, tree{"x/r.csv": "Rents\n" + csv, "x/notes.txt": "hello", "__MACOSX/x/._r.csv": "?"})}, want: rents, note: "a.zip/r.csv: line 2"},
		{title: "zip with two tables", files: tree{"a.zip": zipped(t, tree{"a.csv": csv, "b.csv": csv})}, error: `2 tables, such as "a.csv" and "b.csv"`},
		{title: "zip in a zip", files: tree{"a.zip": zipped(t, tree{"b.zip": "x"})}, error: "contains no table"},
		{title: "truncated zip", files: tree{"a.zip": zipped(t, tree{"a.csv": csv})[:60]}, error: "is truncated"},
		{title: "huge zip", files: tree{"a.zip": zipWithDeclaredSize(t, "a.csv", 17<<30)}, error: "limit of 16 GiB"},
		{title: "large Parquet in a zip", files: tree{"a.zip": zipWithDeclaredSize(t, "a.parquet", 257<<20)}, error: "limit of 256 MiB"},
		{title: "zip with many entries", files: tree{"a.zip": zipped(t, manyFiles)}, error: "the limit is 10000"},

		{title: "xlsx", files: tree{"a.xlsx": book}, want: "day|rent\n2024-02-29|44.8\n2024-02-29 12:00:00|"},
		{
			title: "numbers of a sheet keep their point", options: options{Decimal: ","}, want: "day|rent\n1.234|1234.5",
			files: tree{"a.xlsx": workbook(t, header+`<row r="3"><c r="B3"><v>1.234</v></c><c r="C3" t="str"><v>1.234,5</v></c></row>`)},
		},
		{title: "unknown sheet", files: tree{"a.xlsx": book}, options: options{Sheet: "Costs"}, error: `the workbook has ["Sales"]`},
		{title: "huge workbook", files: tree{"a.xlsx": zipWithDeclaredSize(t, "xl/worksheets/sheet1.xml", 257<<20)}, error: "limit of 256 MiB"},
		{title: "encrypted workbook", files: tree{"a.xlsx": "\xd0\xcf\x11\xe0 and more"}, error: "without a password"},
		{title: "broken XML", files: tree{"a.xlsx": workbook(t, header+`<row r="3"><c r="B3"><v>1</v></c></row><row <`)}, error: "the workbook is damaged"},
	} {
		t.Run(c.title, c.check)
	}
}

func TestDirectories(t *testing.T) {
	hive := tree{
		"region=north/year=2024/a.csv": "x\n1\n", "region=a%2Fb/year=__HIVE_DEFAULT_PARTITION__/a.csv": "x\n2\n",
		"_SUCCESS": "", "_temporary/a.csv": "x\n9\n", "README.txt": "hello",
	}
	const partitioned = "x|region|year\n2|a/b|\n1|north|2024"
	for _, c := range []tableCase{
		{title: "partitions", files: hive, want: partitioned},
		{title: "glob of files", files: hive, name: "region=*/*/*.csv", want: partitioned},
		{title: "glob of directories", files: hive, name: "region=*", want: partitioned},
		{title: "one partition", files: hive, name: "region=north", want: "x|year\n1|2024"},
		{title: "one file", files: hive, name: "region=north/year=2024/a.csv", want: "x\n1"},
		{title: "JSON partitions", files: tree{"k=1/a.json": `[{"x":1}]`, "k=b/a.json": `[{"x":2,"k":"own"}]`}, want: "x|k\n1|1\n2|own"},
		{title: "the file's own column wins", files: tree{"k=1/a.csv": "k,x\n01,1\n", "k=2/a.csv": "x\n2\n"}, want: "k|x\n01|1\n2|2"},
		{title: "subdirectories", files: tree{"2024/01/a.csv": "x\n1\n", "2025/a.csv": "x\n2\n"}, want: "x\n1\n2", note: "2024/, 2025/ are read as one table"},
		{title: "skipped subdirectory", files: tree{"a.csv": "x\n1\n", "old/a.csv": "x\n2\n"}, error: "would lack old/a.csv"},
		{title: "partitions beside a file", files: tree{"a.csv": "x\n1\n", "k=1/a.csv": "x\n2\n"}, error: "would lack k=1/a.csv"},
		{title: "subdirectory of JSON", files: tree{"a.json": `[{"x":1}]`, "more/b.json": `[{"x":2}]`}, error: "would lack more/b.json"},
		{title: "subdirectory without data", files: tree{"a.csv": "x\n1\n", "docs/a.txt": "text", "README": "", "_SUCCESS": ""}, want: "x\n1", note: "skipped docs/"},
		{title: "a day in another format", files: tree{"day-1.csv": "x\n1\n", "day-2.json": `[{"x":2}]`}, error: "would lack day-2.json"},
		{title: "an unsupported compression", files: tree{"oslo.csv": "x\n1\n", "rome.csv.bz2": "BZh"}, error: "would lack rome.csv.bz2"},
		{title: "archive of the table", files: tree{"day-1.csv": "x\n1\n", "day-1.zip": ""}, want: "x\n1", note: "skipped day-1.zip"},
		{title: "other formats beside CSV", files: tree{"a.csv": "x\n1\n", "meta.json": "{}"}, want: "x\n1", note: "skipped meta.json"},
		{title: "added column", files: tree{"1.csv": "x\n1\n", "2.csv": "y,x\na,2\n", "3.csv": "x\n3\n"}, want: "x|y\n1|\n2|a\n3|", note: `1.csv: column "y" is present only in other files`},
		{title: "renamed column", files: tree{"1.csv": "x,a\n1,1\n", "2.csv": "x,b\n2,2\n"}, error: `2.csv has no column "a"`},
		{title: "Iceberg", files: tree{"metadata/v1.metadata.json": "{}", "data/a.parquet": ""}, error: "as Parquet, as in docs/guides/recipes.md"},
		{title: "data of Iceberg", files: tree{"metadata/v1.metadata.json": "{}", "data/k=1/a.parquet": ""}, name: "data/k=1", error: "is an Apache Iceberg table"},
		{title: "Hudi", files: tree{".hoodie/hoodie.properties": "", "a.parquet": ""}, error: "is an Apache Hudi table"},
		{title: "table within a directory", files: tree{"t/.hoodie/hoodie.properties": "", "t/a.parquet": ""}, error: "subdirectory t is a table in the Apache Hudi format"},
	} {
		t.Run(c.title, c.check)
	}
}

// The files of one input must not be included in another input that names the enclosing directory.
func TestInputsInOneDirectoryStaySeparate(t *testing.T) {
	root := writeTree(t, tree{"a.csv": "x\n1\n", "words.txt": "w\n", "test/b.csv": "x\n2\n"})
	got, err := read(t, submit(t, root, root+"/test", root+"/words.txt"), root, dataloader.ReadOptions{})
	if err != nil || got.String() != "x\n1" {
		t.Errorf("got %q, error %v", got, err)
	}
}

func TestLinksToEnclosingDirectoriesAreNotFollowed(t *testing.T) {
	root, other := writeTree(t, tree{"k=1/a.csv": "x\n1\n"}), writeTree(t, tree{"a.csv": "x\n2\n"})
	for link, target := range map[string]string{"k=2": other, "k=3": root} {
		if err := os.Symlink(target, filepath.Join(root, link)); err != nil {
			t.Skip(err)
		}
	}
	if got, err := read(t, submit(t, root), root, dataloader.ReadOptions{}); err != nil || got.String() != "x|k\n1|1\n2|2" {
		t.Errorf("got %q, error %v", got, err)
	}
}

func parquetOf(t *testing.T, name string, values ...string) string {
	t.Helper()
	e, err := dataloader.NewEncoder("a.parquet", []dataloader.Field{dataloader.FieldOf(name, values)}, dataloader.Source{}.Markers())
	if err != nil {
		t.Fatal(err)
	}
	for _, value := range values {
		if err := e.Add([]string{value}); err != nil {
			t.Fatal(err)
		}
	}
	section, err := e.Section()
	end, failure := e.End()
	if err := cmp.Or(err, failure); err != nil {
		t.Fatal(err)
	}
	return string(section) + string(end)
}

// deltaTable returns a table that is partitioned by k. Its second commit replaces a file and ends with the actions in
// extraActions.
func deltaTable(t *testing.T, extraActions string) tree {
	return tree{
		"_delta_log/00000000000000000000.json": `{"protocol":{"minReaderVersion":1}}
{"metaData":{"partitionColumns":["k"],"schemaString":"{\"fields\":[{\"name\":\"x\",\"type\":\"long\"},{\"name\":\"k\",\"type\":\"string\"}]}"}}
{"add":{"path":"old.parquet","partitionValues":{"k":"a"}}}
{"add":{"path":"k=wrong/b%20c.parquet","partitionValues":{"k":null}}}`,
		"_delta_log/00000000000000000001.json": `{"remove":{"path":"old.parquet"}}
{"add":{"path":"new.parquet","partitionValues":{"k":"a"}}}
` + extraActions,
		"old.parquet": parquetOf(t, "x", "1", "2"), "new.parquet": parquetOf(t, "x", "1"), "k=wrong/b c.parquet": parquetOf(t, "x", "3"),
		"uncommitted.parquet": parquetOf(t, "x", "9"),
	}
}

const deltaRecords = "x|k\n3|\n1|a"

func TestDeltaTables(t *testing.T) {
	withoutFile := func(name string) tree {
		files := deltaTable(t, "")
		delete(files, name)
		return files
	}
	features := func(list string) tree {
		return deltaTable(t, `{"protocol":{"minReaderVersion":3,"readerFeatures":[`+list+`]}}`)
	}
	for _, c := range []tableCase{
		{title: "live files", files: deltaTable(t, `{"commitInfo":{}}`), want: deltaRecords},
		{title: "unused features", files: features(`"deletionVectors","columnMapping","timestampNtz"`), want: deltaRecords},
		{title: "added column", want: "x|k|y\n3||\n1|a|", files: deltaTable(t,
			`{"metaData":{"partitionColumns":["k"],"schemaString":"{\"fields\":[{\"name\":\"x\"},{\"name\":\"k\"},{\"name\":\"y\"}]}"}}`)},
		{title: "deletion vector", error: "uses deletion vectors", files: deltaTable(t,
			`{"add":{"path":"new.parquet","deletionVector":{"storageType":"u","pathOrInlineDv":"v"}}}`+"\n"+`{"remove":{"path":"new.parquet"}}`)},
		{title: "column mapping", files: deltaTable(t, `{"metaData":{"configuration":{"delta.columnMapping.mode":"name"}}}`), error: "uses column mapping"},
		{title: "unknown feature", files: features(`"v2Checkpoint"`), error: `the reader feature "v2Checkpoint"`},
		{title: "later protocol", files: deltaTable(t, `{"protocol":{"minReaderVersion":4}}`), error: "reader version 4"},
		{title: "shallow clone", files: deltaTable(t, `{"add":{"path":"s3://other/a.parquet"}}`), error: "outside its directory"},
		{title: "path above the table", files: deltaTable(t, `{"add":{"path":"%2E%2E/a.parquet"}}`), error: "outside its directory"},
		{title: "truncated commit", files: deltaTable(t, `{"remove":{"pa`), error: "00000000000000000001.json: line 3 is damaged"},
		{title: "missing commit", files: withoutFile("_delta_log/00000000000000000000.json"), error: "is missing version 0"},
		{title: "missing file", files: withoutFile("new.parquet"), error: "new.parquet"},
		{title: "one partition", files: deltaTable(t, ""), name: "k=wrong", want: "x\n3"},
		{title: "explicit files", files: deltaTable(t, ""), name: "*.parquet", want: "x\n1", note: "skipped old.parquet, uncommitted.parquet"},
		{title: "only removed files", files: deltaTable(t, ""), name: "o*.parquet", error: "has removed or not committed all selected files"},
		{title: "one file", files: deltaTable(t, ""), name: "old.parquet", want: "x\n1\n2", note: "read without its log"},
	} {
		t.Run(c.title, c.check)
	}
}

func TestCommitsAfterSubmissionAreNotRead(t *testing.T) {
	root := writeTree(t, deltaTable(t, ""))
	files := submit(t, root)
	if err := os.WriteFile(root+"/_delta_log/00000000000000000002.json", []byte(`{"remove":{"path":"new.parquet"}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := read(t, files, root, dataloader.ReadOptions{}); err != nil || got.String() != deltaRecords {
		t.Errorf("got %q, error %v", got, err)
	}
}

func TestEarlierEditionsOnlyWarnOfIncompleteTables(t *testing.T) {
	const earlier = edition.CompleteTables - 1
	got, err := readAs(t, earlier, source.New(nil, nil), writeTree(t, tree{"a.csv": "x\n1\n", "old/a.csv": "x\n2\n"}), dataloader.ReadOptions{})
	if err != nil || got.String() != "x\n1" || !strings.Contains(got.notes, "old/a.csv") {
		t.Errorf("got %q with notes %q, error %v", got, got.notes, err)
	}
	got, err = readAs(t, earlier, source.New(nil, nil), writeTree(t, deltaTable(t, ""))+"/*.parquet", dataloader.ReadOptions{})
	if err != nil || got.String() != "x\n1\n1\n2\n9" || !strings.Contains(got.notes, "without its log") {
		t.Errorf("Delta Lake: got %q with notes %q, error %v", got, got.notes, err)
	}
}

func TestOnlyEarlierEditionsDropUnusableNewColumns(t *testing.T) {
	root := writeTree(t, tree{"k=a/n=1/1.csv": "x,y\n1,1\n2,2\n", "k=b/n=2/2.csv": "x,y,late,word\n3,3,,w\n", "k=b/n=2/3.csv": "x,y,late,word\n4,4,6,w\n"})
	got, err := read(t, submit(t, root), root, dataloader.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		missing          map[string]string
		categories       []string
		features, unused string
	}{
		{nil, nil, "x n", "k late word"},
		{map[string]string{"*": "mean"}, []string{"k"}, "x n late", "word"},
	} {
		var features, unused []string
		data, _, err := dataloader.Describe(t.Context(), source.Open, dataloader.Description{
			Edition: edition.CompleteTables - 1, Files: got.files, Label: "y", Predict: "number", Missing: c.missing, Categories: c.categories,
			Unused: func(column string) { unused = append(unused, column) },
		})
		for _, f := range data.Schema.Features {
			features = append(features, f.Name)
		}
		if err != nil || strings.Join(features, " ") != c.features || strings.Join(unused, " ") != c.unused {
			t.Errorf("%+v: features %q, unused %q, error %v", c, features, unused, err)
		}
		_, _, err = dataloader.Describe(t.Context(), source.Open, dataloader.Description{
			Edition: edition.Newest, Files: got.files, Label: "y", Predict: "number", Missing: c.missing, Categories: c.categories,
		})
		wantError(t, err, fmt.Sprintf("column %q comes from directory names or later files", strings.Fields(c.unused)[0]))
	}
}

func TestBucketPrefixes(t *testing.T) {
	objects := tree{
		"hive/k=a b/1.csv": "x\n1\n", "hive/k=c%2Fd/1.csv": "x\n2\n", "hive/k=e/": "", "flat/1.csv": "x\n1\n", "flat/old/1.csv": "x\n2\n",
		"ice/metadata/v1.metadata.json": "{}", "ice/data/1.parquet": "x",
		"photos/a b/1.jpg": "x", "photos/c/": "", "photos/c/1.jpg": "y", "photos/.DS_Store": "z",
		"a//b/1.csv": "x\n1\n", "/lead/1.csv": "x\n1\n", "mixed//1.csv": "x\n1\n", "mixed/2.csv": "x\n2\n", "parts//k=a//1.csv": "x\n1\n",
		"twice/1.csv": "x\n1\n", "twice//1.csv": "x\n2\n",
	}
	for i, c := range writerCases(t) {
		for name, content := range c.files {
			objects[fmt.Sprintf("writer//%d/%s", i, name)] = content
		}
	}
	for name, content := range deltaTable(t, "") {
		objects["delta/"+name] = content
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("list-type") {
			type object struct{ Key, LastModified, Size string }
			var list struct {
				XMLName  xml.Name `xml:"ListBucketResult"`
				Contents []object
			}
			for _, key := range slices.Sorted(maps.Keys(objects)) {
				if strings.HasPrefix(key, r.URL.Query().Get("prefix")) {
					list.Contents = append(list.Contents, object{key, "2024-01-01T00:00:00Z", fmt.Sprint(len(objects[key]))})
				}
			}
			_ = xml.NewEncoder(w).Encode(list) // The client reports a broken response.
		} else if content, ok := objects[strings.TrimPrefix(r.URL.Path, "/data/")]; ok {
			http.ServeContent(w, r, "", time.Unix(1e9, 0), strings.NewReader(content))
		} else {
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_EC2_METADATA_DISABLED": "true"} {
		t.Setenv(name, value)
	}
	url := func(name string) string {
		return "s3://data/" + name + "?region=test&use_path_style=true&endpoint=" + server.URL
	}
	photos, err := source.New(nil, nil).Records(t.Context(), url("photos/"), "label")
	if err != nil {
		t.Fatal(err)
	}
	var records []string
	err = dataloader.Source{Files: photos.Files}.Read(t.Context(), source.Open, []string{"label", "image"}, func(fields []string, _ *dataloader.Place) error {
		records = append(records, fields...)
		return nil
	})
	if want := []string{"a b", "x", "c", "y"}; err != nil || !slices.Equal(records, want) {
		t.Errorf("photos: got %q, error %v, want %q", records, err, want)
	}
	const hive = "x|k\n1|a b\n2|c/d"
	for name, want := range map[string]string{
		"hive/": hive, "hive/*/": hive, "hive/*/*.csv": hive, "flat/*.csv": "x\n1", "delta/": deltaRecords,
		"a//b/1.csv": "x\n1", "a//b/*.csv": "x\n1", "a//b/": "x\n1", "a//": "x\n1", "a/": "x\n1", "/lead/": "x\n1",
		"mixed/": "x\n1\n2", "parts/": "x|k\n1|a",
	} {
		if got, err := read(t, submit(t, url(name)), url(name), dataloader.ReadOptions{}); err != nil || got.String() != want {
			t.Errorf("%s: got %q, error %v", name, got, err)
		}
	}
	if listing, err := source.List(t.Context(), url("flat/")); err != nil || !strings.Contains(fmt.Sprint(listing.Incomplete), "old/1.csv") {
		t.Errorf("got %+v, error %v", listing, err)
	}
	tableCase{error: "differs only in repeated slashes"}.checkAt(t, source.New(nil, nil), url("twice/"), "")
	for i, c := range writerCases(t) {
		c.checkAt(t, source.New(nil, nil), url(fmt.Sprintf("writer//%d/%s", i, c.name)), "")
	}
	_, err = read(t, source.New(nil, nil), url("ice/data/"), dataloader.ReadOptions{})
	wantError(t, err, "Apache Iceberg")
}
