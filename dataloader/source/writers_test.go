package source_test

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/xuri/excelize/v2"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/test/python"
)

// sinkBatch returns a file of _spark_metadata, for a table that was written elsewhere.
func sinkBatch(action string, names ...string) string {
	lines := []string{"v1"}
	for _, name := range names {
		lines = append(lines, fmt.Sprintf(`{"path":"s3a://lake/run=7/%s","size":1,"isDir":false,"blockReplication":1,"action":%q}`, name, action))
	}
	return strings.Join(lines, "\n")
}

// writerCases are directories as other programs leave them.
func writerCases(t *testing.T) []tableCase {
	x := func(value string) string { return parquetOf(t, "x", value) }
	sink := tree{
		"_spark_metadata/8": "superseded", "_spark_metadata/9.compact": sinkBatch("add", "k=a%20b%252F/part-0.parquet", "k=c/part-2.parquet"),
		"_spark_metadata/10": sinkBatch("add", "k=c/part-1.parquet"), "_spark_metadata/11": sinkBatch("delete", "k=c/part-2.parquet"),
		"_spark_metadata/12": sinkBatch("add"), "_spark_metadata/.13.tmp": "v",
		"k=a b%2F/part-0.parquet": x("1"), "k=c/part-0.parquet": x("8"), "k=c/part-1.parquet": x("2"), "k=c/part-2.parquet": x("9"),
	}
	databricks := tree{
		"k=a/part-0-tid-1-vacuumed.parquet": x("1"), "k=a/part-0-tid-2-old.parquet": x("7"), "k=a/_committed_vacuum5": `{"added":[],"removed":[]}`,
		"k=a/_committed_3":             `{"added":["part-0-tid-3-new.parquet"],"removed":["part-0-tid-2-old.parquet"]}`,
		"k=a/part-0-tid-3-new.parquet": x("2"), "k=a/part-0-tid-3-failed.parquet": x("8"),
		"k=a/_started_4": "", "k=a/_committed_4": "", "k=a/part-0-tid-4-pending.parquet": x("9"),
	}
	with := func(name, content string) tree { return tree{"a.parquet": x("1"), name: content} }
	sidecars := tree{"z.pq": x("1")}
	for i := range 20 {
		sidecars[fmt.Sprint(i, ".log")] = "text"
	}
	return []tableCase{
		{title: "extensions", want: "x|d\n1|1\n2|2\n3|3\n4|4\n5|5\n6|6", files: tree{
			"d=1/000000_0": x("1"), "d=2/part-0.c000": x("2"), "d=3/a.0.parq": x("3"), "d=4/_p.parquet": x("4"),
			"d=5/p.parquet.gzip": x("5"), "d=6/p.pq": x("6"), "_metadata": x("9"), "d=6/p.pq.crc": "", "README.md": "",
		}},
		{title: "many other files", files: sidecars, want: "x\n1", note: "and 17 more (not recognized"},
		{title: "backup", files: with("a.parquet.bak", x("9")), want: "x\n1", note: "skipped a.parquet.bak"},
		{title: "unknown format", files: tree{"d=1/a.pq": x("1"), "d=2/a.orc": "ORC"}, error: "would lack d=2/a.orc"},
		{title: "subdirectory", files: with("more/b.pq", x("2")), error: "would lack more/b.pq"},
		{title: "sink", files: sink, want: "x|k\n1|a b/\n2|c", note: "skipped k=c/part-0.parquet, k=c/part-2.parquet, which"},
		{title: "partition of a sink", files: sink, name: "k=c/", want: "x\n2", note: "has not committed"},
		{title: "sink of JSON", want: "x\n1", note: "skipped s/b.json", files: tree{
			"s/_spark_metadata/0": sinkBatch("add", "a.json"), "s/a.json": `{"x":1}`, "s/b.json": `{"x":9}`,
		}},
		{title: "lost file", files: with("_spark_metadata/0", sinkBatch("add", "a.parquet", "b.parquet")), error: "skipped: b.parquet"},
		{title: "lost batch", files: with("_spark_metadata/1", "v1"), error: "batch 0 is missing"},
		{title: "truncated batch", files: with("_spark_metadata/0", "v1\n{\"pa"), error: "line 2 is damaged"},
		{title: "later version", files: with("_spark_metadata/0", "v2"), error: "not the version v1"},
		{title: "nothing committed", files: with("_spark_metadata/0", "v1"), error: "no data file is committed"},
		{title: "Databricks", files: databricks, want: "x|k\n1|a\n2|a", note: "has not committed"},
		{title: "glob of Databricks", files: databricks, name: "k=a/*.parquet", want: "x\n1\n2", note: "has not committed"},
		{title: "damaged marker", files: with("_committed_1", "{"), error: "_committed_1: the marker is damaged"},
	}
}

