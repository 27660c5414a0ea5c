package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// stagedJob is testdata/pipeline on a cluster.
type stagedJob struct {
	*cluster
	python, spec, data, test string
}

// newStagedJob writes strings of 65 characters, or of unequal lengths.
func newStagedJob(t *testing.T, records int, isRagged bool) *stagedJob {
	t.Helper()
	j := &stagedJob{python: python.With(t, "torch"), spec: absPath(t, "testdata", "pipeline", "pipeline.yaml")}
	draw := rand.New(rand.NewPCG(1, 2))
	write := func(records int) string {
		table := []byte("text\n")
		for range records {
			length := 65
			if isRagged {
				length = 2 + draw.IntN(40)
			}
			for range length {
				table = append(table, "aaabbcde"[draw.IntN(8)])
			}
			table = append(table, '\n')
		}
		path := filepath.Join(t.TempDir(), "texts.csv")
		if err := os.WriteFile(path, table, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	heldOut := 3
	if isRagged {
		heldOut = 37 // An evaluation takes 32 records at a time.
	}
	j.cluster, j.data, j.test = newPythonCluster(t, j.python), write(records), write(heldOut)
	return j
}

// arguments returns the flags of a submission with settings of the step train.
func (j *stagedJob) arguments(settings ...string) []string {
	arguments := []string{"-p", "data=" + j.data, "-p", "test=" + j.test}
	for _, setting := range settings {
		arguments = append(arguments, "--set", "train."+setting)
	}
	return arguments
}

// train returns the run and its digest.
func (j *stagedJob) train(t *testing.T, settings ...string) (r *runRecord, digest string) {
	t.Helper()
	r = j.mustSucceed(t, j.spec, j.arguments(settings...)...)
	r.step(t, "train").output(t, "digest", &digest)
	return r, digest
}

// drill kills a worker of a middle shard, and later a server that relays activations. It returns the digest.
func (j *stagedJob) drill(t *testing.T, settings string) string {
	t.Helper()
	plan := filepath.Join(t.TempDir(), "plan.yaml")
	content := fmt.Sprintf(`{apiVersion: weir/v1, kind: Drill, workflow: %q, with: {data: %q, test: %q}, set: {%s}, expect: {next_step: 3m},
		faults: [{at: "worker/1@computed:2"}, {at: "ps/0@activation-taken:5"}]}`, j.spec, j.data, j.test, settings)
	if err := os.WriteFile(plan, []byte(strings.ReplaceAll(content, "\t", " ")), 0o600); err != nil {
		t.Fatal(err)
	}
	var report drillReport
	r := runWithin(t, largeJobTimeout, j.binary, j.environment, "drill", "run", plan, "--shrink", "0", "-o", "json")
	if err := json.Unmarshal([]byte(r.stdout), &report); err != nil || r.code != 0 {
		t.Fatalf("the drill exited with code %d: %v\n%s%s", r.code, err, r.stdout, r.stderr)
	}
	t.Logf("%+v", report)
	checkDrill(t, report, 2)
	return report.Digest
}

// TestPythonStagedModuleMatchesPyTorch covers a frozen parameter, unequal token counts, and a worker with several shards.
func TestPythonStagedModuleMatchesPyTorch(t *testing.T) {
	t.Parallel()
	j := newStagedJob(t, 50, true)
	j.runPython(t, j.python, t.TempDir(), absPath(t, "testdata", "pipeline", "check.py"), j.data, j.test)
}

func TestPythonStagedModuleHasOneDigest(t *testing.T) {
	j := newStagedJob(t, 64, true)  // The test is not parallel, for the reason in TestDrill.
	const arguments = "{width: 20}" // Its tensors are not aligned in the flat vector.
	_, want := j.train(t, "model.arguments="+arguments, "model_parallel={split: pipeline, shards: 1}", "workers=1")
	if got := j.drill(t, "train.model.arguments: "+arguments); got != want {
		t.Errorf("digest of four shards = %s, want %s as with one", got, want)
	}
}

func TestPythonStagedExampleEndsInAHuggingFaceDirectory(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "torch", "transformers", "pandas")
	spec := withNodePackages(t, absPath(t, "..", "..", "examples", "pipeline-lm"))
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "huggingface.py"), spec, "sharded-orders",
		`{"train.optimizer.learning_rate": 0.02, "train.workers": 1, "train.servers": 1}`)
}

