package dataloader

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// readByName returns the records of a file as the CLI reads them.
func readByName(t *testing.T, p Preparation, path string) (records [][]string, err error) {
	err = p.ReadRecords(t.Context(), openFile, path, nil, func(string) {}, func(fields []string, _ func(int, error) error) error {
		records = append(records, slices.Clone(fields))
		return nil
	})
	return records, err
}

// readSource returns the records of a source as the steps read them.
func readSource(t *testing.T, s Source, columns ...string) (records [][]string, err error) {
	err = s.Read(t.Context(), openFile, columns, func(fields []string, _ *Place) error {
		records = append(records, slices.Clone(fields))
		return nil
	})
	return records, err
}

// splitPrepared returns all records of some files as a training set.
func splitPrepared(t *testing.T, p Preparation, d Description, files ...File) (Dataset, error) {
	files, _, err := p.Prepare(t.Context(), openFile, files)
	if err != nil {
		return Dataset{}, err
	}
	d.Edition, d.Files, d.Header, d.Read = p.edition(), files, p.Header, p.ReadOptions
	if d, err = d.Identified(t.Context(), openFile); err != nil {
		return Dataset{}, err
	}
	parts, err := Divide(t.Context(), openFile, d)
	return parts.Train, err
}

// generatedLog returns a click log in a random notation, with the settings that it needs and its records.
func generatedLog(rng *rand.Rand) (text string, p Preparation, records [][]string) {
	separator := []string{",", "\t", ";", "|", "::", "\x01", " ", "^", "~|~"}[rng.IntN(9)]
	p.Inputs = []string{"user", "item", "click"}
	if separator == "^" || separator == "~|~" || rng.IntN(3) == 0 {
		p.Separator = cmp.Or(map[string]string{"\t": "tab", " ": "space", "\x01": `\x01`}[separator], separator)
	}
	titles := []string{"Lamp", "click", "-", `27"`}
	write := func(field string) string { return field }
	switch rng.IntN(3) {
	case 0:
		p.Quote, titles = "none", append(titles, `"Summer`, `sale"`, `"whole"`)
	case 1:
		titles = append(titles, "a"+separator+"b", "two\nlines")
		write = func(field string) string { return `"` + strings.ReplaceAll(field, `"`, `""`) + `"` }
	}
	line := func(fields ...string) string {
		written := make([]string, len(fields))
		for i, field := range fields {
			written[i] = write(field)
		}
		return strings.Join(written, separator) + []string{"\n", "\r\n"}[len(separator)%2]
	}
	mark, header := []string{"", "\ufeff"}[rng.IntN(2)], line(p.Inputs...)
	if rng.IntN(3) == 0 {
		p.Header, mark, header = p.Inputs, "", ""
	}
	hasFiller := rng.IntN(2) == 0
	for day := range 3 {
		if day == 0 || hasFiller {
			text += mark + header
		}
		for i := range 20 + rng.IntN(100) {
			record := []string{[]string{"u", "user", ""}[rng.IntN(3)] + fmt.Sprint(rng.IntN(9)), titles[rng.IntN(len(titles))], fmt.Sprint(i % 2)}
			text, records = text+line(record...), append(records, record)
		}
		if hasFiller {
			text += []string{strings.Join([]string{"----", "--", "---"}, separator), "-----+----"}[rng.IntN(2)] + "\n"
		}
	}
	return text, p, records
}

