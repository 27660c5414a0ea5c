package e2e

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/jobgen"
	"github.com/weir-ml/weir/test/python"
)

// These kinds of model start programs, so they cannot run in virtual time like the jobs of test/cluster.

func TestPythonGeneratedModules(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "torch"))
	c.checkGenerated(t, "", jobgen.Sample(t, 12, jobgen.Module))
}

func TestPythonGeneratedLoops(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "torch"))
	c.checkGenerated(t, "", jobgen.Sample(t, 8, jobgen.Loop))
}

func TestGeneratedPlugins(t *testing.T) {
	soak.Only(t)
	program := filepath.Join(t.TempDir(), "experts")
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags", "-s -w", "-o", program, "../../examples/experts")
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	newCluster(t).checkGenerated(t, program, jobgen.Sample(t, 12, jobgen.Plugin))
}

func (c *cluster) checkGenerated(t *testing.T, pluginPath string, jobs []*jobgen.Job) {
	runner := jobgen.Cluster{Control: c.connect(t).Control(), Timeout: hang.Timeout, OneReplay: true, PluginPath: pluginPath}
	for _, job := range jobs {
		t.Run(job.Name, func(t *testing.T) {
			t.Parallel()
			runner.Check(t, job)
		})
	}
}
