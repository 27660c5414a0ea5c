package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/test/cuda"
	"github.com/weir-ml/weir/test/internal/jobgen"
	"github.com/weir-ml/weir/test/python"
)

// These tests run on the stand-in of test/cuda. They are slow, because every process on a GPU imports PyTorch itself.

// newCUDACluster returns a cluster in which one node has GPUs.
func newCUDACluster(t *testing.T) *cluster {
	t.Helper()
	soak.Only(t)
	c := newCluster(t, append(cuda.Environment(t), "PYTHONDONTWRITEBYTECODE=1")...)
	c.startAgent(t, "stand-in", "--gpus", "8", "--cpus", "8", "--memory", "16GiB")
	awaitSuccess(t, func() error {
		if nodes := c.weir(t, "node", "ls").stdout; !strings.Contains(nodes, "stand-in") {
			return fmt.Errorf("the node with GPUs has not joined:\n%s", nodes)
		}
		return nil
	})
	return c
}

// writeCUDASpec writes a workflow next to the code of testdata/cuda. Its input is the table of digits.
func writeCUDASpec(t *testing.T, steps string) string {
	t.Helper()
	spec := writeSpec(t, "cuda", steps, absPath(t, "..", "..", "examples", "digits", "digits.csv.gz"))
	if err := os.CopyFS(filepath.Dir(spec), os.DirFS("testdata/cuda")); err != nil {
		t.Fatal(err)
	}
	return spec
}

// cudaModuleSteps trains a class on a number of GPUs.
const cudaModuleSteps = `split: {operator: split, with: {data: "${inputs.data}", label: label}},
  train: {operator: train, resources: {gpus: %d, memory: 2GiB},
    with: {data: "${steps.split.train}", model: {class: "nets:%s"}, optimizer: {name: sgd, rate: 0.1},
      replicas: 1, workers: 1, servers: 1, batch: 128, epochs: 1}}`

func wantSameOutput(t *testing.T, name string, got, want stepRecord) {
	t.Helper()
	if len(want.Outputs[name]) == 0 || string(got.Outputs[name]) != string(want.Outputs[name]) {
		t.Errorf("%s.%s: got %s, want %s", got.Name, name, got.Outputs[name], want.Outputs[name])
	}
}

func (c *cluster) trainingFootprint(t *testing.T, record *runRecord) *weirv1.Footprint {
	t.Helper()
	response, err := c.connect(t).Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: record.ID})
	if err != nil {
		t.Fatal(err)
	}
	return runview.Step(response.GetRun(), "train").GetFootprint()
}

// The script fails if it shares its GPU, if that GPU is not configured, or if a kept tensor returns on the CPU.
func TestPythonCUDALoop(t *testing.T) {
	c := newCUDACluster(t)
	const steps = `train: {operator: replicate, resources: {gpus: %d, memory: 4GiB},
    with: {command: [python3, loop.py, %q], replicas: 2, workers: %d, servers: 1}}`
	together := c.mustSucceed(t, writeCUDASpec(t, fmt.Sprintf(steps, 2, t.TempDir(), 1)))
	apart := c.mustSucceed(t, writeCUDASpec(t, fmt.Sprintf(steps, 1, t.TempDir(), 2)), "--fault", "train/worker/1@4")
	wantSameOutput(t, "digest", apart.step(t, "train"), together.step(t, "train"))
	byRank := c.mustSucceed(t, writeCUDASpec(t, fmt.Sprintf(steps, 2, t.TempDir(), 1)), "--set", "train.environment={BY_RANK: set}")
	wantSameOutput(t, "digest", byRank.step(t, "train"), together.step(t, "train"))
	if f := c.trainingFootprint(t, apart); !f.GetOccupiesGpu() || f.GetGpuPercent() <= 50 {
		t.Errorf("got the footprint %v, want more than half of a GPU", f)
	}
}

