package csv

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

func TestSeparatorIsDetectedFromHeader(t *testing.T) {
	for _, c := range []struct{ name, content, want string }{
		{"a.csv", "a,b|c,d\n", "a/b|c/d"},
		{"a.csv", "a;b,c,d\n", "a;b/c/d"},
		{"a.csv", "a;\"b,\nc\";d\n1,2,3", "a/b,\nc/d"},
		{"a.csv", "\"a;b\",c\n", "a;b/c"},
		{"a.tsv.gz", "a, b\tc\n", "a, b/c"},
		{"a.csv", "a b\nc d\n", "a b"},
		{"a.csv", "a b  c\n1 x 2\n", "a.csv: the columns are separated by spaces"},
		{"a.csv", "Sales of 2024\r\n\r\na;b\r\n", "a.csv: the first line has one field, but a later line has 2"},
		{"a.csv", "price, EUR;size, m2;y\n", `a.csv: the separator is ambiguous, because the header contains both ',' and ';'`},
		{"a.csv", "a;b\tc\n", `the header contains both ';' and '\t'`},
		{"a.csv", "a,\"b\n", "a.csv:1:5:"},
		{"a.csv", "sep=;\na;b\n", "a.csv:1: the line \"sep=\" is a spreadsheet directive"},
		{"a.csv", "a,b\r1,2\r", "a.csv: the lines end in a bare carriage return"},
		{"a.csv", "Gr\xf6\xdfe,b\n", "Größe/b"},
		{"a.csv", "Sales,,\n,,\na,b,c\n", "a.csv: columns 2 and 3 have no name"},
		{"a.csv", "# Sales\n# 2024\na,b,c\n1,2,3\n", "a.csv: the first line has one field, but a later line has 3"},
		{"a.csv", "Sales,,\na,b,c\n", "a.csv: columns 2 and 3 have no name"},
		{"a.csv", "a;27\" b;c\n", "a/27\" b/c"},
		{"a.csv", "a,b,,\n1,2,,\n", "a/b"},
		{"a.csv", "{\"a\": 1, \"b\": 2}\n", "a.csv contains JSON"},
	} {
		r, err := NewReader(c.name, strings.NewReader(c.content), newestRules, tabular.FileOptions{})
		if err != nil {
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q: error %v, want %q", c.content, err, c.want)
			}
			continue
		}
		if got := strings.Join(r.Header, "/"); got != c.want {
			t.Errorf("%q has the columns %q, want %q", c.content, got, c.want)
		}
	}
}
