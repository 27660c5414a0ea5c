package dataloader_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

func writeTree(t *testing.T, files map[string]string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// rawRecords returns "class=value" for each record. It checks that a table in memory, a table file and Head agree.
func rawRecords(t *testing.T, d dataloader.Dataset) (records []string) {
	t.Helper()
	table, err := dataloader.Open(t.Context(), source.Open, d)
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "table"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := dataloader.Write(t.Context(), source.Open, d, file); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(file.Name())
	if err != nil || dataloader.Verify(content) != nil {
		t.Fatalf("the table file is unreadable: %v", err)
	}
	mapped, err := dataloader.Map(content)
	if err != nil {
		t.Fatal(err)
	}
	if corrupt := bytes.ReplaceAll(content, []byte("words"), []byte("wordz")); !bytes.Equal(corrupt, content) && dataloader.Verify(corrupt) == nil {
		t.Error("a corrupt raw value was not detected")
	}
	all := table.Block(0, d.Records)
	var last model.Batch
	mapped.Batch([]int{d.Records - 1, 0}, &last)
	if !slices.Equal(mapped.Block(0, d.Records).Raw, all.Raw) || !slices.Equal(last.Raw, []string{all.Raw[d.Records-1], all.Raw[0]}) {
		t.Errorf("the table file has %q, want %q", mapped.Block(0, d.Records).Raw, all.Raw)
	}
	if head, err := dataloader.Head(t.Context(), source.Open, d, 1); err != nil || !slices.Equal(head.Raw, all.Raw[:1]) {
		t.Errorf("Head returns %q, %v; want %q", head.Raw, err, all.Raw[:1])
	}
	for i, value := range all.Raw {
		records = append(records, d.Schema.Classes[all.Labels[i]]+"="+value)
	}
	return records
}

func TestTextColumnIsKeptAsWritten(t *testing.T) {
	dir := writeTree(t, map[string]string{
		"a.csv": "note,x,y\n\" two, words\n\",1,a\nskipped,oops,a\nNA,2,b\n,3,a\n007,4,b\n",
		"a.jsonl": `{"note": " two, words\n", "x": 1, "y": "a"}` + "\n" + `{"note": "skipped", "x": "oops", "y": "a"}` + "\n" +
			`{"note": "NA", "x": 2, "y": "b"}` + "\n" + `{"x": 3, "y": "a"}` + "\n" + `{"note": "007", "x": 4, "y": "b"}` + "\n",
	})
	for _, name := range []string{"a.csv", "a.jsonl"} {
		d := dataloader.Description{
			Edition: edition.Newest, Files: []dataloader.File{{Path: filepath.Join(dir, name)}}, Label: "y", Text: []string{"note"},
			Holdout: 0.25, HoldOut: "last", BadRecords: 1,
		}
		train, test, err := dataloader.Describe(t.Context(), source.Open, d)
		if err != nil {
			t.Fatal(err)
		}
		got, want := slices.Concat(rawRecords(t, train), rawRecords(t, test)), []string{"a= two, words\n", "b=NA", "a=", "b=007"}
		if !slices.Equal(got, want) || len(train.Schema.Features) != 1 {
			t.Errorf("%s: got %q with the features %v, want %q and x", name, got, train.Schema.Features, want)
		}
		if _, err := model.New(model.Spec{}, train.Schema); err == nil || !strings.Contains(err.Error(), "categories: [words(note)]") {
			t.Errorf("%s: a built-in model reports %v", name, err)
		}
		d.Text = []string{"note", "nope"}
		if _, _, err := dataloader.Describe(t.Context(), source.Open, d); err == nil || !strings.Contains(err.Error(), "nope") {
			t.Errorf("%s: an unknown column causes %v", name, err)
		}
	}
}

func TestDirectoryOfImagesIsADataset(t *testing.T) {
	dir := writeTree(t, map[string]string{
		"cat/10.jpg": "c10", "cat/9.JPG": " c9\x00\xff\n", "cat/old/_1.png": "c1", "dog/1.jpg": "d1", "dog/2.jpg": "d2", "dog/empty.jpg": "",
		".DS_Store": "x", "cat/._9.JPG": "x", "cat/Thumbs.db": "x", "__MACOSX/cat/9.jpg": "x", "dog/notes.txt": "x", "cover.png": "x",
	})
	found, err := source.New(nil, nil).Records(t.Context(), dir, "animal")
	if err != nil || len(found.Notes) != 1 || !strings.Contains(found.Notes[0], "skipped cover.png, dog/notes.txt;") {
		t.Fatalf("notes %q, error %v", found.Notes, err)
	}
	d := dataloader.Description{Edition: edition.Newest, Files: found.Files, Label: "animal", Holdout: 0.4, Seed: 1}
	train, test, err := dataloader.Describe(t.Context(), source.Open, d)
	if err != nil {
		t.Fatal(err)
	}
	got := slices.Concat(rawRecords(t, train), rawRecords(t, test))
	if want := []string{"cat= c9\x00\xff\n", "cat=c1", "cat=c10", "dog=d1", "dog=d2"}; !slices.Equal(slices.Sorted(slices.Values(got)), want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for i, record := range rawRecords(t, test) {
		path, _ := test.FileOf(i)
		if content, err := os.ReadFile(path); err != nil || !strings.HasSuffix(record, "="+string(content)) {
			t.Errorf("record %q is located in %s: %v", record, path, err)
		}
	}
	slices.Reverse(d.Files)
	if reversed, _, err := dataloader.Describe(t.Context(), source.Open, d); err != nil || reversed.Name() != train.Name() {
		t.Errorf("the dataset depends on the order of the listing: %v", err)
	}
	path, _ := train.FileOf(0)
	if err := os.WriteFile(path, []byte("other"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := dataloader.Open(t.Context(), source.Open, train); err == nil || !strings.Contains(err.Error(), path+" changed during the run") {
		t.Errorf("a changed image causes %v", err)
	}
}

func TestDirectoriesAreTablesOrRecords(t *testing.T) {
	for name, c := range map[string]struct {
		files           []string
		listed, records int
		problem         string
	}{
		"a table wins over images": {files: []string{"labels.csv", "cat/1.jpg"}, listed: 1},
		"text files are a table":   {files: []string{"a/1.txt", "a/_SUCCESS"}, listed: 2},
		"images win over metadata": {files: []string{"info.json", "a/1.jpg", ".git/x"}, listed: 2, records: 1},
		"other files are records":  {files: []string{"yes/1.wav", "no/1.wav"}, listed: 2, records: 2},
		"other image formats":      {files: []string{"a/1.jpg", "a/2.HEIC"}, listed: 2, problem: "a/2.HEIC is an image in an unsupported format"},
		"classes need directories": {files: []string{"1.jpg"}, listed: 1, problem: "each class must have a subdirectory, as in cat/1.jpg"},
	} {
		files := make(map[string]string)
		for _, file := range c.files {
			files[file] = "x"
		}
		dir := writeTree(t, files)
		if listing, err := source.ListAll(t.Context(), dir); err != nil || len(listing.Paths) != c.listed {
			t.Errorf("%s: listed %q, %v", name, listing.Paths, err)
		}
		found, err := source.New(nil, nil).Records(t.Context(), dir, "label")
		if len(found.Files) != c.records || (err == nil) != (c.problem == "") || (err != nil && !strings.Contains(err.Error(), c.problem)) {
			t.Errorf("%s: got %d records, %v", name, len(found.Files), err)
		}
	}
}

func TestSubsetsThatAreReadAsClassesAreReported(t *testing.T) {
	dir := writeTree(t, map[string]string{"train/1.jpg": "x", "Val/2.jpg": "x", "bus/3.jpg": "x"})
	if found, err := source.New(nil, nil).Records(t.Context(), dir, "label"); err != nil || !strings.Contains(strings.Join(found.Notes, ""), "train is read as a class") {
		t.Errorf("notes %q, error %v", found.Notes, err)
	}
}

func TestTooManyLabeledFilesAreRefused(t *testing.T) {
	files := make([]*weirv1.InputFile, source.MaxLabeledFiles+1)
	for i := range files {
		files[i] = &weirv1.InputFile{Path: "/p/a/" + strconv.Itoa(i) + ".jpg"}
	}
	if _, err := source.New(nil, files).Records(t.Context(), "/p", "label"); err == nil || !strings.Contains(err.Error(), "more than 100000 files") {
		t.Errorf("got %v", err)
	}
}

// splitNotes returns the training set of files with the text column note, one file for each of the JSON values.
func splitNotes(t *testing.T, e edition.Edition, values ...string) dataloader.Dataset {
	t.Helper()
	d := dataloader.Description{Edition: e, Label: "y", Classes: []string{"a", "b"}, Text: []string{"note"}, BadRecords: len(values)}
	for i, value := range values {
		dir := writeTree(t, map[string]string{"a.jsonl": `{"y": invalid}` + "\n" + `{"note": ` + value + `, "y": "` + d.Classes[i%2] + `"}`})
		d.Files = append(d.Files, dataloader.File{Path: filepath.Join(dir, "a.jsonl")})
	}
	train, _, err := dataloader.Describe(t.Context(), source.Open, d)
	if err != nil {
		t.Fatal(err)
	}
	return train
}

func TestTextColumnWithAnyNestedValueIsJSON(t *testing.T) {
	for name, c := range map[string]struct{ values, want []string }{
		"strings":           {[]string{`"[1]"`, `null`}, []string{`a=[1]`, `b=`}},
		"only in last file": {[]string{`"x"`, `null`, `[{"k":1}]`}, []string{`a="x"`, `b=`, `a=[{"k":1}]`}},
		"flat lists":        {[]string{`["a|b","c"]`, `[]`}, []string{`a=["a|b","c"]`, `b=[]`}},
		"vectors":           {[]string{`[0.5,1.5]`, `[2.5,3.5]`}, []string{`a=[0.5,1.5]`, `b=[2.5,3.5]`}},
	} {
		t.Run(name, func(t *testing.T) {
			d := splitNotes(t, edition.Newest, c.values...)
			if got := rawRecords(t, d); !slices.Equal(got, c.want) || len(d.Schema.Features) > 0 {
				t.Errorf("got %q and the features %v, want only %q", got, d.Schema.Features, c.want)
			}
		})
	}
}

func TestWarmStartKeepsJoinedLists(t *testing.T) {
	earlier, now := splitNotes(t, 5, `["x","y"]`, `["z"]`), splitNotes(t, edition.Newest, `["x","y"]`, `["z"]`)
	earlier.Schema.Raw[0].Kind = model.KindRawText // as release 1.0.0 has stored it
	schema, notes, err := now.Schema.ContinueProgram(earlier.Schema)
	if err != nil || len(notes) != 1 {
		t.Fatalf("got the notes %q and the error %v, want one note", notes, err)
	}
	for _, d := range []dataloader.Dataset{earlier, now.WithSchema(schema)} {
		if got := rawRecords(t, d); !slices.Equal(got, []string{"a=x|y", "b=z"}) {
			t.Errorf("edition %d: got %q", d.Schema.Edition, got)
		}
	}
}

func TestFingerprintsIgnoreTheSpellingOfJSON(t *testing.T) {
	d := splitNotes(t, edition.Newest, `{"a":"é","b":1}`, `[1]`, `{"b": 1, "a": "\u00e9"}`, `[2]`)
	var got []uint64
	err := d.Fingerprints(t.Context(), source.Open, nil, func(f uint64) { got = append(got, f) })
	if err != nil || got[0] != got[2] || got[1] == got[3] {
		t.Errorf("got %v, %v; want only the first and the third to be equal", got, err)
	}
}

func TestRequestLogHoldsJSONText(t *testing.T) {
	schema := splitNotes(t, edition.Newest, `[1]`, `[2]`).Schema
	for column, want := range map[string]string{"weir_answer": `a=[1]`, "other": `a="[1]"`} {
		var fields []dataloader.Field
		for _, name := range []string{"note", "y", column} {
			fields = append(fields, dataloader.Field{Name: name, Storage: dataloader.StoreText})
		}
		encoder, err := dataloader.NewEncoder("a.parquet", fields, model.Markers{})
		if err != nil {
			t.Fatal(err)
		}
		addErr := encoder.Add([]string{"[1]", "a", ""})
		section, sectionErr := encoder.Section()
		content := string(section)
		end, endErr := encoder.End()
		path := filepath.Join(writeTree(t, map[string]string{"a.parquet": content + string(end)}), "a.parquet")
		d, err := dataloader.DescribeLike(t.Context(), source.Open, []dataloader.File{{Path: path}}, nil, schema)
		if err := errors.Join(addErr, sectionErr, endErr, err); err != nil {
			t.Fatal(err)
		}
		if got := rawRecords(t, d); got[0] != want {
			t.Errorf("with the column %s: got %s, want %s", column, got[0], want)
		}
	}
}
