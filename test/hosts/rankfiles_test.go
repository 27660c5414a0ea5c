//go:build linux

package hosts

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
)

// runOnTwoHosts runs a script with one rank on each host.
func (c *scriptCluster) runOnTwoHosts(script string, kills []string, arguments ...string) scriptResult {
	c.t.Helper()
	flags := []string{"--processes", "2", "--set", script + ".resources.memory=5GiB", "--"}
	r := c.run(script, kills, append(flags, arguments...)...)
	if tasks := r.step.Tasks; tasks[0].Node == tasks[1].Node {
		c.t.Fatalf("both ranks ran on %s", tasks[0].Node)
	}
	return r
}

func TestPythonLoadsAShardedSaveOfTwoHosts(t *testing.T) {
	t.Parallel()
	c := newScriptCluster(t)
	r := c.runOnTwoHosts("shards", nil)
	load := c.laptop.command(t.Context(), c.interpreter, "shards.py", "load")
	load.Dir = filepath.Join(c.laptop.home, "run"+r.number)
	if output, err := load.CombinedOutput(); err != nil {
		t.Errorf("load the fetched output: %v\n%s", err, output)
	}
	if _, err := os.Stat(filepath.Join(load.Dir, "log-1.txt")); err != nil || len(r.step.Notes) > 0 {
		t.Errorf("the log of rank 1: %v; the notes are %q", err, r.step.Notes)
	}
}

// checkBest checks that each rank of a script has the results of torchrun, also after a kill.
func (c *scriptCluster) checkBest(script string, kills []string, arguments ...string) {
	c.t.Helper()
	r := c.runOnTwoHosts(script, kills, arguments...)
	_, dir := c.torchrun(2, script, arguments...)
	if want := contentOf(dir, "result.txt"); want == "" || r.result != want || len(r.step.Notes) > 0 {
		c.t.Errorf("the result is %q with the notes %q, want %q", r.result, r.step.Notes, want)
	}
}

func TestPythonTrainerRanksLoadTheBestCheckpoint(t *testing.T) {
	soak.Only(t)
	c := newScriptCluster(t, "transformers")
	c.checkBest("besttrainer", []string{"1@7"}, "first")
	c.checkBest("besttrainer", nil, "last")
}

func TestPythonLightningRanksLoadTheBestCheckpoint(t *testing.T) {
	soak.Only(t)
	newScriptCluster(t, "lightning").checkBest("bestlightning", []string{"1@7"})
}
