package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
)

// click is a record of a generated log. U is the type of the user's id, which becomes a float in a tool that meets a missing one.
type click[U int64 | float64] struct {
	User    U       `json:"user" parquet:"user"`
	Item    string  `json:"item" parquet:"item"`
	History []int64 `json:"history" parquet:"history,list"`
	Click   int64   `json:"click" parquet:"click"`
}

func generateClicks[U int64 | float64](seed uint64) (clicks []click[U]) {
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 240 {
		c := click[U]{User: U(1<<61 + rng.Int64N(9)*1_000_003), Item: fmt.Sprint("item", rng.IntN(6)), History: []int64{}, Click: rng.Int64N(2)}
		for range rng.IntN(4) {
			c.History = append(c.History, 100+rng.Int64N(12)) // Two of them look like a number with a thousands separator.
		}
		clicks = append(clicks, c)
	}
	return clicks
}

// logNotation is how a tool writes a log as text.
type logNotation struct {
	separator         string
	open, comma, shut string // the parts of a list
	isConcatenated    bool
}

var logNotations = map[string]logNotation{
	"bars.csv":     {separator: ",", comma: "|"},
	"pandas.csv":   {separator: ",", open: `"[`, comma: ", ", shut: `]"`, isConcatenated: true},
	"numpy.tsv":    {separator: "\t", open: "[", comma: " ", shut: "]"},
	"postgres.csv": {separator: ";", open: "{", comma: ",", shut: "}", isConcatenated: true},
	"colons.txt":   {separator: "::", comma: ","},
	"hive.txt":     {separator: "\x01", comma: ","},
}

func (n logNotation) list(values []int64) string {
	return n.open + strings.Join(strings.Fields(strings.Trim(fmt.Sprint(values), "[]")), n.comma) + n.shut
}

// inEveryFormat returns the content of a log by file name.
func inEveryFormat[U int64 | float64](t *testing.T, clicks []click[U]) map[string]string {
	var lines, columns bytes.Buffer
	if err := parquet.Write(&columns, clicks); err != nil {
		t.Fatal(err)
	}
	files := map[string]string{"typed.parquet": columns.String()}
	for i, c := range clicks {
		fmt.Fprintf(&lines, `{"user": %v, "item": %q, "history": %s, "click": %d}`+"\n", c.User, c.Item, logNotation{open: "[", comma: ",", shut: "]"}.list(c.History), c.Click)
		for name, n := range logNotations {
			if i == 0 || (n.isConcatenated && i%100 == 0) {
				files[name] += strings.Join([]string{"user", "item", "history", "click"}, n.separator) + "\n"
			}
			files[name] += strings.Join([]string{fmt.Sprint(c.User), c.Item, n.list(c.History), fmt.Sprint(c.Click)}, n.separator) + "\n"
		}
	}
	files["typed.jsonl"] = lines.String()
	return files
}

// readingSteps use the input "log" in each way in which a workflow can.
var readingSteps = map[string]string{
	"train": `  split: {operator: split, retries: 0, with: {data: "${inputs.log}", label: click, categories: [user, item, 'each(history, ",")']}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: adagrad, learning_rate: 0.2}, epochs: 1, batch: 32, replicas: 1}}
`,
	"evaluate": `  evaluate: {operator: evaluate, retries: 0, with: {data: "${inputs.log}", model: notations@latest}}` + "\n",
	"predict":  `  predict: {operator: predict, retries: 0, with: {data: "${inputs.log}", model: notations@latest, columns: [click], to: scores.csv}}` + "\n",
}

