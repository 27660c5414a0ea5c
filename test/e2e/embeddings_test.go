package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/jobgen"
	"github.com/weir-ml/weir/test/python"
)

// Generated modules with several tables of one column, and with shared, frozen and pretrained ones, train as they do with
// nn.Embedding. Kills, other numbers of servers and a warm start keep their digests.
func TestPythonGeneratedTablesMatchPyTorch(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch")
	arguments, first, count := []string{"check.py", t.TempDir()}, jobgen.Seed(t), soak.Size(2, 60)
	for i := range uint64(count) {
		arguments = append(arguments, fmt.Sprint(first+i))
	}
	out := newPythonCluster(t, interpreter).runPython(t, interpreter, absPath(t, "testdata", "tables"), arguments...)
	if checked := strings.Count(out, " embeddings in "); checked != count {
		t.Errorf("checked %d of %d modules:\n%s", checked, count, out)
	}
}

// writeClicks writes a workflow with the given steps, the modules of habits.py, and clicks of 50 users on 200 items. The step
// split reads them. The input vectors is a table for two items, unless the test replaces it.
func writeClicks(t *testing.T, steps string) (spec string) {
	t.Helper()
	dir, random := t.TempDir(), rand.New(rand.NewPCG(1, 2))
	modules, err := os.ReadFile(absPath(t, "testdata", "tables", "habits.py"))
	if err != nil {
		t.Fatal(err)
	}
	clicks := "user,item,price,click\n"
	for i := range 1000 {
		clicks += fmt.Sprintf("u%d,i%d,%.2f,%d\n", random.IntN(50), i%200, random.Float64(), random.IntN(2))
	}
	writeTestFile(t, filepath.Join(dir, "habits.py"), string(modules))
	writeTestFile(t, filepath.Join(dir, "clicks.csv"), clicks)
	writeTestFile(t, filepath.Join(dir, "vectors.csv"), "item,embedding\ni1,1|2|3|4\nnew,5|6|7|8\n")
	return writeTestFile(t, filepath.Join(dir, "clicks.yaml"), `apiVersion: weir/v1
kind: Workflow
name: clicks
inputs:
  data: {type: file, default: clicks.csv}
  vectors: {type: file, default: vectors.csv}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: click, holdout: 0, categories: [user, item]}}
`+steps)
}

// trainClicks returns a step that trains on the output of split for one epoch.
func trainClicks(name, settings string) string {
	return "  " + name + `: {operator: train, retries: 0, with: {data: "${steps.split.train}", epochs: 1, replicas: 1, workers: 1, servers: 1,
    optimizer: {name: adagrad, learning_rate: 0.1}, ` + settings + "}}\n"
}

func (r *runRecord) rowsAndNotes(t *testing.T, step string) (rows int, notes string) {
	t.Helper()
	r.step(t, step).output(t, "rows", &rows)
	return rows, string(r.step(t, step).Outputs["notes"])
}

func TestWarmStartDropsTheRowsOfADroppedCategory(t *testing.T) {
	t.Parallel()
	const from = `model: {factors: 4}, again: true, from: "${steps.both.model}"`
	items := `  items: {operator: split, with: {data: "${inputs.data}", label: click, holdout: 0, categories: [item], ignore: [user]}}` + "\n"
	onItems := func(step string) string { return strings.ReplaceAll(step, "steps.split.", "steps.items.") }
	spec := writeClicks(t, items+trainClicks("both", "model: {factors: 4}")+trainClicks("kept", from)+onItems(trainClicks("dropped", from))+
		// The item is the second category of the first job, and the first of its parent.
		trainClicks("added", `model: {factors: 4}, again: true, from: "${steps.dropped.model}", stop_after: 1, batch: 1`))
	r := newCluster(t).mustSucceed(t, spec)
	for step, want := range map[string]int{"both": 250, "kept": 250, "dropped": 200, "added": 201} {
		if rows, notes := r.rowsAndNotes(t, step); rows != want || strings.Contains(notes, "stay in the table") {
			t.Errorf("%s has %d rows, want %d; notes: %s", step, rows, want, notes)
		}
	}
}

