package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// repository is a working copy of testdata/repository, and a cluster whose Python has it as an editable install.
type repository struct {
	*cluster
	dir, python string
}

func newRepository(t *testing.T, interpreter string) repository {
	t.Helper()
	venv := t.TempDir()
	r := repository{dir: filepath.Join(t.TempDir(), "lab"), python: filepath.Join(venv, "bin", "python")}
	const printSite = "import site; print(site.getsitepackages()[0])"
	outputOfTool(t, interpreter, "-m", "venv", "--without-pip", venv)
	paths := outputOfTool(t, interpreter, "-c", printSite) + "\n" + r.dir + "/src\n"
	writeTestFile(t, outputOfTool(t, r.python, "-c", printSite)+"/lab.pth", paths)
	r.cluster = newPythonCluster(t, r.python)
	return r
}

func outputOfTool(t *testing.T, program string, arguments ...string) string {
	t.Helper()
	output, err := exec.CommandContext(t.Context(), program, arguments...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, arguments, err, output)
	}
	return strings.TrimSpace(string(output))
}

// checkOut restores the working copy.
func (r repository) checkOut(t *testing.T) {
	t.Helper()
	if err := errors.Join(os.RemoveAll(r.dir), os.CopyFS(r.dir, os.DirFS("testdata/repository")), os.Mkdir(r.dir+"/data", 0o755)); err != nil {
		t.Fatal(err)
	}
}

func (r repository) edit(t *testing.T) {
	t.Helper()
	writeTestFile(t, r.dir+"/src/lab/__init__.py", "FACTOR = 20\n")
}

func TestPythonRepository(t *testing.T) {
	t.Parallel()
	r := newRepository(t, python.With(t, "torch", "safetensors"))
	t.Run("one command submits it", r.testSubmit)
	t.Run("restarts run the upload", r.testRestarts)
	t.Run("code outside the upload is named", r.testOutsideCode)
	t.Run("a version holds its code or warns", r.testServing)
}

func (r repository) testSubmit(t *testing.T) {
	r.checkOut(t)
	writeTestFile(t, r.dir+"/.gitignore", "data/\n")
	writeTestFile(t, r.dir+"/data/train.csv", "x\n1\n2\n")
	for _, command := range []string{"init", "add .", "-c user.name=Ada -c user.email=ada@example.com -c commit.gpgsign=false commit -m first"} {
		outputOfTool(t, "git", append([]string{"-C", r.dir}, strings.Fields(command)...)...)
	}
	commit := outputOfTool(t, "git", "-C", r.dir, "rev-parse", "--short=12", "HEAD")
	submit := "submit -m lab.count --watch --code " + r.dir
	r.mustPrint(t, submit, "data was not uploaded, because Git ignores it")
	r.mustPrint(t, "run show", "commit    "+commit+"\n")

	r.edit(t)
	r.mustPrint(t, submit+" --data "+r.dir+"/data")
	r.mustPrint(t, "run compare 1 2", "src/lab/__init__.py", commit+" with uncommitted changes")
	result := filepath.Join(t.TempDir(), "result")
	r.outputOrFail(t, "run", "fetch", "last", "count.files", result)
	if count, err := os.ReadFile(result + "/count.txt"); string(count) != "60" {
		t.Errorf("got the count %q, %v", count, err)
	}
	if _, err := os.Lstat(result + "/data"); err == nil {
		t.Error("the output contains the data")
	}
}

func (r repository) testRestarts(t *testing.T) {
	r.checkOut(t)
	run := r.watchAudited(t, "submit "+r.dir+"/disturb.yaml -p repository="+r.dir)
	if log := r.outputOrFail(t, "run", "logs"); strings.Count(log, "factor 1") != 3 || len(run.Steps[0].Notes) > 0 {
		t.Errorf("want three starts with the uploaded code, got the warnings %q and the log\n%s", run.Steps[0].Notes, log)
	}
}

func (r repository) testOutsideCode(t *testing.T) {
	r.checkOut(t)
	pipe := filepath.Join(t.TempDir(), "edited")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	run := r.startRun(t, r.dir+"/scripts/resume.py", "--set", "resume.restarts=1", "--", pipe)
	r.awaitEvent(t, run.Number, "lab is imported from the working copy "+r.dir+"/src/lab", 1)
	r.edit(t)
	writeTestFile(t, pipe, "")
	r.mustPrint(t, "run watch", "lab has changed in the working copy")
}

func (r repository) testServing(t *testing.T) {
	r.checkOut(t)
	outputOfTool(t, r.python, r.dir+"/served/weights.py")
	r.mustPrint(t, "model push whole "+r.dir+"/served", "lab is stored with the model")
	writeTestFile(t, r.dir+"/src/lab/kernels.so", "")
	r.mustPrint(t, "model push native "+r.dir+"/served", "warning: lab is imported from the working copy")
	r.edit(t)
	r.mustPrint(t, "deploy native", "it has changed since the version was created")
	r.mustPrint(t, "deploy whole --name edited")
	if err := os.RemoveAll(r.dir); err != nil {
		t.Fatal(err)
	}
	r.mustPrint(t, "deploy whole --name deleted")
	for _, deployment := range []string{"edited", "deleted"} {
		r.mustPrint(t, "predict "+deployment+" 100,20,3", "123")
	}
}
