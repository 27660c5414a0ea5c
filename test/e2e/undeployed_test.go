package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

var reviews = []string{"the parcel arrived late", "good value"}

// bertOutputs is what Transformers computes for the reviews.
type bertOutputs struct{ Embeddings, Scores [][]float64 }

// saveTinyBERTs saves the models "encoder" and "topics" in a new directory.
func saveTinyBERTs(t *testing.T, interpreter string) (dir string, want bertOutputs) {
	t.Helper()
	dir = t.TempDir()
	script := exec.CommandContext(t.Context(), interpreter, append([]string{absPath(t, "testdata", "tinybert.py"), dir}, reviews...)...)
	script.Stderr = t.Output()
	content, err := script.Output()
	if err == nil {
		err = json.Unmarshal(content, &want)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir, want
}

// isClose allows for the rounding of float32 with another padding.
func isClose(a, b []float64) bool {
	return slices.EqualFunc(a, b, func(x, y float64) bool { return math.Abs(x-y) < 1e-5 })
}

// inferenceCount returns the number of records that the processes of a deployment have counted since they loaded it.
func inferenceCount(t *testing.T, gateway, deployment string) int {
	t.Helper()
	response, err := http.Get("http://" + gateway + "/v2/models/" + deployment + "/stats")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var stats struct {
		Models []struct {
			Count int `json:"inference_count"`
		} `json:"model_stats"`
	}
	if err := json.NewDecoder(response.Body).Decode(&stats); err != nil || len(stats.Models) == 0 {
		t.Fatalf("statistics of %s: %+v, %v", deployment, stats, err)
	}
	return stats.Models[0].Count
}

func TestPythonUndeployedVersionLeavesABusyDeploymentAlone(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch", "transformers")
	dir, want := saveTinyBERTs(t, interpreter)
	c := newPythonCluster(t, interpreter)
	c.outputOrFail(t, "model", "push", "encoder", filepath.Join(dir, "encoder"))
	c.deploy(t, 1)
	gateway := c.gateway(t).Address
	l := startLoad(t, gateway, 2)
	l.awaitResponses(t, 100)

	got := c.outputOrFail(t, "predict", "encoder@1", reviews[0], "-o", "json")
	if first := fmt.Sprintf("%.6f", want.Embeddings[0][0]); !strings.Contains(got, first[:len(first)-3]) {
		t.Errorf("the embedding does not start with %s:\n%s", first, got)
	}
	for name, content := range map[string]string{"other.csv": "id,review\n1,late\n", "other.jsonl": `{"review": "late"}`} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if r := c.weir(t, "predict", "encoder@1", "--file", path); r.code == 0 || r.stdout != "" || !strings.Contains(r.stderr, `column "text"`) {
			t.Errorf("%s: want only an error that names the column, got %+v", name, r)
		}
	}
	l.awaitResponses(t, 100)
	l.stop()
	l.report(t, 0)
	if counted := inferenceCount(t, gateway, "served"); counted < len(l.times) {
		t.Errorf("the statistics have %d of the deployment's %d requests", counted, len(l.times))
	}
	if shown := c.outputOrFail(t, "deployment", "show", "served"); strings.Contains(shown, "process lost") {
		t.Errorf("the deployment has lost a process:\n%s", shown)
	}
	if numProcesses := strings.Count(fmt.Sprint(c.processes()), c.binary+" serve "); numProcesses != 2 {
		t.Errorf("%d serving processes, want one for the deployment and one for the undeployed version", numProcesses)
	}
}

func TestKilledServingProcessAppearsInHistoryAndDoctor(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.deploy(t, 1)
	if report := c.weir(t, "doctor").stdout; strings.Contains(report, "lost") {
		t.Errorf("a healthy cluster:\n%s", report)
	}
	c.kill(t, "serve")
	for _, command := range [][]string{{"deployment", "show", "served"}, {"doctor"}, {"doctor", "--cluster"}} {
		awaitSuccess(t, func() error {
			if shown := c.weir(t, command...).stdout; !strings.Contains(shown, " lost") || !strings.Contains(shown, "SIGKILL") {
				return fmt.Errorf("%v does not show the killed process:\n%s", command, shown)
			}
			return nil
		})
	}
}

func TestPythonPredictStepWritesEmbeddingsAndLabels(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch", "transformers")
	dir, want := saveTinyBERTs(t, interpreter)
	c := newPythonCluster(t, interpreter)
	for name, content := range map[string]string{
		"reviews.csv": "label,text\na," + reviews[0] + "\nb," + reviews[1] + "\n",
		"score.yaml": `apiVersion: weir/v1
kind: Workflow
name: score
inputs:
  data: {type: file, default: reviews.csv}
steps:
  encoder: {operator: predict, with: {model: encoder@1, data: "${inputs.data}", to: out.jsonl}}
  topics: {operator: predict, with: {model: topics@1, data: "${inputs.data}", to: out.jsonl}}
`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.outputOrFail(t, "model", "push", "encoder", filepath.Join(dir, "encoder"))
	c.outputOrFail(t, "model", "push", "topics", filepath.Join(dir, "topics"))
	c.mustSucceed(t, filepath.Join(dir, "score.yaml"))

	var record struct {
		Prediction string
		Embedding  []float64
		Delivery   float64 `json:"score_delivery"`
		Price      float64 `json:"score_price"`
		Quality    float64 `json:"score_quality"`
	}
	var tables []*json.Decoder
	for _, step := range []string{"encoder", "topics"} {
		path := filepath.Join(dir, step+".jsonl")
		c.outputOrFail(t, "run", "fetch", "last", step+".table", path)
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		tables = append(tables, json.NewDecoder(strings.NewReader(string(content))))
	}
	for i, scores := range want.Scores {
		for _, table := range tables {
			if err := table.Decode(&record); err != nil {
				t.Fatal(err)
			}
		}
		best := []string{"delivery", "price", "quality"}[slices.Index(scores, slices.Max(scores))]
		hasScores := isClose([]float64{record.Delivery, record.Price, record.Quality}, scores)
		if !isClose(record.Embedding, want.Embeddings[i]) || !hasScores || record.Prediction != best {
			t.Errorf("record %d is %+v, want the embedding %v and the scores %v", i, record, want.Embeddings[i], scores)
		}
	}
}
