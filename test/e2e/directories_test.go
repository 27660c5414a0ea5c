package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

const readDirectorySpec = `apiVersion: weir/v1
kind: Workflow
name: read
inputs: {data: {type: file, default: data}}
steps:
  read: {operator: command, cache: true, with: {code: none, command: [cat, "${inputs.data}/labels.json"]}}
  table: {operator: check, with: {data: "${inputs.data}", expect: ["count() == 1"]}}
`

func TestPythonAndCLIGiveCommandsWholeDirectories(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "json")
	l := lateData{newPythonCluster(t, interpreter), t, t.TempDir()}
	spec := l.file("read.yaml", readDirectorySpec)
	data := filepath.Dir(l.file("data/train.csv", "x\n1\n"))
	wantReuse := func(want bool, change, arguments string) {
		t.Helper()
		for _, step := range l.watchAudited(t, "submit "+arguments).Steps {
			if step.Name == "read" && (step.ReusedFrom != "") != want {
				t.Errorf("%s: reused from %q, want reuse: %t", change, step.ReusedFrom, want)
			}
		}
	}
	l.file("data/labels.json", `["cat"]`)
	notes := l.file("data/notes.md", "old")
	wantReuse(false, "the first run", spec)
	wantReuse(true, "no change", spec+" --from-run last")
	l.file("data/labels.json", `["dog"]`)
	wantReuse(false, "an edit", spec+" --from-run last")
	renamed := filepath.Join(data, "other.md")
	if err := os.Rename(notes, renamed); err != nil {
		t.Fatal(err)
	}
	wantReuse(false, "a rename", spec+" --from-run last")
	if err := os.Remove(renamed); err != nil {
		t.Fatal(err)
	}
	wantReuse(false, "a deletion", "--from-run last -p data="+data)

	l.file("data/test/part.csv", "y\n2\n")
	l.runPython(t, interpreter, l.dir, "-c", "import weir; weir.Cluster().submit('read.yaml').wait()")
	wantReuse(true, "the same files as in Python", spec+" --from-run last")

	if got := l.expect(0, "data add pets %s", data); !strings.Contains(got, "--whole") {
		t.Errorf("the warning does not name the flag:\n%s", got)
	}
	l.expect(2, "data add pets %s --whole --append", data)
	l.expect(2, "data add pets %s --whole", spec)
	l.expect(0, "data add pets %s --whole", data)
	l.file("data/.env", "private")
	added := l.runPython(t, interpreter, l.dir, "-c", "import weir; print(weir.Cluster().add_data('pets', 'data', whole=True))")
	if strings.TrimSpace(added) != "pets@2" {
		t.Errorf("Python added %s, want the version that the CLI has added", added)
	}
	l.file("data/.metadata", "shards")
	wantReuse(false, "a hidden file", "--from-run last -p data="+data)
	wantReuse(false, "a dataset", spec+" -p data=pets@latest")
	l.mustPrint(t, "run logs last", "dog")
}

func TestResultIsNotReusedIfItsInputChangedMeanwhile(t *testing.T) {
	t.Parallel()
	l := lateData{pooledCluster(t), t, t.TempDir()}
	spec := l.file("edit.yaml", `apiVersion: weir/v1
kind: Workflow
name: edit
inputs: {data: {type: file, default: data}}
steps:
  edit: {operator: command, cache: true, with: {code: none, command: [cp, /dev/null, "${inputs.data}/labels.json"]}}
`)
	var flags string
	for range 2 {
		l.file("data/labels.json", `["cat"]`)
		if reused := l.watchAudited(t, "submit "+spec+flags).Steps[0].ReusedFrom; reused != "" {
			t.Errorf("the result of %s was reused", reused)
		}
		flags = " --from-run last"
	}
	l.mustPrint(t, "run show last -o json", "labels.json changed while the step was running")
}
