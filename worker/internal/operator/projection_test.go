package operator_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// convert returns the table that a transform step writes.
func (t tables) convert(data, settings string) string {
	t.Helper()
	outputs, err := t.run(edition.Newest, operator.Transform, data, settings)
	if err != nil {
		t.Fatalf("%s: %v", settings, err)
	}
	return string(readObject(t.T, t.store, outputs["table"]))
}

// A column keeps its values even if a formula or a key also reads it, as a string.
func TestTransformKeepsCopiedColumns(t *testing.T) {
	const first, second = `{"id":2,"name":"","tags":["a|b"],"chat":[{"role":"user"}]}`, `{"id":1,"name":"b","tags":[],"chat":null}`
	files := newTables(t)
	lines := files.write("a.jsonl", first+"\n"+second+"\n")
	other := files.write("other.jsonl", `{"unused":{},"id":2,"vector":[0.5,1.0],"weight":3}`)
	join := fmt.Sprintf(`"join": [{"data": %q, "on": "id", "otherwise": "keep"}]`, other)
	for _, data := range []string{lines, files.write("a.parquet", files.convert(lines, `{"to": "a.parquet"}`))} {
		for _, c := range [][2]string{
			{`"sort": ["name"], "unique": ["tags", "chat"]`, second + " " + first},
			{`"where": "not missing(chat)"`, first},
			{`"columns": ["tags"], "rename": {"tags": "t"}, "sort": ["id"]`, `{"t":[]} {"t":["a|b"]}`},
			{`"new": {"id": "id + 0.5"}, "columns": ["id", "name"]`, `{"id":2.5,"name":""} {"id":1.5,"name":"b"}`},
			{`"new": {"n": "count()"}, "group": ["tags", "id"], "sort": ["id"]`, `{"tags":[],"id":1,"n":1.0} {"tags":["a|b"],"id":2,"n":1.0}`},
			{join + `, "new": {"w": "weight / 2"}, "columns": ["vector", "weight", "w"]`, `{"vector":[0.5,1.0],"weight":3,"w":1.5} {"vector":null,"weight":null,"w":null}`},
		} {
			written := files.write("b.parquet", files.convert(data, `{"to": "b.parquet", `+c[0]+`}`))
			if got := strings.Join(strings.Fields(files.convert(written, `{"to": "c.jsonl"}`)), " "); got != c[1] {
				t.Errorf("%s, %s:\n got %s\nwant %s", data, c[0], got, c[1])
			}
		}
	}
}

func TestTransformDoesNotReadUnusedColumns(t *testing.T) {
	files := newTables(t)
	content := []byte(files.convert(files.write("a.jsonl", `{"device":{"os":"a"},"id":7}`), `{"to": "a.parquet"}`))
	clear(content[len("PAR1"):][:8]) // the first page header of the first column
	damaged := files.write("a.parquet", string(content))
	if got := files.convert(damaged, `{"columns": ["id"], "to": "b.csv"}`); got != "id\n7\n" {
		t.Errorf("got %q", got)
	}
	if _, err := files.run(edition.Newest, operator.Transform, damaged, `{"to": "b.csv"}`); err == nil {
		t.Error("the damaged column was copied")
	}
}

func TestBinaryKeysAreNotTrimmed(t *testing.T) {
	files := newTables(t)
	data := files.write("a.jsonl", `{"key":"\u0000\t","n":1}`+"\n"+`{"key":"\u0000\n","n":2}`)
	if got := files.convert(data, `{"unique": ["key"], "columns": ["n"], "to": "b.csv"}`); got != "n\n1\n2\n" {
		t.Errorf("got %q", got)
	}
}

func TestTransformWarnsOfNumbersThatBecomeStrings(t *testing.T) {
	files := newTables(t)
	data := files.write("a.csv", "g,price\na,2.25\na,10\n")
	settings := `{"group": ["g"], "new": {"m": %q}, "columns": ["m"], "to": "b.jsonl"}`
	const advice = "(max(price)) + 0"
	for formula, want := range map[string]bool{"max(price)": true, advice: false, "max(text(price))": false, "max(g)": false} {
		outputs, err := files.run(edition.Newest, operator.Transform, data, fmt.Sprintf(settings, formula))
		if err != nil || strings.Contains(fmt.Sprint(outputs), "to get numbers") != want {
			t.Errorf("%s: got %v, error %v", formula, outputs, err)
		}
	}
	if got := files.convert(data, fmt.Sprintf(settings, advice)); got != `{"m":10}`+"\n" {
		t.Errorf("got %q", got)
	}
}

func TestUnnamedIndexCanBeRenamed(t *testing.T) {
	files := newTables(t)
	for _, name := range []string{"", "Unnamed: 0"} {
		if got := files.convert(files.write("a.csv", ",a\n0,1\n"), fmt.Sprintf(`{"rename": {%q: "id"}}`, name)); got != "id,a\n0,1\n" {
			t.Errorf("%q: got %q", name, got)
		}
	}
}