func TestPythonStagedModuleValidatesForksAndNamesRecords(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "torch")
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "pipeline", "check_sharded.py"))
}

// checkCausal compares a small tied Llama with plain Transformers, in each of the given numbers of shards.
func checkCausal(t *testing.T, loraRank string, shards ...string) {
	python.With(t, "transformers", "peft")
	j := newStagedJob(t, 40, true)
	arguments := []string{absPath(t, "testdata", "pipeline", "check_causal.py"), j.data, j.test, loraRank}
	t.Log(j.runPython(t, j.python, t.TempDir(), append(arguments, shards...)...))
}

func TestPythonTiedLanguageModelHasOneDigest(t *testing.T) {
	soak.Only(t)
	checkCausal(t, "0", "1", "2", "4")
}

// With four shards, the first and the last have only frozen weights.
func TestPythonStagedLoRAStoresOnlyAdapters(t *testing.T) {
	soak.Only(t)
	checkCausal(t, "2", "1", "4")
}

// largeArguments give the staged module 101 million parameters.
const largeArguments = "{width: 1024, blocks: 8}"

// TestPythonStagedModuleSpeed logs the time of a step in two shards beside torch.distributed.pipelining with a fused
// optimizer. Weir has its defaults, which on one node keep one copy of the state.
func TestPythonStagedModuleSpeed(t *testing.T) {
	soak.Only(t)
	j := newStagedJob(t, 48, false)
	r, _ := j.train(t, "model.arguments="+largeArguments, "model_parallel.shards=2", "workers=2", "copies=1")
	own := j.stepSeconds(t, r)
	printed := j.runPython(t, j.python, t.TempDir(), absPath(t, "testdata", "pipeline", "peer.py"), j.data)
	peer, err := strconv.ParseFloat(strings.TrimSpace(printed), 64)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("a step takes %.2f s, and %.2f s in torch.distributed.pipelining: %.2f times as long", own, peer, own/peer)
}

// TestPythonLargeStagedModule kills processes of a job whose workers cannot hold its module.
func TestPythonLargeStagedModule(t *testing.T) {
	soak.Only(t)
	j := newStagedJob(t, 56, false)
	const large = "model.arguments=" + largeArguments
	_, want := j.train(t, large, "model_parallel.shards=2", "workers=2", "copies=1", "checkpoint_interval=1h")

	content, err := os.ReadFile(j.spec)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	limited := edit.All(string(content), "    with:", "    resources: {memory: 750MiB}\n    with:")
	limited = edit.First(limited, "train\n    resources: {", "train\n    resources: {servers: {memory: 4GiB}, ")
	j.spec = filepath.Join(dir, "limited.yaml")
	if err := errors.Join(os.CopyFS(dir, os.DirFS(absPath(t, "testdata", "pipeline"))), os.WriteFile(j.spec, []byte(limited), 0o600)); err != nil {
		t.Fatal(err)
	}
	unsharded := j.weir(t, append([]string{"submit", j.spec, "--watch"}, j.arguments(large, "model_parallel={}", "workers=1")...)...)
	if !strings.Contains(unsharded.stdout+unsharded.stderr, "resources.memory is 750 MiB") {
		t.Errorf("the unsharded module was not refused: %+v", unsharded)
	}
	if got := j.drill(t, "train.model.arguments: "+largeArguments); got != want {
		t.Errorf("digest of four shards = %s, want %s as with two", got, want)
	}
}

const largeJobTimeout = 8 * time.Minute

// stepSeconds returns the mean time of a run's training steps, without the first.
func (j *stagedJob) stepSeconds(t *testing.T, r *runRecord) float64 {
	t.Helper()
	var profile struct {
		Verdict struct {
			StepSeconds float64 `json:"step_seconds"`
		}
	}
	shown := j.weir(t, "run", "profile", fmt.Sprint(r.Number), "-o", "json")
	if err := json.Unmarshal([]byte(shown.stdout), &profile); err != nil {
		t.Fatalf("%v: %+v", err, shown)
	}
	t.Log(j.weir(t, "run", "profile", fmt.Sprint(r.Number)).stdout)
	return profile.Verdict.StepSeconds
}
