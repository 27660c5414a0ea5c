package runs

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
)

// scriptRecord returns the record of a script with the given hyperparameters.
func scriptRecord(number int, values map[string]string) *weirv1.RunRecord {
	record := testRecord(number)
	step := &weirv1.Step{Name: "script", Operator: "command", Config: `{"command":["python","train.py"]}`}
	step.Hyperparameters = &weirv1.Hyperparameters{Values: values}
	record.Run.Steps = []*weirv1.Step{step}
	return record
}

func TestGivenParametersWinOverRecordedOnes(t *testing.T) {
	values := map[string]string{"optimizer.lr": "0.1", "learning_rate": "7"}
	records := []*weirv1.RunRecord{scriptRecord(1, values), scriptRecord(2, values), scriptRecord(3, values), scriptRecord(4, values)}
	records[1].Run.Inputs["lr"] = "0.5"
	records[2].Run.Logged = &weirv1.Logged{Settings: map[string]string{"lr": "0.5"}}
	records[3].Run.Steps = append(records[3].Run.Steps, testRecord(4).Run.Steps[1]) // Its optimizer has the rate 0.01.
	a := open(t, "", newStore(t))
	follow(t, a, write(t, a, Head{}, 10, records))
	for text, want := range map[string][]int{
		"params.lr = 0.1":                   {4, 1},
		"params.lr = 0.5":                   {3, 2},
		"params.lr != 0.5":                  {4, 1},
		"params.optimizer.lr = 0.1":         {4, 3, 2, 1},
		"params.learning_rate = 7":          {3, 2, 1},
		"params.script.learning_rate = 7":   {4, 3, 2, 1},
		"params.lr > 0 order by params.lr":  {4, 1, 3, 2},
		"params.lr < 1 and params.lr = 0.1": {4, 1},
	} {
		if got := matchingNumbers(t, a, text); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
	for i, want := range []string{"0.1", "0.5", "0.5", "0.1"} {
		s := summary.Of(records[i].Run)
		if name, _ := summary.FindParam(s, "lr"); s.Params[name] != want {
			t.Errorf("the column lr of run %d is %q, want %s", i+1, s.Params[name], want)
		}
	}
}

// page returns the first page of the console's list.
func page(t testing.TB, a *Archive, isSparse bool, columns ...filter.Field) (runs []*weirv1.RunSummary, telling []filter.Field) {
	found, err := a.List(t.Context(), Query{Limit: 100, Bytes: 1 << 30, Sparse: isSparse, Columns: columns})
	if err != nil {
		t.Fatal(err)
	}
	telling = summary.Columns(found.Runs, 3)
	for _, run := range found.Runs {
		summary.Trim(run, slices.Concat(columns, telling))
	}
	return found.Runs, telling
}

func TestSparsePagesHaveTheSameColumns(t *testing.T) {
	names := []string{"lr", "a.lr", "b.lr", "batch", "a.name", "learning_rate", "a.b.depth"}
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		records := []*weirv1.RunRecord{testRecord(1)}
		for number := 2; number < 6; number++ {
			values := make(map[string]string)
			for _, name := range names {
				if random.IntN(4) > 0 {
					values[name] = fmt.Sprint(len(name) + random.IntN(8)/7)
				}
			}
			records = append(records, scriptRecord(number, values))
		}
		a := open(t, "", newStore(t))
		follow(t, a, write(t, a, Head{}, 10, records))
		column := filter.Field{Kind: filter.Param, Name: names[random.IntN(len(names))]}
		want, wantTelling := page(t, a, false, column)
		got, telling := page(t, a, true, column)
		if !slices.Equal(telling, wantTelling) || !slices.EqualFunc(got, want, func(a, b *weirv1.RunSummary) bool { return proto.Equal(a, b) }) {
			t.Errorf("seed %d: got %v %v, want %v %v", seed, telling, got, wantTelling, want)
		}
	}
}

func BenchmarkListOfScripts(b *testing.B) {
	for _, count := range []int{0, 150} {
		b.Run(fmt.Sprint("parameters=", count), func(b *testing.B) {
			var records []*weirv1.RunRecord
			for number := 1; number <= 10_000; number++ {
				values := make(map[string]string)
				for i := range count {
					values[fmt.Sprint("some_argument_", i)] = "false"
					if i < 3 {
						values[fmt.Sprint("some_argument_", i)] = fmt.Sprint(number % (3 + i))
					}
				}
				records = append(records, scriptRecord(number, values))
				records[number-1].Run.Inputs["size"] = fmt.Sprint(number % 7)
			}
			a := open(b, filepath.Join(b.TempDir(), "index"), newStore(b))
			follow(b, a, write(b, a, Head{}, 100, records))
			for b.Loop() {
				page(b, a, true)
			}
		})
	}
}
