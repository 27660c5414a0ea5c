package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// newScriptCluster is newPythonCluster, except that the command python3 is the interpreter too.
func newScriptCluster(t *testing.T, interpreter string) *cluster {
	t.Helper()
	c := newCluster(t, "WEIR_PYTHON="+interpreter, "PYTHONDONTWRITEBYTECODE=1", "PATH="+filepath.Dir(interpreter)+":"+os.Getenv("PATH"))
	c.environment = append(c.environment, "TMPDIR="+t.TempDir())
	return c
}

// mustExit runs a CLI command, and checks whether it succeeds and what it prints.
func (c *cluster) mustExit(t *testing.T, succeeds bool, command string, wanted ...string) {
	t.Helper()
	r := c.weir(t, strings.Fields(command)...)
	printed := strings.Join(strings.Fields(r.stdout+r.stderr), " ")
	isMissing := func(want string) bool { return !strings.Contains(printed, want) }
	if (r.code == 0) != succeeds || slices.ContainsFunc(wanted, isMissing) {
		t.Errorf("weir %s: want success %t and %q, got exit code %d\n%s%s", command, succeeds, wanted, r.code, r.stdout, r.stderr)
	}
}

func TestPythonScriptKeepsItsResults(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch", "safetensors")
	c, dir := newScriptCluster(t, interpreter), t.TempDir()

	// A bug follows the loop.
	c.mustExit(t, false, "submit testdata/results/script.yaml -p mistake=late --watch", "AssertionError")
	c.mustExit(t, true, "run fetch 1 fit.best "+dir+"/best.pt", "from the checkpoint of fit at step")
	c.mustExit(t, true, "run fetch 1 fit.out "+dir+"/out")
	c.mustExit(t, true, "run fetch 1 fit.checkpoint@10 "+dir+"/weights", "the weights of net lack 0.bias (frozen")
	c.mustExit(t, false, "run fetch 1 fit.checkpoint@11", "no checkpoint at step 11", "20, 10")
	c.runPython(t, interpreter, dir, absPath(t, "testdata/results/check_weights.py"), "weights/net.safetensors", "out/10.pt", "0.bias")

	// Only the model file shows that the run is not reproducible.
	c.mustExit(t, true, "run retry 1 -p mistake=random --watch", "fit starts over because of the change of environment")
	c.mustExit(t, false, "run reproduce 1", "DIFFERENT: noise", "fit.out/log.txt", "only listed", "1 result differs")

	// A retry fails.
	model := c.outputOrFail(t, "run", "fetch", "1", "fit.best", "-")
	c.mustExit(t, false, "run retry 1 -p mistake=early --watch", "which discards", "replaces fit.best and fit.out")
	c.mustExit(t, true, "run show 1", "from before the retry")
	for _, name := range []string{"fit.best", "model"} {
		c.mustExit(t, true, "run fetch 1 "+name+" "+dir+"/"+name, "from before the retry")
		if kept, err := os.ReadFile(dir + "/" + name); err != nil || !bytes.Equal(kept, []byte(model)) {
			t.Errorf("%s is not the earlier model: %v", name, err)
		}
	}
	const save = "import sys, weir; sys.stderr = sys.stdout; weir.run(1).save('fit.best', 'saved.pt')"
	if printed := c.runPython(t, interpreter, dir, "-c", save); !strings.Contains(printed, "from before the retry") {
		t.Errorf("Run.save has not warned: %q", printed)
	}
}

func TestPythonFetchedWeightsMatchEachFramework(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "torch", "transformers", "lightning")
	c := newScriptCluster(t, interpreter)
	for framework, options := range map[string]string{"ddp": " --set fit.processes=2", "fsdp": " --set fit.processes=2", "trainer": "", "lightning": ""} {
		t.Run(framework, func(t *testing.T) {
			dir := t.TempDir()
			c.mustExit(t, true, "submit testdata/results/frameworks.yaml --watch -p framework="+framework+options)
			c.mustExit(t, true, "run fetch last fit.checkpoint@10 "+dir+"/weights")
			c.mustExit(t, true, "run fetch last fit.files@10 "+dir+"/files")
			c.runPython(t, interpreter, dir, absPath(t, "testdata/results/check_weights.py"), "weights/model.safetensors", "files/10.pt")
			c.mustExit(t, true, "run reproduce", "fit.files")
		})
	}
}
