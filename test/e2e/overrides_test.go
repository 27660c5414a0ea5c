package e2e

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// newOverriddenProject has a workflow without code, and code and tables that only overrides can name.
func newOverriddenProject(t *testing.T) project {
	p := newProject(t, pooledCluster(t), `
  count: {operator: command, with: {command: [sh, count.sh], code: none, environment: {DATA: "${inputs.data}"}}}
inputs: {data: {type: file, default: ../1.csv}}
`)
	p.write("flow/lib/count.sh", `printf '{"value": %s}' $(wc -l < "$DATA") > "$WEIR_OUTPUTS"`)
	for lines := 1; lines <= 4; lines++ {
		p.write(fmt.Sprintf("%d.csv", lines), strings.Repeat("a\n", lines))
	}
	return p
}

func TestSettingsUploadWhatTheyName(t *testing.T) {
	t.Parallel()
	p := newOverriddenProject(t)
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	relative, err := filepath.Rel(here, p.root)
	if err != nil {
		t.Fatal(err)
	}
	setData := "--set=count.environment.DATA=" + relative
	first := fmt.Sprint(p.want("count=2", "--set=count.code=lib", setData+"/2.csv").Number)
	p.want("count=3", "--from-run", first, setData+"/3.csv")
	if r := p.weir(t, "run", "retry", first, "--watch", setData+"/4.csv"); r.code != 0 {
		t.Fatalf("retry: %+v", r)
	}
	var retried struct{ Files []struct{ Path string } }
	p.decode(t, &retried, "run", "show", first)
	if len(retried.Files) != 1 || retried.Files[0].Path != filepath.Join(p.root, "4.csv") {
		t.Errorf("the retry has the files %v", retried.Files)
	}

	for _, command := range [][]string{{"submit", "--from-run"}, {"run", "retry"}} {
		r := p.weir(t, append(command, first, "--watch", "--set=count.code=other")...)
		if r.code == 0 || !strings.Contains(r.stderr, `"other" was not uploaded with this workflow; to upload it`) {
			t.Errorf("%s does not refuse the missing code: %+v", command, r)
		}
	}
}

//go:embed testdata/programs/override_settings.py
var overridesScript string

func TestSettingsFromPythonUploadWhatTheyName(t *testing.T) {
	t.Parallel()
	p := newOverriddenProject(t)
	environment := append(slices.Clone(p.environment), "PYTHONPATH="+absPath(t, "..", "..", "python"), "PYTHONDONTWRITEBYTECODE=1")
	if r := run(t, python.System(t), environment, "-c", overridesScript, p.root); r.stdout != "2\n3\n" {
		t.Errorf("%+v", r)
	}
}