// checkAt is check for files that exist already. warnings are those of their submission.
func (c tableCase) checkAt(t *testing.T, files *source.Files, name, warnings string) {
	t.Helper()
	got, err := read(t, files, name, c.options)
	if c.error != "" {
		wantError(t, err, c.error)
		return
	}
	notes := warnings + got.notes
	if err != nil || got.String() != c.want || !strings.Contains(notes, c.note) || (c.note == "" && notes != "") {
		t.Errorf("%s: got %q with notes %q and error %v, want %q with %q", c.title, got, notes, err, c.want, c.note)
	}
}

func TestDirectoriesOfOtherWriters(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range writerCases(t) {
		t.Run(c.title, c.check)
		stored, err := cas.New(store).PutFile(t.Context(), writeTree(t, c.files))
		if err != nil {
			t.Fatal(err)
		}
		c.checkAt(t, source.New(store, nil), source.PathOf(stored)+c.name, "")
	}
}

//go:embed testdata/find_required.py
var findRequiredScript string

func TestPythonSubmitsTheSameTables(t *testing.T) {
	interpreter, cases := python.With(t), writerCases(t)
	var names []string
	for _, c := range cases {
		names = append(names, filepath.Join(writeTree(t, c.files), c.name))
	}
	command := exec.CommandContext(t.Context(), interpreter, append([]string{"-c", findRequiredScript}, names...)...)
	command.Env = append(command.Environ(), "PYTHONPATH=../../python", "PYTHONDONTWRITEBYTECODE=1")
	command.Stderr = os.Stderr
	output, err := command.Output()
	if err != nil {
		t.Fatal(err)
	}
	var listings []struct{ Paths, Warnings []string }
	if err := json.Unmarshal(output, &listings); err != nil {
		t.Fatal(err)
	}
	for i, c := range cases {
		var recorded []*weirv1.InputFile
		for _, path := range listings[i].Paths {
			recorded = append(recorded, &weirv1.InputFile{Path: path})
		}
		c.checkAt(t, source.New(nil, recorded), names[i], strings.Join(listings[i].Warnings, "\n"))
	}
}

func TestOmissionsAreReported(t *testing.T) {
	one := parquetOf(t, "x", "1")
	for _, c := range []tableCase{
		{title: "partition", files: tree{"d=1/a.pq": one, "d=1/a.orc": "", "d=2/a.orc": ""}, error: "would lack d=2/a.orc,"},
		{title: "beside images", files: tree{"a.pq": one, "cat/1.jpg": "", "old/a.txt": ""}, want: "x\n1", note: "skipped old/;"},
		{title: "Parquet in a zip", files: tree{"a.zip": zipped(t, tree{"a.c000": one, "_SUCCESS": ""})}, want: "x\n1"},
		{title: "rest of a zip", files: tree{"a.zip": zipped(t, tree{"a.parquet": one, "b.pq": one})}, want: "x\n1", note: `such as "b.pq"`},
	} {
		t.Run(c.title, c.check)
	}
}

// changedDeltaTable is deltaTable with a file that has columns outside the schema.
func changedDeltaTable[Row any](t *testing.T, row Row) tree {
	var content strings.Builder
	if err := parquet.Write(&content, []Row{row}); err != nil {
		t.Fatal(err)
	}
	files := deltaTable(t, "")
	files["new.parquet"] = content.String()
	return files
}

type changedRow struct {
	X          int64   `parquet:"x"`
	ChangeType *string `parquet:"_change_type"`
}

