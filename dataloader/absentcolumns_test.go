package dataloader

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// The only input of these models is a string, so any line of any file would be a valid record.
func TestReadRecordsNeverInventsRecords(t *testing.T) {
	const line1, noColumn = "line 1 counts as a record", `has no column "text"`
	for _, c := range []struct {
		name, file, content string
		columns             string // default: text
		want                []string
		warning, problem    string
	}{
		{name: "header", file: "a.csv", content: "id,text\n1,late\n", want: []string{"late"}},
		{name: "other names", file: "a.csv", content: "id,review\n1,late\n2,good\n", problem: noColumn},
		{name: "semicolons, BOM and CRLF", file: "a.csv", content: "\ufeffid;review\r\n1;late, again\r\n\r\n2;good\r\n", problem: noColumn},
		{name: "tabs", file: "a.tsv", content: "id\treview\n1\tlate\n", problem: noColumn},
		{name: "quoted commas", file: "a.csv", content: "id,review\n1,\"late, again\"\n2,good\n", problem: noColumn},
		{name: "several columns without a header", file: "a.csv", content: "1,late\n2,good\n", problem: noColumn},
		{name: "one column of another name", file: "a.csv", content: "review\nlate\n", want: []string{"review", "late"}, warning: line1},
		{name: "lines of prose", file: "a.txt", content: "late, again\ngood\n", want: []string{"late, again", "good"}, warning: line1},
		{name: "quoted prose", file: "a.csv", content: "\"a, b\"\n\"c, d\"\n", want: []string{"a, b", "c, d"}, warning: line1},
		{name: "two strings of other names", file: "a.csv", content: "q,a\nx,y\n", columns: "text,pair", want: []string{"q|a", "x|y"}, warning: line1},
		{name: "numbers", file: "a.csv", content: "1,2\n3,4\n", columns: "x,y", want: []string{"1|2", "3|4"}},
		{name: "numbered columns", file: "a.csv", content: "0,1\n3,4\n", columns: "x,y", want: []string{"0|1", "3|4"}, warning: line1},
		{name: "JSON in a stream", file: "-", content: `{"review": "late"}` + "\n", problem: "contains JSON"},
		{name: "JSON with other names", file: "a.jsonl", content: `{"id": 1, "review": "late"}` + "\n", problem: `no record has the column "text", only "id, review"`},
		{name: "JSON array with other names", file: "a.json", content: `[{"review": "late"}]`, problem: "no record has the column"},
		{
			name: "JSON with a late column", file: "a.jsonl", content: `{"id": 1}` + "\n" + `{"text": "late"}` + "\n{}", want: []string{"", "late", ""},
			warning: `a.jsonl:1: the column "text" is absent from 2 of 3 records`,
		},
		{name: "JSON with an early column", file: "a.jsonl", content: `{"text": "late"}` + "\n\n{}", want: []string{"late", ""}, warning: "a.jsonl:3: "},
		{name: "JSON that omits a number", file: "a.jsonl", content: `{"x": 1}` + "\n{}", columns: "x", want: []string{"1", ""}},
		{name: "JSON with another case", file: "a.jsonl", content: `{"Text": "late"}`, problem: `rename "Text" to "text"`},
		{name: "stray quotes", file: "a.tsv", content: "id\ttext\n1\t\"a\n2\tb\"\n3\tc\n", problem: "a.tsv:2: quotes join lines 2 to 3"},
		{name: "prose with a comma in each line", file: "a.csv", content: "id,text\n1,\"Hi\nBye, Al\"\n", want: []string{"Hi\nBye, Al"}, warning: "lines 2 to 3"},
		{name: "stray quotes in one column", file: "a.csv", content: "text\na\n\"b\nc\"\n", want: []string{"a", "b\nc"}, warning: "lines 3 to 4"},
		{name: "a line break in a value", file: "a.csv", content: "id,text\n1,\"a\nb\"\n", want: []string{"a\nb"}},
		{name: "a line break in the first value", file: "a.csv", content: "text,id\n\"a\nb\",1\n", want: []string{"a\nb"}},
		{name: "blank line in one column", file: "a.csv", content: "text\na\n\nb\n", want: []string{"a", "b"}, warning: "a.csv:3: skipped 1 blank line"},
		{name: "blank lines around one column", file: "a.csv", content: "\ntext\na\n\n", want: []string{"a"}},
		{name: "blank line in two columns", file: "a.csv", content: "id,text\n1,a\n\n2,b\n", want: []string{"a", "b"}},
		{name: "unquoted comma in two columns", file: "a.csv", content: "id,text\n1,a, b\n", problem: "put it in double quotes"},
		{name: "unquoted comma", file: "a.csv", content: "text\na, b\n", problem: "put it in double quotes"},
		{name: "JSON with null", file: "a.jsonl", content: `{"text": null}`, want: []string{""}},
		{name: "JSON without one column", file: "a.jsonl", content: `{"text": "a"}`, columns: "text,pair", problem: `no record has the column "pair"`},
		{name: "JSON with one other name", file: "a.jsonl", content: `{"x": 30, "num_y": 2}`, columns: "x,y", problem: `no record has the column "y", only "num_y"`},
		{name: "JSON with a column in each record", file: "a.jsonl", content: `{"x": 1}` + "\n" + `{"y": 2}`, columns: "x,y", want: []string{"1|", "|2"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			columns := []string{"text"}
			if c.columns != "" {
				columns = strings.Split(c.columns, ",")
			}
			var got []string
			warnings := ""
			warn := func(note string) { warnings += note }
			err := ReadRecords(t.Context(), openBytes([]byte(c.content)), c.file, columns, []string{"text", "pair"}, nil, false, warn,
				func(fields []string, _ func(int, error) error) error {
					got = append(got, strings.Join(fields, "|"))
					return nil
				})
			if (err != nil) != (c.problem != "") || !strings.Contains(fmt.Sprint(err), c.problem) {
				t.Errorf("error %v, want %q", err, c.problem)
			}
			if (warnings != "") != (c.warning != "") || (c.warning != "" && strings.Count(warnings, c.warning) != 1) {
				t.Errorf("warnings %q, want %q", warnings, c.warning)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("records %q, want %q", got, c.want)
			}
		})
	}
}