func TestCatalogMayBeTheOutputOfAStep(t *testing.T) {
	t.Parallel()
	spec := writeClicks(t, `  items: {operator: transform, with: {data: "${inputs.vectors}"}}
  pairs: {operator: split, with: {data: "${inputs.data}", positives: true, holdout: 0, categories: [user, item], ignore: [price, click]}}
  train: {operator: train, with: {data: "${steps.pairs.train}", model: {factors: 4}, catalog: {by: item, data: "${steps.items.table}"},
    optimizer: {name: adagrad, learning_rate: 0.1}, epochs: 1, checkpoint_history: true}}
`)
	writeTestFile(t, filepath.Join(filepath.Dir(spec), "vectors.csv"), "item\ni1\nnew\n")
	c := newCluster(t)
	c.mustSucceed(t, spec)
	if got := c.weir(t, "run", "fork", "last", "--at", "0", "--set", "train.optimizer.learning_rate=0.2", "--watch"); got.code != 0 {
		t.Errorf("the fork failed: %+v", got)
	}
}

func TestPythonEmbeddingRequestsAreDoneOrReported(t *testing.T) {
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "torch"))
	const wide, vectors = `model: {class: "habits:WideAndDeep"`, `embeddings: {item: {from: "${inputs.vectors}"}}`
	const warm = `, again: true, from: "${steps.both.model}"`
	const copied = `  copy: {operator: transform, with: {data: "${inputs.vectors}", to: vectors.parquet}}` + "\n"
	r := c.mustSucceed(t, writeClicks(t, copied+trainClicks("both", wide+"}")+
		trainClicks("chained", `model: {class: "habits:Plain"}, embeddings: {item: {from: "${steps.copy.table}"}}`)+
		trainClicks("dropped", wide+", arguments: {columns: [item]}}"+warm)+
		trainClicks("frozen", wide+", arguments: {freeze: true}}"+warm+", "+vectors)+
		trainClicks("thawed", wide+`}, again: true, from: "${steps.frozen.model}"`)+
		trainClicks("pinned", `model: {class: "habits:Plain"}, table: {admit_after: 100, expire_after: 8}, `+vectors)))
	for step, want := range map[string]struct {
		rows int
		note string
	}{
		"both":    {450, ""},
		"chained": {201, ""},
		"dropped": {400, ""},
		"frozen":  {451, ""},
		"thawed":  {451, "the embeddings item were frozen or had another optimizer"},
		"pinned":  {2, "embedding item: its table has no vector for 199 of the first 200 values"},
	} {
		if rows, notes := r.rowsAndNotes(t, step); rows != want.rows || !strings.Contains(notes, want.note) {
			t.Errorf("%s has %d rows and the notes %s; want %d and %q", step, rows, notes, want.rows, want.note)
		}
	}

	const plain = `model: {class: "habits:Plain"}, `
	for _, test := range []struct{ settings, vectors, want string }{
		{`model: {class: "habits:Xavier"}`, "", "embedding item: its initializer has no effect, because it depends on the number of rows"},
		{`model: {class: "habits:Probabilities"}`, "", "forward returns probabilities, but the loss, evaluation and serving expect logits"},
		{`model: {class: "habits:Copied"}`, "", "its weight is assigned 200 vectors, but a row is found by its value"},
		{plain + "embeddings: {items: {optimizer: {name: sgd, learning_rate: 1}}}", "", "no embedding of that name; use the name of its attribute"},
		{"model: {factors: 4}, " + vectors, "", "a built-in model has one table"},
		{plain + vectors, "id,embedding\ni1,1|2|3|4\n", `the table has no column "item"`},
		{plain + vectors, "item,embedding\ni1,1|2|3|4\ni2,1|2|3\n", "record 2: the vector in embedding has 3 numbers"},
		{plain + vectors, "item,embedding\ni1,1|2|NaN|4\n", `"NaN" is not a finite number`},
		{plain + vectors, "item,embedding\ni1,1|2||4\n", "a number is missing or NaN"},
		{plain + vectors, ",item,0,1,2\n0,i1,1,2,3\n", "the vector in 0, 1, 2 has 3 numbers"},
		{plain + vectors, "item,dim_10,dim_11,dim_8,dim_9\ni1,1,2,3,4\n", "column dim_11 precedes dim_8"},
		{plain + vectors, "item,embedding\ni1,1|2|3|4\ni2,1|2|3|4\ni1,4|3|2|1\n", `record 3: the value "i1" has several different vectors`},
	} {
		spec := writeClicks(t, trainClicks("train", test.settings))
		if test.vectors != "" {
			writeTestFile(t, filepath.Join(filepath.Dir(spec), "vectors.csv"), test.vectors)
		}
		if got := c.weir(t, "submit", spec, "--watch"); got.code == 0 || !strings.Contains(got.stdout+got.stderr, test.want) {
			t.Errorf("%s: want a failure with %q, got %+v", test.settings, test.want, got)
		}
	}
}

