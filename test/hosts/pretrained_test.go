//go:build linux

package hosts

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// TestPythonPretrainedPipelineSurvivesKills fine-tunes 135 million parameters with tied embeddings on two hosts. It kills
// the worker that borrows the embeddings, and the server that relays them.
func TestPythonPretrainedPipelineSurvivesKills(t *testing.T) {
	soak.Only(t)
	const pretrained = "HuggingFaceTB/SmolLM2-135M-Instruct"
	c := &scriptCluster{interpreter: python.With(t, "torch", "transformers"), cluster: setUpCluster(t, 1, 0)}
	download := exec.CommandContext(t.Context(), c.interpreter, "testdata/pretrained/download.py", pretrained) // The hosts cannot reach the Hub.
	download.Stderr = t.Output()
	cache, err := download.Output()
	c.must(err)
	environment := []string{"WEIR_PYTHON=" + c.interpreter, "HF_HUB_OFFLINE=1", "HF_HOME=" + strings.TrimSpace(string(cache))}
	for i := range 2 { // Neither has the CPUs for the whole job. Per-run users could not read the cache.
		m := c.addMachine(fmt.Sprint("host", i+1), 11+i)
		m.environment = environment
		arguments := append(weirArgs(t, c.nodeLine), "--cpus", "2", "--memory", "8GiB", "--start-gateway=false", "--user-ids", "none")
		c.nodes = append(c.nodes, m)
		c.daemons = append(c.daemons, m.startDaemon(arguments...))
	}
	c.awaitReady()

	job := filepath.Join(c.laptop.home, "job")
	c.must(os.CopyFS(job, os.DirFS("../../examples/pipeline-lm")))
	c.must(os.CopyFS(job, os.DirFS("testdata/pretrained")))
	orders := strings.SplitAfter(contentOf("../../examples/finetune-lm", "orders.csv"), "\n")
	c.laptop.write("job/orders.csv", strings.Join(orders[:11], ""))
	c.laptop.mustRun("submit", "job/pretrained.yaml", "-p", "pretrained="+pretrained,
		"--fault", "train/worker/3@computed:1", "--fault", "train/ps/0@activation-taken:2")
	_ = c.laptop.command(t.Context(), c.binary, "run", "watch").Run() // The state below shows a failure.
	run := c.awaitRun(func(*weirv1.Run) bool { return false })
	shown := c.laptop.mustRun("run", "show")
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		c.laptop.mustRun("run", "logs", "--tail", "60")
		t.Fatal("the run has not succeeded")
	}
	if !strings.Contains(shown, "2 processes replaced") {
		t.Error("want a replacement for the killed worker and server, and for no other process")
	}
	if !strings.Contains(c.laptop.mustRun("run", "metrics"), "validation_loss") {
		t.Error("the run has no validation score")
	}

	c.laptop.mustRun("model", "pull", "orders", "pulled")
	library, err := filepath.Abs("../../python")
	c.must(err)
	c.laptop.environment = append(environment, "PYTHONPATH="+library)
	output, err := c.laptop.command(t.Context(), c.interpreter, "job/check.py", "pulled", pretrained).CombinedOutput()
	t.Logf("%s", output)
	c.must(err)
}
