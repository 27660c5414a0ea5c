package source_test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
)

func TestPointsThatMaySeparateThousands(t *testing.T) {
	const ambiguous = `"1.200" is ambiguous`
	start, same := "n;p\n"+strings.Repeat("5;1\n", 6000), "n|p\n"+strings.Repeat("5|1\n", 6000)
	for _, c := range []tableCase{
		{title: "no comma", files: tree{"a.csv": "n;p\n1.200;x\n950;y\n"}, want: "n|p\n1.200|x\n950|y", note: ambiguous},
		{title: "tabs", files: tree{"a.tsv": "n\tp\n1.200\tx\n"}, want: "n|p\n1.200|x", note: ambiguous},
		{title: "a certain fraction", files: tree{"a.csv": "n;p\n1.200;0.5\n"}, want: "n|p\n1.200|0.5"},
		{
			title: "words among decimal commas", files: tree{"a.csv": "n;p\n1.200;k.A.\n7;2,5\n8;1.000,5\n"},
			want: "n|p\n1200|k.A.\n7|2.5\n8|1000.5", note: "columns n, p are read with a decimal comma",
		},
		{title: "mostly words", files: tree{"a.csv": "n;p\n1.200;x\n7;y\n8;2,5\n"}, want: "n|p\n1.200|x\n7|y\n8|2,5", note: ambiguous},
		{title: "late comma", files: tree{"a.csv": start + "1.200;1,5\n"}, want: same + "1200|1.5", note: "decimal comma"},
		{title: "late point", files: tree{"a.csv": start + "1.200;1\n"}, want: same + "1.200|1", note: ambiguous},
		{title: "late fraction", files: tree{"a.csv": start + "1.200;1.5\n"}, want: same + "1.200|1.5"},
		{
			title: "late comma in another file", files: tree{"1.csv": "n;p\n1.200;1\n", "2.csv": start + "5;1,5\n"},
			want: "n|p\n1200|1\n" + same[len("n|p\n"):] + "5|1.5", note: "decimal comma",
		},
	} {
		t.Run(c.title, c.check)
	}

	name := filepath.Join(writeTree(t, tree{"a.csv": "n;p\n1.200;x\n"}), "a.csv")
	got, _ := read(t, source.New(nil, nil), name, dataloader.ReadOptions{})
	advice := regexp.MustCompile(`read: \{decimal: "(.)"\}`).FindAllStringSubmatch(got.notes, -1)
	if len(advice) != 2 {
		t.Fatalf("no advice in %q", got.notes)
	}
	for i, want := range []string{"n|p\n1200|x", "n|p\n1.200|x"} {
		got, err := read(t, source.New(nil, nil), name, dataloader.ReadOptions{Decimal: advice[i][1]})
		if err != nil || got.String() != want || got.notes != "" {
			t.Errorf("%s: got %q with notes %q, error %v", advice[i][0], got, got.notes, err)
		}
	}
}

func TestSearchForTheDecimalMarkIsBounded(t *testing.T) {
	content := "n;p\n" + strings.Repeat("5;"+strings.Repeat("x", 1<<16)+"\n", 1100) + "1.200;x\n"
	name := filepath.Join(writeTree(t, tree{"a.csv": content}), "a.csv")
	table, err := source.New(nil, nil).Table(t.Context(), edition.Newest, dataloader.Preparation{}, name)
	if err != nil || len(table.Notes) != 1 || !strings.Contains(table.Notes[0], "first 64 MiB") {
		t.Errorf("got notes %q, error %v", table.Notes, err)
	}
}

func TestInspectReportsInvalidValueOrSetting(t *testing.T) {
	const content = "n;p\n1;1.234,50\n2;-3,5\n3;7,00-\n"
	for content, want := range map[string]string{
		content:                               `a.csv:4: column p: "7,00-" is not a number`,
		strings.ReplaceAll(content, ";", "|"): `set read: {decimal: ","}`,
	} {
		name := filepath.Join(writeTree(t, tree{"a.csv": content}), "a.csv")
		p, err := dataloader.Inspect(t.Context(), source.Open, []string{name}, 0)
		if err != nil || !strings.Contains(p.Columns[1].FirstOdd, want) {
			t.Errorf("got %+v, error %v; want %s", p, err, want)
		}
	}
}