func TestDeltaTableHasOnlyTheColumnsOfItsSchema(t *testing.T) {
	type nestedRow struct {
		Before changedRow `parquet:"before"`
		X      int64      `parquet:"x"`
		After  string     `parquet:"after"`
	}
	for _, files := range []tree{changedDeltaTable(t, changedRow{X: 1}), changedDeltaTable(t, nestedRow{X: 1})} {
		files["k=wrong/b c.parquet"] = files["new.parquet"]
		tableCase{files: files, want: "x|k\n1|\n1|a"}.check(t)
	}
	got, err := read(t, source.New(nil, nil), writeTree(t, changedDeltaTable(t, nestedRow{X: 1})), dataloader.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if _, notes, err := (dataloader.Preparation{}).Prepare(t.Context(), source.Open, got.files); err != nil || len(notes) > 0 {
		t.Errorf("preparing the files again: notes %q, error %v", notes, err)
	}
	data, _, err := dataloader.Describe(t.Context(), source.Open, dataloader.Description{
		Edition: edition.Newest, Files: got.files, Label: "x", Predict: "number", Categories: []string{"k"},
	})
	if err != nil || data.Records != 2 || len(data.Schema.Features) > 0 {
		t.Errorf("split: got %+v, error %v", data, err)
	}
}

func TestStreamsListOnlyCommittedFiles(t *testing.T) {
	batch := sinkBatch("add", "k=a/part-0.json")
	sink := tree{"_spark_metadata/0": batch, "k=a/part-0.json": "{}", "k=a/part-1.json": "{}", "k=b/part-2.json": "{}"}
	databricks := tree{
		"_committed_1": `{"added":["part-0-tid-1-a.json"]}`, "part-0-tid-1-a.json": "{}", "_started_2": "", "part-0-tid-2-b.json": "{}",
	}
	damaged := tree{"_spark_metadata/1": batch, "k=a/part-0.json": "{}"}
	for _, c := range []struct {
		files             tree
		name, want, error string
	}{
		{files: sink, want: "part-0.json"},
		{files: sink, name: "k=a", want: "part-0.json"},
		{files: sink, name: "k=b"},
		{files: sink, name: "*/*.json", want: "part-0.json"},
		{files: databricks, want: "part-0-tid-1-a.json"},
		{files: databricks, name: "*.json", want: "part-0-tid-1-a.json"},
		{files: tree{"part-0.json": "{}"}, want: "part-0.json"},
		{files: damaged, error: "batch 0 is missing"},
		{files: damaged, name: "k=a", error: "log cannot be read"},
	} {
		paths, err := source.New(nil, nil).FindSoFar(t.Context(), filepath.Join(writeTree(t, c.files), c.name))
		if c.error != "" {
			wantError(t, err, c.error)
			continue
		}
		for i, path := range paths {
			paths[i] = filepath.Base(path)
		}
		if got := strings.Join(paths, " "); err != nil || got != c.want {
			t.Errorf("%q: got %q, error %v; want %q", c.name, got, err, c.want)
		}
	}
}

func TestSheetsWithTheSameHeaderAreRejected(t *testing.T) {
	book := func(secondHeader ...any) string {
		file := excelize.NewFile()
		_, err := file.NewSheet("February")
		err = errors.Join(err, file.SetSheetRow("Sheet1", "A1", &[]any{"x", "y"}), file.SetSheetRow("Sheet1", "A2", &[]any{1, 2}),
			file.SetCellStr("February", "A1", "A title"), file.SetSheetRow("February", "A3", &secondHeader),
			file.SetSheetRow("February", "A4", &[]any{3, 4}))
		var content strings.Builder
		if err := errors.Join(err, file.Write(&content)); err != nil {
			t.Fatal(err)
		}
		return content.String()
	}
	for _, c := range []tableCase{
		{title: "same header", files: tree{"a.xlsx": book("y", "x")}, error: `the sheets ["February"] have the same header`},
		{title: "named sheet", files: tree{"a.xlsx": book("x", "y")}, options: dataloader.ReadOptions{Sheet: "Sheet1"}, want: "x|y\n1|2"},
		{title: "other header", files: tree{"a.xlsx": book("x", "z")}, want: "x|y\n1|2", note: "only the sheet"},
	} {
		t.Run(c.title, c.check)
	}
	if _, err := readAs(t, edition.CompleteTables-1, source.New(nil, nil), writeTree(t, tree{"a.xlsx": book("x", "y")}), dataloader.ReadOptions{}); err != nil {
		t.Errorf("in an earlier edition: %v", err)
	}
}
