package dataloader

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

// listNotation is a way to write a list of numbers.
type listNotation struct{ open, separator, close string }

// histories returns a table with a list of ids and a list of weights, as CSV or, for the zero notation, as JSON Lines.
func histories(t *testing.T, n listNotation) File {
	random := rand.New(rand.NewPCG(3, 4))
	name, text, line := "a.csv", "h,w,y\n", "%q,%q,%d\n"
	if n == (listNotation{}) {
		name, text, line, n = "a.jsonl", "", `{"h":%s,"w":%s,"y":%d}`+"\n", listNotation{"[", ",", "]"}
	}
	for i := range 200 {
		var ids, weights []string
		for range random.IntN(5) {
			ids = append(ids, fmt.Sprint(100+random.IntN(30)))
			weights = append(weights, fmt.Sprint(float64(1+random.IntN(9))/2))
		}
		text += fmt.Sprintf(line, n.open+strings.Join(ids, n.separator)+n.close, n.open+strings.Join(weights, n.separator)+n.close, i%2)
	}
	return writeFile(t, name, text)
}

func historySplit(t *testing.T, n listNotation, category string) Description {
	d := Description{Edition: edition.Newest, Label: "y", Categories: []string{category}, Holdout: 0.2, Seed: 1}
	if !strings.Contains(category, "w)") {
		d.Ignore = []string{"w"}
	}
	var err error
	d.Files, _, err = Preparation{Lists: ListColumns(d.Edition, d.Categories)}.Prepare(t.Context(), openFile, []File{histories(t, n)})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestListNotationsYieldEqualKeys(t *testing.T) {
	for _, separator := range []string{"|", " ", ",", "^", ";"} {
		for _, format := range []string{"each(h, %q)", "sum(each(h, %q), w)"} {
			category := fmt.Sprintf(format, separator)
			want := load(t, historySplit(t, listNotation{separator: separator}, category)).sets[0]
			for _, n := range []listNotation{{}, {separator: "|"}, {"[", ", ", "]"}, {"[", " ", "]"}, {"{", ",", "}"}} {
				got := load(t, historySplit(t, n, category)).sets[0]
				if len(got.Keys()) != 30 || !reflect.DeepEqual(got.Keys(), want.Keys()) || !reflect.DeepEqual(got.Block(0, 100), want.Block(0, 100)) {
					t.Errorf("%s in the notation %q: %d keys, or other records than with the separator", category, n, len(got.Keys()))
				}
			}
		}
	}
}

func TestEarlierEditionsKeepBrackets(t *testing.T) {
	d := historySplit(t, listNotation{"[", ", ", "]"}, "each(h)")
	d.Edition = edition.ListNotations - 1
	if keys := len(load(t, d).sets[0].Keys()); keys < 80 {
		t.Errorf("got %d keys, want one for each distinct list", keys)
	}
}

func TestAFileWithAnotherSeparatorIsRefused(t *testing.T) {
	split := func(category string, files ...File) error {
		d := Description{Label: "y", Categories: []string{category}}
		_, err := splitPrepared(t, Preparation{Lists: ListColumns(edition.Newest, d.Categories)}, d, files...)
		return err
	}
	for _, c := range []struct{ separator, category, want string }{
		{" ", "each(h)", `separated by spaces; write 'each(h, " ")'`},
		{",", "each(h)", `separated by commas; write 'each(h, ",")'`},
		{"^", `hash(each(h, ";"), 9)`, `a.csv: column h: its separator ";" never occurs`},
		{";", "sum(each(h), w)", "separated by semicolons"},
	} {
		file := histories(t, listNotation{separator: c.separator})
		_, byName := readByName(t, Preparation{Inputs: []string{"h"}, Lists: ListColumns(edition.Newest, []string{c.category})}, file.Path)
		for _, err := range []error{split(c.category, histories(t, listNotation{"[", ", ", "]"}), file), byName} {
			if !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%s: got %v, want %s", c.category, err, c.want)
			}
		}
	}
	for _, c := range []struct{ name, line, want string }{
		{"a.csv", "Science Fiction,%d\n", ""},
		{"a.csv", "2024-03-01 10:00:00,%d\n", ""},
		{"a.jsonl", `{"h":["3 17"],"y":%d}` + "\n", ""},
		{"a.jsonl", `{"h":"3 17","y":%d}` + "\n", "separated by spaces"},
		{"a.csv", `"[[1, 2], [3, 4]]",%d` + "\n", "are nested lists"},
		{"a.csv", "[  1   2   3 ... 997 998 999],%d\n", "NumPy has abbreviated"},
	} {
		text := map[string]string{"a.csv": "h,y\n"}[c.name]
		for i := range 40 {
			text += fmt.Sprintf(c.line, i%2)
		}
		if err := split("each(h)", writeFile(t, c.name, text)); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.line, err, c.want)
		}
	}
}
