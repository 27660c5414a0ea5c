package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

const rankPartsSpec = `apiVersion: weir/v1
kind: Workflow
name: parts
steps:
  write:
    operator: command
    resources: {cpu: 0.1}
    with:
      command: [sh, -c, 'mkdir out; { echo n; seq $RANK 3 29; } | tee out/$RANK.csv > one.csv; echo $RANK > model.pt']
      processes: 3
      files: {directory: out, table: one.csv, model: model.pt}
  directory: {operator: check, with: {data: "${steps.write.directory}", expect: ["count() == 30"]}}
  table: {operator: check, with: {data: "${steps.write.table}", expect: ["count() == 30"]}}
`

func TestOutputsKeepTheFilesOfAllRanks(t *testing.T) {
	t.Parallel()
	l := lateData{pooledCluster(t), t, t.TempDir()}
	l.watchAudited(t, "submit "+l.file("parts.yaml", rankPartsSpec))
	l.expect(0, "run fetch last write.model_ranks %s", filepath.Join(l.dir, "models"))
	if content, err := os.ReadFile(filepath.Join(l.dir, "models", "rank-2", "model.pt")); string(content) != "2\n" {
		t.Errorf("the model of rank 2 is %q: %v", content, err)
	}
}

// The command reports its glob as Python would.
const searchSpec = `apiVersion: weir/v1
kind: Workflow
name: search
inputs: {then: {type: string, default: "true"}}
steps:
  read:
    each: [1]
    operator: command
    with: {command: [sh, -c, 'echo "data/*.csv" >> "$WEIR_SEARCHES"; ${inputs.then}']}
`

func TestSearchForIgnoredDataFailsTheStep(t *testing.T) {
	t.Parallel()
	l := lateData{pooledCluster(t), t, t.TempDir()}
	if output, err := exec.Command("git", "init", l.dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	l.file(".gitignore", "data/\n")
	l.file("data/1.csv", "n\n1\n")
	l.file("download.sh", "mkdir data; touch data/1.csv\n")
	spec := l.file("search.yaml", searchSpec)
	l.mustExit(t, false, "submit --watch "+spec, "found no files for data/*.csv: data was not uploaded, because Git ignores it")
	l.mustSucceed(t, spec, "-p", "then=sh download.sh")
}

func TestPythonScriptRunsWithoutCredentialsAndKeepsItsFiles(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "json")
	l := lateData{newPythonCluster(t, interpreter), t, t.TempDir()}
	script := l.file("fit.py", "open('model.txt', 'w').write('trained')\n")
	token := "hf_" + strings.Repeat("x", 34)
	if printed := l.expect(2, "submit %s -- --token %s", script, token); strings.Contains(printed, token) {
		t.Errorf("the refusal shows the token:\n%s", printed)
	}
	l.file("flow.yaml", "apiVersion: weir/v1\nkind: Workflow\nname: a\nsteps: {a: {operator: command, with: {command: [echo, "+token+"]}}}\n")
	const program = "import weir\ntry: weir.Cluster().submit('flow.yaml')\nexcept weir.errors.Invalid as error: print(error)"
	if printed := l.runPython(t, interpreter, l.dir, "-c", program); !strings.Contains(printed, "weir secret set") || strings.Contains(printed, token) {
		t.Errorf("Python printed:\n%s", printed)
	}

	l.expect(0, "secret set HF_TOKEN --file %s", l.file("hub.txt", token))
	// The real directories of a cluster must match the signatures by which clients recognize them.
	for _, name := range []string{".", "c1", "storage", "agent", "serving"} {
		refusal := l.expect(2, "submit -m fit --code %s", filepath.Join(l.directory, "data", name))
		if !strings.Contains(refusal, "data directory of Weir") {
			t.Errorf("%s: %s", name, refusal)
		}
	}
	l.watchAudited(t, "submit "+script+` --set fit.secrets=["HF_TOKEN"]`)
	fetched := filepath.Join(t.TempDir(), "files")
	l.expect(0, "run fetch last fit.files %s", fetched)
	for name, want := range map[string]bool{"model.txt": true, "hub.txt": false} {
		if _, err := os.Stat(filepath.Join(fetched, name)); (err == nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