func TestGeneratedLogsHaveOneMeaningInEveryInterface(t *testing.T) {
	t.Parallel()
	c, root := pooledCluster(t), t.TempDir()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	clicks := generateClicks[int64](seed)
	logs := inEveryFormat(t, clicks)
	saveFiles(t, root, logs)
	spec := func(steps ...string) string {
		path := filepath.Join(t.TempDir(), "workflow.yaml")
		header := "apiVersion: weir/v1\nkind: Workflow\nname: notations\ninputs: {log: {type: file}}\nsteps:\n"
		saveFiles(t, filepath.Dir(path), map[string]string{filepath.Base(path): header + strings.Join(steps, "")})
		return path
	}
	c.mustSucceed(t, spec(readingSteps["train"], `  export: {operator: export, with: {model: "${steps.train.model}", name: notations}}
  deploy: {operator: deploy, with: {model: "${steps.export.model}", below_baseline: true}}
`), "-p", "log="+filepath.Join(root, "typed.parquet"))
	defer c.outputOrFail(t, "deployment", "rm", "notations")

	var served struct {
		Results []struct{ Probabilities map[string]float32 }
	}
	body, _ := json.Marshal(clicks)
	if err := json.Unmarshal([]byte(c.outputOrFail(t, "api", "/endpoints/notations/predict", "--data", string(body))), &served); err != nil {
		t.Fatal(err)
	}
	var want, highest []float32
	for _, result := range served.Results {
		want = append(want, result.Probabilities["1"])
		highest = append(highest, max(result.Probabilities["0"], result.Probabilities["1"]))
	}
	results := make(map[string][]string)
	for name := range logs {
		path := filepath.Join(root, name)
		run := c.mustSucceed(t, spec(slices.Collect(maps.Values(readingSteps))...), "-p", "log="+path)
		result := fmt.Sprintf("%s %s %s", run.step(t, "split").Outputs["records"], run.step(t, "train").Outputs["digest"], run.step(t, "evaluate").Outputs["loss"])
		results[result] = append(results[result], name)
		if got := lastColumn(t, c.outputOrFail(t, "run", "fetch", run.ID, "predict.table", "-")); len(got) != len(clicks) || !slices.Equal(got, want) {
			t.Errorf("%s: the step predicts %.100s, and the endpoint %.100s", name, fmt.Sprint(got), fmt.Sprint(want))
		}
		var printed struct{ Probabilities []float32 } // of the predicted class
		err := json.Unmarshal([]byte(c.outputOrFail(t, "predict", "notations", "--file", path, "-o", "json")), &printed)
		if err != nil || !slices.Equal(printed.Probabilities, highest) {
			t.Errorf("%s: the CLI predicts %.100s (%v), and the endpoint %.100s", name, fmt.Sprint(printed), err, fmt.Sprint(highest))
		}
	}
	if len(results) != 1 {
		t.Errorf("the records, the digest or the loss depend on the notation: %v", results)
	}

	rounded := inEveryFormat(t, generateClicks[float64](seed))
	saveFiles(t, root, rounded)
	refuses := func(arguments ...string) {
		if r := c.weir(t, arguments...); r.code == 0 || !strings.Contains(r.stdout+r.stderr, "floats of this magnitude lose precision") {
			t.Errorf("weir %.200s: got %.500s, want a refusal of the rounded ids", fmt.Sprint(arguments), fmt.Sprint(r))
		}
	}
	for _, name := range []string{"pandas.csv", "typed.jsonl", "typed.parquet"} {
		for _, steps := range readingSteps {
			refuses("submit", spec(steps), "--watch", "-p", "log="+filepath.Join(root, name))
		}
		refuses("predict", "notations", "--file", filepath.Join(root, name))
	}
	record, _, _ := strings.Cut(rounded["typed.jsonl"], "\n")
	refuses("api", "/endpoints/notations/predict", "--data", record)
}

// lastColumn returns the last number of each record of a CSV file.
func lastColumn(t *testing.T, table string) (numbers []float32) {
	for _, line := range strings.Fields(table)[1:] {
		x, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ',')+1:], 32)
		if err != nil {
			t.Fatal(err)
		}
		numbers = append(numbers, float32(x))
	}
	return numbers
}
