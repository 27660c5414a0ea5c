package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/cuda"
)

// newDefectiveCluster starts a cluster whose node "gpu" has the given number of stand-in GPUs. plant selects one of the defects
// of testdata/gpudefects for the processes that start afterwards.
func newDefectiveCluster(t *testing.T, gpus string) (c *cluster, plant func(defect string)) {
	t.Helper()
	standIn := cuda.Environment(t)
	c = newCluster(t)
	c.stopPauses()
	for _, variable := range standIn {
		if dir, ok := strings.CutPrefix(variable, "PYTHONPATH="); ok {
			variable = "GPU_STAND_IN=" + dir
		}
		c.environment = append(c.environment, variable)
	}
	file := filepath.Join(t.TempDir(), "defect")
	c.environment = append(c.environment,
		"GPU_DEFECT="+file, "PYTHONPATH="+absPath(t, "testdata", "gpudefects"), "PYTHONDONTWRITEBYTECODE=1", "TMPDIR="+t.TempDir())
	c.startAgent(t, "gpu", "--gpus", gpus, "--cpus", "8", "--memory", "20GiB", "--pass-env", "PYTHON*,GPU_*")
	c.awaitNodeList(t, "of "+gpus+" GPU")
	return c, func(defect string) { writeTestFile(t, file, defect) }
}

// awaitNodeList waits until the output of 'weir node ls' contains a text.
func (c *cluster) awaitNodeList(t *testing.T, text string) {
	t.Helper()
	awaitSuccess(t, func() error {
		if list := c.weir(t, "node", "ls").stdout; !strings.Contains(list, text) {
			return fmt.Errorf("want %q in\n%s", text, list)
		}
		return nil
	})
}

// writeGPUJob writes a workflow whose step "job" runs the code of 'weir drill gpus'.
func writeGPUJob(t *testing.T, kind string) string {
	t.Helper()
	code := absPath(t, "..", "..", "cmd", "weir", "internal", "drill", "runner", "gpujobs")
	job := "job: {retries: 1, restarts: 0, resources: {gpus: 1, memory: 4GiB}, " + map[string]string{
		"module": `operator: train, with: {data: "${steps.split.train}", model: {class: "network:Network", code: code},
    optimizer: {name: adam, learning_rate: 0.001}, replicas: 1, batch: 8, epochs: 1}}`,
		"loop": `operator: replicate, with: {command: [python3, loop.py], code: code, replicas: 1}}`,
		"gang": `operator: command, with: {command: [python3, -m, weir, gang.py], code: code, processes: 2, checkpoints: shared}}`,
	}[kind]
	data := []byte("x,y\n")
	for i := range 300 {
		data = fmt.Appendf(data, "%d,%d\n", i, i/150)
	}
	file := writeTestFile(t, filepath.Join(t.TempDir(), "data.csv"), string(data))
	spec := writeSpec(t, kind, `split: {operator: split, with: {data: "${inputs.data}", label: y}}, `+job, file)
	if err := os.CopyFS(filepath.Join(filepath.Dir(spec), "code"), os.DirFS(code)); err != nil {
		t.Fatal(err)
	}
	return spec
}

func TestPythonJobsSurviveFailedGPUs(t *testing.T) {
	soak.Only(t)
	for kind, output := range map[string]string{"module": "digest", "loop": "digest", "gang": "weights"} {
		t.Run(kind, func(t *testing.T) {
			c, plant := newDefectiveCluster(t, "3")
			spec := writeGPUJob(t, kind)
			var want string
			c.mustSucceed(t, spec).step(t, "job").output(t, output, &want)
			survive := func(defect string) {
				plant(defect)
				var got string
				step := c.mustSucceed(t, spec).step(t, "job")
				step.output(t, output, &got)
				if got != want || step.Attempt != 2 {
					t.Errorf("defect %q: attempt %d ended with %s, want attempt 2 and %s", defect, step.Attempt, got, want)
				}
			}

			survive("gpu 0")
			c.awaitNodeList(t, "GPU 0 is withheld (uncorrectable ECC error encountered)")
			c.mustPrint(t, "node undrain gpu --gpu 0", "in service")
			survive("once")

			plant("tanh")
			c.mustPrint(t, "submit --fresh --watch "+spec, "GPU failure: uncorrectable ECC", "weir drill gpus gpu")
			// This run gets its GPUs only when each has passed its probe.
			c.mustSucceed(t, writeSpec(t, "all", `all: {operator: command, resources: {gpus: 3}, with: {command: ["true"]}}`))

			if kind == "module" {
				plant("assertion")
				c.mustPrint(t, "submit --fresh --watch "+spec, "device-side assert", "Fix ")
			}
		})
	}
}

func TestPythonGPUCheckFindsANondeterministicKernel(t *testing.T) {
	soak.Only(t)
	for _, test := range []struct {
		name, defect, verdict string
		code                  int
	}{
		{name: "healthy", verdict: "passed"},
		{name: "defective", defect: "nondeterministic", verdict: "a kernel is nondeterministic", code: 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c, plant := newDefectiveCluster(t, "2")
			plant(test.defect)
			r := runWithin(t, 3*hang.Timeout, c.binary, c.environment, "drill", "gpus")
			t.Log(r.stdout, r.stderr)
			if r.code != test.code || strings.Count(r.stdout, test.verdict) != 5 || !strings.Contains(r.stdout, "Fake A100") {
				t.Fatalf("exit code %d; want %d, the GPU's model, and %q for each job", r.code, test.code, test.verdict)
			}
			if !strings.Contains(r.stdout, "paged optimizer: it needs bitsandbytes") || strings.Contains(r.stdout, "several GPUs") {
				t.Error("the report must list exactly the cases that have not run")
			}
		})
	}
}