func TestGeneratedLogsHaveOneMeaningInEveryReader(t *testing.T) {
	useSmallBlocks(t)
	for seed := range uint64(150) {
		rng := rand.New(rand.NewPCG(seed, 139))
		text, p, want := generatedLog(rng)
		file := writeFile(t, []string{"a.csv", "a.txt.gz"}[rng.IntN(2)], text)
		check := func(reader string, got, want [][]string, err error) {
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, %s, %+v: got %d records and the error %v, want %d, in\n%.300q", seed, reader, p, len(got), err, len(want), text)
			}
		}
		got, err := readByName(t, p, file.Path)
		check("by name", got, want, err)
		d := Description{Label: "click", Categories: []string{"user", "item"}}
		if seed%2 == 0 {
			d.Blocks = &BlockCache{Store: newMemoryBlocks(), Threads: 2}
		}
		data, err := splitPrepared(t, p, d, file)
		if err != nil || data.Records != len(want) || len(data.Schema.Classes) != 2 {
			t.Fatalf("seed %d, %+v: got %d records of %q and the error %v, want %d, in\n%.300q", seed, p, data.Records, data.Schema.Classes, err, len(want), text)
		}
		got, err = readSource(t, Source{Files: data.Files, Header: p.Header}, p.Inputs...)
		check("table", got, want, err)
		last := data.Source()
		last.Needs = func(record int) bool { return record == len(want)-1 }
		got, err = readSource(t, last, p.Inputs...)
		check("dataset", got[max(len(got)-1, 0):], want[len(want)-1:], err)
	}
}

func TestAwkwardLogsAreReadOrExplained(t *testing.T) {
	const header = "user\titem\tclick\n"
	for _, c := range []struct {
		name, content string
		p             Preparation
		records       int
		problem       string
	}{
		{name: "a.csv", content: "user,item,click\na,b,0\n,,\nc,d,1\n,,,,\n", records: 2},
		{name: "a.csv", content: "user,item,click\na,b,0\nUser,Item,Click,\nc,d,1\n", records: 2},
		{name: "a.csv", content: "user,item,click\na,b,0\nitem,user,click\nc,d,1\n", problem: "a.csv:3: the line is a header with the columns in another order"},
		{name: "a.txt", content: "user   item  click\n  1    20   0\n 13     2   1 \n", records: 2},
		{name: "a.tsv", content: header + "a\t\"Sale\t0\nb\tLamp\t1\n", problem: "a.tsv:2: a quote opens a field that is not closed properly by line 3; " +
			"if the file does not use quoting, set read: {quote: none}"},
		{name: "a.tsv", content: header + "a\t\"Sale\tno\nb\t27\"\tyes\nc\td\tno\n", problem: "a.tsv:2: quotes join lines 2 to 3"},
		{name: "a.tsv", content: header + "a\t\"Sale\tno\nb\t27\"\tyes\nc\td\tno\n", p: Preparation{ReadOptions: ReadOptions{Quote: "double"}}, records: 2},
		{name: "a.txt", content: "a#b#0\nc#d#1\n", p: Preparation{Header: []string{"user", "item", "click"}}, problem: `set read: {separator: "#"}`},
		{name: "a.csv", content: "user::item::click\n", p: Preparation{ReadOptions: ReadOptions{Separator: "::"}, Edition: 8}, problem: "requires Weir edition 9"},
		{name: "a.csv", content: "user,item,click\n", p: Preparation{ReadOptions: ReadOptions{Separator: "comma"}}, problem: "'separator' must be tab, space, or"},
		{name: "a.txt", content: "1 2:1 7:1\n0 3:1 8:0.5\n", problem: "a.txt is in the LibSVM format; set read: {format: libsvm}"},
		{name: "a.dat", content: "1 2:1 7:1\n", problem: "read: {format: libsvm}"},
		{name: "a.dat", content: "1::2::0\n", problem: "read: {format: csv}"},
		{name: "a.log.gz", content: `{"user": 1}`, problem: "read: {format: jsonl}"},
		{name: "a.csv", content: inUTF16("user,item,click\na,b,0\nc,d,1\n"), problem: "a.csv seems to be UTF-16 without a byte order mark"},
		{name: "a.csv", content: inUTF16("user,item,click\na,b,0\nc,d,1\n"), p: Preparation{Edition: edition.MarkedUTF16 - 1}, records: 2},
		{name: "a.csv", content: "\xff\xfe" + inUTF16("user,item,click\na,b,0\nc,d,1\n"), records: 2},
		{name: "a.csv", content: "user,item,click\n3.15349295063386e+18,b,0\n", problem: "a.csv:2: column user: 3.15349295063386e+18 cannot be a categorical value"},
		{name: "a.csv", content: "user,item,click\n1.23457E+11,b,0\n", problem: "1.23457E+11 cannot be a categorical value"},
		{name: "a.csv", content: "user,item,click\n3153492950633860096.0,b,0\n", problem: "cannot be a categorical value"},
		{name: "a.jsonl", content: `{"user": 3.15349295063386e18, "item": "b", "click": 0}`, problem: "cannot be a categorical value"},
		{name: "a.csv", content: "user,item,click\na,b,0.000e+00\na,b,1.000e+00\n", records: 2},
		{name: "a.csv", content: "user,item,click\n3153492950633860178,12e45678,0\n10.0.0.1,1e999999,1\n", records: 2},
	} {
		data, err := splitPrepared(t, c.p, Description{Label: "click", Categories: []string{"user", "item"}}, writeFile(t, c.name, c.content))
		if slices.Contains(data.Schema.Classes, "0.000e+00") {
			t.Errorf("%q: got the classes %q", c.content, data.Schema.Classes)
		}
		if data.Records != c.records || (err == nil) != (c.problem == "") || !strings.Contains(fmt.Sprint(err), c.problem) {
			t.Errorf("%q: got %d records and the error %v, want %d and %q", c.content, data.Records, err, c.records, c.problem)
		}
	}
}