// Tables that are too large for one file predict alike from row files, from shards, from a checkpoint and in PyTorch.
func TestPythonSeveralLargeTablesAreServed(t *testing.T) {
	t.Parallel()
	interpreter, code := python.With(t, "torch", "pyarrow"), absPath(t, "testdata", "tables")
	c := newPythonCluster(t, interpreter)
	spec := writeClicks(t, trainClicks("train", `model: {class: "habits:WideAndDeep", arguments: {size: 64, freeze: true}},
    embeddings: {item: {from: "${inputs.vectors}"}}`)+`  export: {operator: export, with: {model: "${steps.train.model}", name: clicks}}
  trained: {operator: evaluate, with: {data: "${steps.split.train}", model: "${steps.train.model}"}}
  exported: {operator: evaluate, with: {data: "${steps.split.train}", model: "${steps.export.model}"}}
`)
	dir := filepath.Dir(spec)
	vectors, pulled := filepath.Join(t.TempDir(), "vectors.parquet"), filepath.Join(t.TempDir(), "pulled")
	c.runPython(t, interpreter, code, "large.py", "write", vectors)
	r := c.mustSucceed(t, spec, "-p", "vectors="+vectors, "--set", "train.resources={servers: {memory: 1GiB}}")
	if a, b := r.step(t, "trained").Outputs["log_loss"], r.step(t, "exported").Outputs["log_loss"]; string(a) != string(b) {
		t.Errorf("the log loss is %s from the checkpoint, and %s from the row files", a, b)
	}
	c.outputOrFail(t, "model", "pull", "clicks", pulled)
	if _, err := os.Stat(filepath.Join(pulled, "rows-1-00000.safetensors")); err != nil {
		t.Errorf("the second table has no row file: %v", err)
	}
	records := writeTestFile(t, filepath.Join(dir, "records.csv"), "user,item,price\nu1,i1,0.5\nu2,i270000,0.1\nnew,i7,0.2\nu3,new,0.9\n")
	var want json.RawMessage
	for i, deploy := range [][]string{{"clicks"}, {"clicks", "--shards", "2"}, {"--follow-run", fmt.Sprint(r.Number)}} {
		name := fmt.Sprint("d", i)
		c.outputOrFail(t, append([]string{"deploy", "--name", name}, deploy...)...)
		response := c.outputOrFail(t, "predict", name, "--file", records, "-o", "json")
		var got struct{ Probabilities json.RawMessage }
		if err := json.Unmarshal([]byte(response), &got); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			want = got.Probabilities
			c.runPython(t, interpreter, code, "large.py", "compare", pulled, records, response)
		} else if string(got.Probabilities) != string(want) {
			t.Errorf("deploy %v predicts %s, want %s", deploy, got.Probabilities, want)
		}
		c.outputOrFail(t, "deployment", "rm", name)
	}
}

func TestPythonTowersWithSeveralTables(t *testing.T) {
	t.Parallel()
	spec := writeClicks(t, `  pairs: {operator: split, with: {data: "${inputs.data}", categories: [user, item], ignore: [price, click]}}
  train: {operator: train, with: {data: "${steps.pairs.train}", model: {class: "habits:Towers"}, catalog: {by: item, repeats: true}, epochs: 2,
    optimizer: {name: adagrad, learning_rate: 0.1}, replicas: 2, workers: 1, validation: "${steps.pairs.test}", validate_every: 1000}}
  export: {operator: export, with: {model: "${steps.train.model}", name: towers}}
  evaluate: {operator: evaluate, with: {data: "${steps.pairs.test}", model: "${steps.export.model}"}}
`)
	c := newPythonCluster(t, python.With(t, "torch"))
	r := c.mustSucceed(t, spec)
	var validated, evaluated float64
	r.step(t, "train").output(t, "score", &validated)
	r.step(t, "evaluate").output(t, "ndcg", &evaluated)
	if rows, _ := r.rowsAndNotes(t, "train"); rows != 2*250 || validated == 0 || math.Abs(validated-evaluated) > 1e-9 {
		t.Errorf("%d rows, want 500; NDCG is %v in validation, and %v for the exported model", rows, validated, evaluated)
	}
}

func TestPythonDLRMExampleBeatsALinearModel(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "torch"))
	var loss float64
	c.mustSucceed(t, filepath.Join("..", "..", "examples", "dlrm", "dlrm.yaml")).step(t, "compare").output(t, "score", &loss)
	if loss > 0.48 {
		t.Errorf("log loss = %v, want at most 0.48 (the optimum is 0.45)", loss)
	}
	c.outputOrFail(t, "deployment", "show", "dlrm")
}
