package registry

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/workflow"
)

// writeTable writes a CSV file whose lines come from row.
func writeTable(t *testing.T, header string, records int, row func(i int, r *rand.Rand) string) string {
	t.Helper()
	lines, random := []string{header}, rand.New(rand.NewPCG(1, 2))
	for i := range records {
		lines = append(lines, row(i, random))
	}
	path := filepath.Join(t.TempDir(), "table.csv")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// initWorkflow runs 'weir init', and returns what it printed and the workflow.
func initWorkflow(t *testing.T, path string, flags ...string) (printed, text string) {
	t.Helper()
	directory := filepath.Join(t.TempDir(), "x")
	printed, err := run(t, append([]string{"init", directory, "--data", path}, flags...)...)
	if err != nil {
		t.Fatal(err)
	}
	written, err := os.ReadFile(filepath.Join(directory, "workflow.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	return printed, string(written)
}

func staircase(_ int, r *rand.Rand) string {
	x := r.IntN(20)
	return fmt.Sprintf("%d,%.3f", x, float64(x*x%7)+r.NormFloat64()/2)
}

func TestInitChoosesByEvidence(t *testing.T) {
	const warning = "no model was clearly better than a constant"
	for name, c := range map[string]struct {
		header       string
		row          func(int, *rand.Rand) string
		flags        []string
		want, absent []string
	}{
		"steps need trees": {"x,y", staircase, nil, []string{"rmse on", "in 5 folds", "trees: {rounds: ", "when: steps.evaluate.beats_baseline #"}, []string{warning}},
		"a smooth interaction needs a network": {"a,b,y", func(_ int, r *rand.Rand) string {
			a, b := r.NormFloat64(), r.NormFloat64()
			return fmt.Sprintf("%.3f,%.3f,%.3f", a, b, a*b+r.NormFloat64()/10)
		}, nil, []string{"layers:", "epochs (chosen)"}, []string{"trees:", warning}},
		"noise gets a warning": {"x,y", func(_ int, r *rand.Rand) string {
			return fmt.Sprintf("%.3f,%d", r.Float64(), r.IntN(2))
		}, nil, []string{"log_loss on", "# Warning: " + warning, "baseline - 3 / steps.evaluate.records"}, nil},
		"trees need a column besides text": {"note,y", func(i int, r *rand.Rand) string {
			return fmt.Sprintf("this note w%d is really w%d %s,%d", r.IntN(50), r.IntN(50), []string{"good", "bad"}[i%2], i%2)
		}, nil, []string{"words(note)", "not tried: trees cannot use lists", "(chosen)"}, []string{warning}},
		"times are validated in order": {"at,x,y", func(i int, r *rand.Rand) string {
			return fmt.Sprintf("2025-01-%02d %02d:00,%s", 1+i/24, i%24, staircase(i, r))
		}, []string{"--model", "trees"}, []string{"108 records in 3 folds of later times"}, nil},
		"one kind":      {"x,y", staircase, []string{"--model", "linear"}, []string{"A linear model", "constant"}, []string{"trees", "layers:"}},
		"no comparison": {"x,y", staircase, []string{"--no-trial"}, []string{"layers:"}, []string{"Leaderboard"}},
		"a part":        {"x,y", staircase, []string{"--records", "100"}, []string{"no model comparison: --records"}, []string{"Leaderboard"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			printed, text := initWorkflow(t, writeTable(t, c.header, 300, c.row), c.flags...)
			if strings.Contains(printed, "Leaderboard") != strings.Contains(text, "# Leaderboard") {
				t.Error("the leaderboard is either only printed or only written")
			}
			for _, s := range slices.Concat(c.want, c.absent) {
				if want := slices.Contains(c.want, s); strings.Contains(printed+text, s) != want {
					t.Errorf("contains %q: want %t in\n%s%s", s, want, printed, text)
				}
			}
		})
	}
}

// A script that was written before trees existed overrides settings that they reject.
func TestOverridesReplaceProposedTrees(t *testing.T) {
	t.Parallel()
	path := writeTable(t, "x,y", 100, staircase)
	_, trees := initWorkflow(t, path, "--model", "trees")
	_, network := initWorkflow(t, path, "--no-trial")
	config := func(text, name, value string) string {
		text, _, err := workflow.WriteSettings(text, map[string]string{name: value})
		if err != nil {
			t.Fatal(err)
		}
		compiled, err := workflow.Compile("workflow.yaml", text, workflow.Options{})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		return compiled.Steps()[1].GetConfig()
	}
	for name, value := range map[string]string{
		"train.epochs": "5", "train.optimizer.learning_rate": "0.5", "train.optimizer.rate": "0.5", "train.batch": "4",
		"train.model.layers": `[{"type": "dense", "units": 3}]`, "train.model": `"{layers: [{type: dense, units: 3}]}"`,
	} {
		if got, want := config(trees, name, value), config(network, name, value); got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, want)
		}
	}
	for name, value := range map[string]string{"train.workers": "3", "train.model.trees.leaves": "7", "train.model.loss": `"quantile"`} {
		if got := config(trees, name, value); !strings.Contains(got, `"trees"`) {
			t.Errorf("%s replaced the trees: %s", name, got)
		}
	}
}

func TestLeaderboardIgnoresTheTestSet(t *testing.T) {
	t.Parallel()
	// The fraction keeps the number of a record from being ignored as a row counter.
	numbered := func(i int, r *rand.Rand) string { return fmt.Sprintf("%d.5,%s", i, staircase(i, r)) }
	path := writeTable(t, "i,x,y", 120, numbered)
	_, text := initWorkflow(t, path, "--no-trial")
	compiled, err := workflow.Compile("workflow.yaml", text, workflow.Options{Inputs: map[string]string{"data": fmt.Sprintf("%q", path)}})
	if err != nil {
		t.Fatal(err)
	}
	test, err := runSplit(t.Context(), compiled, "test", 0)
	if err != nil {
		t.Fatal(err)
	}
	test.Schema = test.Schema.Unscaled()
	table, err := dataloader.Open(t.Context(), source.New(nil, nil).Open, test)
	if err != nil {
		t.Fatal(err)
	}
	heldOut := make(map[int]bool)
	for record := range slices.Chunk(table.Block(0, table.Records()).Features, 2) {
		heldOut[int(record[0])] = true
	}
	leaderboard := func(spoil func(i int) bool) string {
		board, err := compareModels(t.Context(), text, writeTable(t, "i,x,y", 120, func(i int, r *rand.Rand) string {
			line := numbered(i, r)
			if !spoil(i) {
				return line
			}
			return fmt.Sprintf("%d.5,3,9.5", i)
		}), []string{"linear"})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(board.Lines(), "\n")
	}
	want := leaderboard(func(int) bool { return false })
	if got := leaderboard(func(i int) bool { return heldOut[i] }); got != want {
		t.Errorf("changing the test set changed\n%s\nto\n%s", want, got)
	}
	if leaderboard(func(i int) bool { return i < 10 && !heldOut[i] }) == want {
		t.Error("changing the training set changed nothing")
	}
}

func TestInitTriesModelsOnASmallTable(t *testing.T) {
	t.Parallel()
	for _, records := range []int{16, 40} {
		// The records are sorted by time, and one class has a single record.
		printed, _ := initWorkflow(t, writeTable(t, "at,x,y", records, func(i int, r *rand.Rand) string {
			return fmt.Sprintf("2025-01-01 10:%02d,%.3f,%s", i, r.Float64(), []string{"a", "b", "c"}[min(i, 1)*(1+r.IntN(2))])
		}))
		if !strings.Contains(printed, "in 5 folds") || !strings.Contains(printed, "no model was clearly better") {
			t.Errorf("%d records of noise yield\n%s", records, printed)
		}
	}
}

func TestInitWithoutAPossibleComparison(t *testing.T) {
	path := writeTable(t, "x,y", 8, staircase)
	if printed, _ := initWorkflow(t, path); !strings.Contains(printed, "training records are too few to compare models") {
		t.Errorf("a tiny table yields\n%s", printed)
	}
	for flags, want := range map[string]string{
		"--model=trees": "too few", "--model=forest": "must be linear, trees or network", "--model=trees --no-trial": "remove one of them",
	} {
		_, err := run(t, append([]string{"init", t.TempDir(), "--data", path}, strings.Fields(flags)...)...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", flags, err, want)
		}
	}
}