func inUTF16(ascii string) string { return strings.Join(strings.Split(ascii, ""), "\x00") + "\x00" }

func TestAnExponentDoesNotChangeACategory(t *testing.T) {
	keyOf := func(e edition.Edition, value string) uint64 {
		categories, err := model.Schema{Edition: e}.ParseCategories([]string{"user"})
		if err != nil {
			t.Fatal(err)
		}
		binding, _ := model.BindCategories(categories, func(string) (int, error) { return 0, nil })
		keys, _, err := binding.Read(nil, []string{value})
		if err != nil {
			t.Fatal(err)
		}
		return keys[0]
	}
	for written, plain := range map[string]string{"1e+05": "100000", "1.2345678E7": "12345678", "1.230000000000000000e+02": "123", "1e-05": "0.00001"} {
		if keyOf(edition.Newest, written) != keyOf(edition.Newest, plain) || keyOf(8, written) == keyOf(8, plain) {
			t.Errorf("%s must equal %s from edition 9 on, and only then", written, plain)
		}
	}
}

func TestEqualFilesCountOnce(t *testing.T) {
	day := "user,click\n" + strings.Repeat("a,0\nb,1\n", comparedBytes/4)
	const records = comparedBytes / 2
	inPartition := func(f File, value string) File {
		f.Options = &FileOptions{Constants: []Constant{{Field: Field{Name: "shop"}, Value: value}}}
		return f
	}
	first := writeFile(t, "1.csv", day)
	for name, c := range map[string]struct {
		files  []File
		policy string
		want   int
	}{
		"copy":             {[]File{first, writeFile(t, "1 (1).csv", day)}, "", records},
		"archive":          {[]File{first, writeFile(t, "1.csv.gz", day)}, "", records},
		"kept":             {[]File{first, writeFile(t, "2.csv", day)}, "keep", 2 * records},
		"equal start":      {[]File{first, writeFile(t, "2.csv.gz", day+"c,0\n")}, "", 2*records + 1},
		"one partition":    {[]File{inPartition(first, "1"), inPartition(writeFile(t, "2.csv", day), "1")}, "", records},
		"other partitions": {[]File{inPartition(first, "1"), inPartition(writeFile(t, "2.csv", day), "2")}, "", 2 * records},
	} {
		p := Preparation{ReadOptions: ReadOptions{DuplicateFiles: c.policy}}
		if data, err := splitPrepared(t, p, Description{Label: "click", Categories: []string{"user"}}, c.files...); err != nil || data.Records != c.want {
			t.Errorf("%s: got %d records and the error %v, want %d", name, data.Records, err, c.want)
		}
	}
	d := Description{Label: "click", Categories: []string{"user"}, Test: []File{writeFile(t, "test.csv", day)}}
	if _, err := splitPrepared(t, Preparation{}, d, first); !strings.Contains(fmt.Sprint(err), "has the same content as the training file") {
		t.Errorf("a copy as the test file: got the error %v", err)
	}
}

