package runs

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/state/runs/filter"
)

// Strings must not become spreadsheet formulas, and negative numbers must not be escaped.
func TestRunsAsCSV(t *testing.T) {
	run := &weirv1.RunSummary{
		Number: 7, Workflow: "digits", Note: `=HYPERLINK("x")`, Tags: map[string]string{"a b": "x,y"},
		Params: map[string]string{"train.rate": "-0.5"}, Metrics: map[string]float64{"evaluate.auc": 0.5},
	}
	var out strings.Builder
	if err := writeRunCSV(&out, []*weirv1.RunSummary{run, {Number: 6}}, nil); err != nil {
		t.Fatal(err)
	}
	want := `number,id,workflow,name,state,user,note,parent,submitted,started,ended,duration,team,metrics.evaluate.auc,params.train.rate,tags.a b
7,,digits,digits,unspecified,,"'=HYPERLINK(""x"")",,,,,,,0.5,-0.5,"x,y"
6,,,,unspecified,,,,,,,,,,,
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
	if got := fieldOf(run, filter.Field{Kind: filter.Param, Name: "rate"}); got != "-0.5" {
		t.Errorf("short name: got %q", got)
	}
}

func TestCSVMarksRunsThatAreNotExact(t *testing.T) {
	var out strings.Builder
	if err := writeRunCSV(&out, []*weirv1.RunSummary{{Number: 2, NotExact: "lost best"}, {Number: 1}}, nil); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(out.String(), "\n")
	for i, want := range []string{",team,not_exact", ",lost best", ",,"} {
		if !strings.HasSuffix(lines[i], want) {
			t.Errorf("got %q, want the suffix %q", lines[i], want)
		}
	}
}

// Logged names and values are arbitrary. They must not break the table or control the terminal.
func TestLoggedStringsAreSanitized(t *testing.T) {
	run := &weirv1.RunSummary{Workflow: strings.Repeat("é", 300), Name: "a\x1b[2J\nb"}
	title := titleOf(run)
	if strings.ContainsAny(title, "\x1b\n") || !strings.HasSuffix(title, "… / a [2J b") || len([]rune(title)) > 2*output.MaxTitle+3 {
		t.Errorf("the title of a run is %q", title)
	}
	if got := output.Excerpt(strings.Repeat("x", 6000)); len([]rune(got)) != output.MaxExcerpt || !strings.HasSuffix(got, "…") {
		t.Errorf("a long value is shown as %q", got)
	}
}