func TestPythonCUDAPipeline(t *testing.T) {
	c := newCUDACluster(t)
	spec := writeCUDASpec(t, fmt.Sprintf(cudaModuleSteps, 1, "Prepared"))
	faulty := c.mustSucceed(t, spec, "--set", "train.model_parallel={split: pipeline, shards: 2, micro_batches: 4}",
		"--set", "train.workers=2", "--fault", "train/worker/1@4")
	if f := c.trainingFootprint(t, faulty); !f.GetOccupiesGpu() {
		t.Errorf("got the footprint %v, want one that keeps shards off each other's GPUs", f)
	}

	if r := c.weir(t, "run", "fork", faulty.ID, "--at", "2", "--set", "train.workers=1"); r.code != 0 {
		t.Fatal(r.stderr)
	}
	fork := c.awaitSuccess(t, faulty.Number+1)
	wantSameOutput(t, "digest", fork.step(t, "train"), faulty.step(t, "train"))
}

func TestPythonCUDAPredictions(t *testing.T) {
	c := newCUDACluster(t)
	step := func(name, operator, resources string) string {
		const format = `, %s: {operator: %s, resources: {%s, memory: 4GiB}, with: {data: "${steps.split.train}", model: "${steps.train.model}"}}`
		return fmt.Sprintf(format, name, operator, resources)
	}
	run := c.mustSucceed(t, writeCUDASpec(t, fmt.Sprintf(cudaModuleSteps, 0, "Prepared")+
		step("core", "evaluate", "cpu: 1")+step("cores", "evaluate", "cpu: 2")+step("gpu", "evaluate", "gpus: 1")+
		step("table", "predict", "cpu: 1")+step("gpus", "predict", "gpus: 2")))
	// The stand-in has the kernels of the CPU.
	wantSameOutput(t, "log_loss", run.step(t, "cores"), run.step(t, "core"))
	wantSameOutput(t, "log_loss", run.step(t, "gpu"), run.step(t, "core"))
	wantSameOutput(t, "table", run.step(t, "gpus"), run.step(t, "table"))
	logs := c.weir(t, "run", "logs", run.ID, "--follow").stdout
	for device, want := range map[string]int{"cpu": 5, "cuda:0": 2, "cuda:1": 1} {
		if got := strings.Count(logs, "computes on "+device); got != want {
			t.Errorf("%d processes used %s, want %d\n%s", got, device, want, logs)
		}
	}

	run = c.mustSucceed(t, writeCUDASpec(t, fmt.Sprintf(cudaModuleSteps, 0, "OnlyCPU")+step("gpu", "evaluate", "gpus: 1")))
	if notes := string(run.step(t, "gpu").Outputs["notes"]); !strings.Contains(notes, "the module failed on a GPU") {
		t.Errorf("a module that needs the CPU has the notes %s", notes)
	}
}

func TestPythonCUDAScriptsResume(t *testing.T) {
	soak.Only(t)
	source := absPath(t, "..", "..", "python")
	environment := append(os.Environ(), "CUDA_VISIBLE_DEVICES=0", "OMP_NUM_THREADS=1", "HF_HUB_OFFLINE=1")
	for _, variable := range cuda.Environment(t) {
		if strings.HasPrefix(variable, "PYTHONPATH=") {
			variable += ":" + source
		}
		environment = append(environment, variable)
	}
	interpreter := python.With(t, "accelerate", "lightning", "transformers")
	callback := func(framework string) []string {
		return []string{filepath.Join(source, "tests", "integrations", "resume_"+framework+".py")}
	}
	for name, arguments := range map[string][]string{
		"accelerate": callback("accelerate"), "lightning": callback("lightning"), "trainer": callback("trainer"),
		"reproducible": {filepath.Join(source, "testdata", "restarts.py"), filepath.Join(source, "tests", "extras", "habits.py")},
	} {
		t.Run(name, func(t *testing.T) {
			script := exec.CommandContext(t.Context(), interpreter, append([]string{"-W", "ignore"}, arguments...)...)
			script.Dir, script.Env = t.TempDir(), environment
			if output, err := script.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, output)
			}
		})
	}
}

func TestPythonCUDAGeneratedModules(t *testing.T) { checkGeneratedOnGPUs(t, jobgen.Module) }

func TestPythonCUDAGeneratedLoops(t *testing.T) { checkGeneratedOnGPUs(t, jobgen.Loop) }

func checkGeneratedOnGPUs(t *testing.T, kind jobgen.Kind) {
	c := newCUDACluster(t)
	jobs := jobgen.Sample(t, 6, kind)
	for _, job := range jobs {
		job.GPUs = 1 + job.Random("gpus").IntN(2)
	}
	c.checkGenerated(t, "", jobs)
}