func TestShiftedLibSVMIndexesAreRejectedByEveryReader(t *testing.T) {
	const fromZero, fromOne = "1 0:1 1:1\n0 1:1\n", "1 1:1 2:1\n0 2:1\n"
	for _, c := range []struct {
		training, test string
		ignore         []string
		problem        string
	}{
		{fromOne, fromZero, nil, "the file is zero-based"},
		{fromZero, fromOne, nil, "the file is one-based"},
		{fromZero, "1 1:1\n", nil, ""},
		{fromZero, "1 0:1 2:1\n", nil, ""},
		{fromZero, "1 0:2 1:1\n", []string{"f0"}, ""},
	} {
		d, test := Description{Label: "label", Ignore: c.ignore}, writeFile(t, "test.svm", c.test)
		data, err := splitPrepared(t, Preparation{}, d, writeFile(t, "a.svm", c.training))
		if err != nil {
			t.Fatal(err)
		}
		p := Preparation{Trained: data.Schema.Read}
		for _, feature := range data.Schema.Features {
			p.Inputs = append(p.Inputs, feature.Name)
		}
		files, _, err := p.Prepare(t.Context(), openFile, []File{test})
		if err != nil {
			t.Fatal(err)
		}
		errs := make(map[string]error)
		_, errs["by name"] = readByName(t, p, test.Path)
		_, errs["table"] = readSource(t, Source{Files: files}, p.Inputs...)
		_, errs["dataset"] = DescribeLike(t.Context(), openFile, files, nil, data.Schema)
		d.Test = []File{test}
		_, errs["split"] = splitPrepared(t, Preparation{}, d, data.Files...)
		for reader, err := range errs {
			if (err == nil) != (c.problem == "") || !strings.Contains(fmt.Sprint(err), c.problem) {
				t.Errorf("%q after %q, %s: got the error %v, want %q", c.test, c.training, reader, err, c.problem)
			}
		}
	}
}

func TestTheRowIndexOfPandasIsNoFeature(t *testing.T) {
	for content, want := range map[string]string{",x,y\n0,5,a\n1,7,b\n": "x", "Unnamed: 0,x,y\n0,5,a\n1,7,b\n": "x", ",y\n0,a\n1,b\n": ""} {
		data, err := splitPrepared(t, Preparation{}, Description{Label: "y"}, writeFile(t, "a.csv", content))
		if err != nil || len(data.Schema.Features) != 1 || data.Schema.Features[0].Name != want {
			t.Errorf("%q: got the features %+v and the error %v, want only %q", content, data.Schema.Features, err, want)
		}
	}
}

func TestOneHotLibSVMIsProfiledAsAList(t *testing.T) {
	for content, want := range map[string]int{"1 3:1 900:1\n0 4:1 901:1\n": 2, "1 3:1 900:0.5\n": 901, "1 3:1 9:1\n": 10} {
		p, err := Inspect(t.Context(), openFile, []string{writeFile(t, "a.svm", content).Path}, 0)
		if err != nil || len(p.Columns) != want || (p.Columns[1].Type == TypeList) != (want == 2) {
			t.Errorf("%q: got %.300s and the error %v, want %d columns", content, fmt.Sprint(p), err, want)
		}
	}
}
