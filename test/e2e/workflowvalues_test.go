package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
)

func TestAdviceToResubmitKeepsTheInputs(t *testing.T) {
	t.Parallel()
	p := newProject(t, pooledCluster(t), "")
	spec := func(ending string) {
		p.write("flow/flow.yaml", `{apiVersion: weir/v1, kind: Workflow, name: flow,
inputs: {data: {type: file}, name: {type: integer}, rate: {type: number, default: 1}},
steps: {a: {operator: command, restarts: 0, with: {command: [sh, -c, 'sh out.sh "[$(cat $0),$1,$2]"`+ending+`', "${inputs.data}", "${inputs.name}", "${inputs.rate}"]}}}}`)
	}
	p.write("flow/out.sh", outputScript)
	p.write("data.txt", "7")
	spec("; echo error: no >&2; exit 3")
	failed := p.submit("-p", "data="+filepath.Join(p.root, "data.txt"), "-p", "name=8", "-p", "rate=9")
	advice := p.advice(t, failed.Number)
	i := slices.IndexFunc(advice, func(command string) bool { return strings.HasPrefix(command, "weir submit FILE") })
	if i < 0 {
		t.Fatal(advice)
	}
	arguments := strings.Fields(edit.First(advice[i], "FILE", p.spec()))[2:]
	spec("")
	if run := p.want("a=[7,8,1]", arguments...); !strings.Contains(run.stderr, fmt.Sprintf("input rate: using the default 1, but run %d used 9", failed.Number)) {
		t.Errorf("no warning: %s", run.stderr)
	}
	p.write("data.txt", "70")
	p.want("a=[70,5,1]", append(arguments, "-p", "name=5")...)

	// Only the cluster can resolve a dataset name to the version that the run used.
	p.write("rows.csv", "6\n")
	if r := p.weir(t, "data", "add", "inherited", filepath.Join(p.root, "rows.csv")); r.code != 0 {
		t.Fatalf("%+v", r)
	}
	named := p.want("a=[6,8,1]", "-p", "data=inherited@1", "-p", "name=8")
	p.want("a=[6,4,1]", p.spec(), "--from-run", fmt.Sprint(named.Number), "-p", "name=4")
}

func TestLargeOutputsReachTheUser(t *testing.T) {
	t.Parallel()
	const size = 13 << 20 // exceeds the size limit of a response that describes a run
	p := newProject(t, pooledCluster(t), `
  make: {operator: command, with: {command: [sh, make.sh]}}
outputs: {text: "${steps.make.medium}"}
`)
	p.write("flow/make.sh", fmt.Sprintf(`text() { head -c $1 /dev/zero | tr '\0' a; }
{ printf '{"medium": "'; text 5000; printf '", "huge": {"small": 1, "large": "'; text %d; printf '"}}'; } > "$WEIR_OUTPUTS"`, size))
	run := p.submit()
	number := fmt.Sprint(run.Number)
	var shown struct {
		Outputs struct{ Text string }
		Steps   []struct{ Outputs map[string]json.RawMessage }
	}
	if err := json.Unmarshal([]byte(p.weir(t, "run", "show", number, "-o", "json").stdout), &shown); err != nil || len(shown.Outputs.Text) != 5000 {
		t.Fatalf("the output of the workflow has %d bytes: %v", len(shown.Outputs.Text), err)
	}
	path := filepath.Join(p.root, "huge.json")
	r := p.weir(t, "run", "fetch", number, "make.huge", path)
	fetched, _ := os.ReadFile(path) // A failure is reported below.
	for source, content := range map[string][]byte{"submit": run.Steps[0].Outputs["huge"], "show": shown.Steps[0].Outputs["huge"], "fetch": fetched} {
		var huge struct {
			Small int
			Large string
		}
		if err := json.Unmarshal(content, &huge); err != nil || huge.Small != 1 || huge.Large != strings.Repeat("a", size) {
			t.Errorf("%s: %.200s: %v %s", source, content, err, r.stderr)
		}
	}
}
