package python_test

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/workflow"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden and generated files")

// interpret runs python3 in dir with only this package on PYTHONPATH. It returns the combined output, and whether the
// process succeeded.
func interpret(t *testing.T, dir string, arguments ...string) (output string, ok bool) {
	t.Helper()
	interpreter := python.System(t)
	packageDir, err := filepath.Abs(".")
	if err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), interpreter, arguments...)
	command.Dir = dir
	command.Env = append(command.Environ(), "PYTHONPATH="+packageDir, "PYTHONDONTWRITEBYTECODE=1")
	out, err := command.CombinedOutput()
	return string(out), err == nil
}

// A Python workflow compiles to concise YAML; testdata/flats.yaml is the golden file.
func TestWorkflowsBecomeYAML(t *testing.T) {
	got, ok := interpret(t, "testdata", "-m", "weir", "flats.py:flats")
	if !ok {
		t.Fatal(got)
	}
	if *rewrite {
		if err := os.WriteFile("testdata/flats.yaml", []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile("testdata/flats.yaml"); err != nil || got != string(want) {
		t.Errorf("%v: got\n%s", err, got)
	}
	compiled, err := workflow.Compile("flats.yaml", got, workflow.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if steps := len(compiled.Steps()); steps != 10 {
		t.Errorf("got %d steps, want 10", steps)
	}
}

// Errors in a workflow definition are reported before anything runs, at their line in the user's code.
func TestDefinitionErrorsReportTheirLine(t *testing.T) {
	for name, test := range map[string]struct{ body, want string }{
		"wrong kind":          {"halve(raw, weir.steps.split(data=raw, label='a').train)", "halve: argument border expects number, got split.train of type dataset"},
		"missing argument":    {"halve(raw)", "missing a required argument: 'border'"},
		"string for a number": {"clean(raw, share='a')", "clean: argument share expects number, got 'a'"},
		"if on a reference":   {"if rate > 1: clean(raw)", "inputs.rate > 1: not known until the workflow runs; use 'with weir.when(…):'"},
		"computed argument":   {"clean(raw, share=rate * 2)", "argument share: the expression inputs.rate * 2 is allowed only in conditions"},
		"indexing a table":    {"clean(raw)['price']", "clean.table: this table does not exist until the workflow runs"},
		"unknown output":      {"halve(raw, 1.0).other", "step halve: unknown output 'other' (available: cheap, dear)"},
		"misspelled setting":  {"weir.steps.split(data=raw, lable='a')", "lable"},
		"no step":             {"pass", "the workflow has no steps"},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "wrong kind" {
				budget.FullOnly(t)
			}
			dir := t.TempDir()
			text := "import weir\nfrom flats import clean, halve\n\n@weir.workflow\ndef wrong(raw: weir.Table, rate: float):\n    " + test.body + "\n"
			flats, err := os.ReadFile("testdata/flats.py")
			if err != nil {
				t.Fatal(err)
			}
			for file, content := range map[string]string{"wrong.py": text, "flats.py": string(flats)} {
				if err := os.WriteFile(filepath.Join(dir, file), []byte(content), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			got, ok := interpret(t, dir, "-m", "weir", "wrong.py")
			if ok || !strings.Contains(got, test.want) || strings.Contains(got, "operators.py") {
				t.Errorf("got %s", got)
			}
			if !strings.Contains(got, `wrong.py", line 6`) && name != "no step" {
				t.Errorf("missing the location line 6: %s", got)
			}
		})
	}
}

// Every step imports the workflow's file, so importing it must not submit a run.
func TestSubmitDuringImportIsRejected(t *testing.T) {
	dir := t.TempDir()
	const text = "import weir\n\n@weir.operator\ndef one() -> int:\n    return 1\n\n@weir.workflow\ndef ones():\n    one()\n\nones.submit()\n"
	if err := os.WriteFile(filepath.Join(dir, "ones.py"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, reference := range []string{"ones.py", "ones.py:one"} {
		if got, ok := interpret(t, dir, "-m", "weir", reference); ok || !strings.Contains(got, "line 11") || !strings.Contains(got, `move that code under if __name__ == "__main__"`) {
			t.Errorf("%s: %s", reference, got)
		}
	}
}

// Locations in the cluster's errors about the generated YAML are translated to lines of the user's code.
func TestYAMLErrorsMapToPythonLines(t *testing.T) {
	got, ok := interpret(t, "testdata", "-c", `
import flats
spec = flats.flats.spec()
line = spec.text.split("\n").index("  split:") + 3
print(spec.explain(f"flats.yaml:{line}:7: there is no column\n  {line} | with\n     | ^^^^\nflats.yaml:999:1: more"))`)
	const want = `: there is no column
  %d | parts = weir.steps.split(data=halves.cheap, label="price", predict="number", validation=0.1, missing={"size": "mean"})
flats.yaml:999:1: more
`
	text, err := os.ReadFile("testdata/flats.py")
	if err != nil {
		t.Fatal(err)
	}
	before, _, _ := strings.Cut(string(text), "    parts = ")
	line := strings.Count(before, "\n") + 1
	if want := fmt.Sprintf("flats.py:%d", line) + fmt.Sprintf(want, line); !ok || got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A local run handles loops, conditions and skipped steps as a cluster does.
func TestLocalRunControlFlow(t *testing.T) {
	got, ok := interpret(t, "testdata", "-c", `
import sums, weir
for a in (1, 0):
    results = sums.sums.run(a)
    print({name: results.get(name) for name in ("least", "big", "small", "all", "total.sum")})
print(sums.add(1, 2))
try:
    results["bigg"]
except KeyError as error:
    print(error)
try:
    sums.sums.run(b=1)
except TypeError as error:
    print(error)`)
	const want = `{'least': 3, 'big': 9, 'small': None, 'all': [8, 9, 6, 7, 7, 8], 'total.sum': 45}
{'least': 3, 'big': None, 'small': None, 'all': [7, 8, 5, 6, 6, 7], 'total.sum': 39}
3
the workflow sums has no output 'bigg' (available: `
	if !ok || !strings.HasPrefix(got, want) || !strings.HasSuffix(got, "got an unexpected keyword argument 'b'\n") {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if yaml, ok := interpret(t, "testdata", "-m", "weir", "sums.py:sums"); !ok {
		t.Error(yaml)
	} else if _, err := workflow.Compile("sums.yaml", yaml, workflow.Options{}); err != nil {
		t.Errorf("%v in\n%s", err, yaml)
	}
}

// In a local run, functions receive the same arguments as on a cluster: a path for a model, and JSON types for values.
func TestLocalRunConvertsArguments(t *testing.T) {
	got, ok := interpret(t, "testdata", "-c", `
import weir

class Model:  # a stand-in for onnx.ModelProto
    def SerializeToString(self):
        return b"weights"

@weir.operator
def fit(share: float) -> weir.Model:
    print(repr(share))
    return Model()

@weir.operator
def score(model: weir.Model, sizes: list[int]) -> int:
    print(model.name, model.read_bytes(), sizes)
    return len(sizes)

@weir.workflow
def flow(share: float = 0.5):
    score(fit(share), (1, 2))

print(flow.run(1)["fit.model"].name)
try:
    flow.run("half")
except ValueError as error:
    print(error)`)
	const want = "1.0\nmodel.onnx b'weights' [1, 2]\nmodel.onnx\nexpected number, got 'half'\n"
	if !ok || got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// A value that does not match its annotation is an error, because JSON would silently turn it into another value.
func TestTypedValuesAreRestoredOrRejected(t *testing.T) {
	got, _ := interpret(t, "testdata", "-c", `
import dataclasses, datetime as dt, enum, weir

Plan = enum.Enum("Plan", {"FREE": "free"})
Job = dataclasses.make_dataclass("Job", [("day", dt.date), ("plans", tuple[Plan, ...])])
Nested = dataclasses.make_dataclass("Nested", [("table", weir.Table)])

def check(annotation, value):
    def take(x): return repr(x)
    take.__annotations__ = {"x": annotation, "return": str}
    try:
        print(weir.workflow(lambda: weir.operator(take)(value), name="w").run()["value"])
    except (TypeError, ValueError) as error:
        print(str(error).split("take: ")[-1].split(";")[0])

check(dict[str, Job], {"a": {"day": "2026-03-01", "plans": ["free"]}})
check(list[dt.datetime], ["2026-03-01T03:00:00Z"])
check(dict[str, Job], {"a": {"day": "2026-03-01", "plans": ["paid"]}})
check(list[dt.date], ["2026-03-01T03:00:00Z"])
check(dt.date, dt.datetime(2026, 3, 1, 3))
check(dt.date | str, "2026-03-01")
check(dict[str, Nested], {})`)
	const want = `{'a': Job(day=datetime.date(2026, 3, 1), plans=(<Plan.FREE: 'free'>,))}
[datetime.datetime(2026, 3, 1, 3, 0, tzinfo=datetime.timezone.utc)]
plans: expected a value of Plan ('free'), got 'paid'
expected a date such as 2026-03-01, got '2026-03-01T03:00:00Z'
argument x expects date, got datetime.datetime(2026, 3, 1, 3, 0)
parameter x has the unsupported type datetime.date | str
parameter x has the unsupported type dict[str, types.Nested]
`
	if strings.ReplaceAll(got, "__main__.Nested", "types.Nested") != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// Operators accept models only as step outputs, so a local run adds a pass-through step for a function's model.
func TestLocalRunPassesModelToCluster(t *testing.T) {
	yaml, ok := interpret(t, "testdata", "-c", `
import weir
from weir import devcluster, frames

class Cluster:
    def submit(self, spec, inputs):
        print(spec.text)
        raise SystemExit

devcluster.cluster = Cluster

@weir.operator
def fit() -> weir.Model:
    path = frames.temp_directory() / "forest.onnx"
    path.write_bytes(b"weights")
    return path

@weir.workflow
def flow():
    weir.steps.export(model=fit(), name="forest")

flow.run()`)
	if !ok || !strings.Contains(yaml, "forest") {
		t.Fatal(yaml)
	}
	if _, err := workflow.Compile("flow.yaml", yaml, workflow.Options{Inputs: map[string]string{"fit_model": `"/forest.onnx"`}}); err != nil {
		t.Errorf("%v in\n%s", err, yaml)
	}
}

// Running the code creates __pycache__. Uploading it would change the code's digest with every submission.
func TestBytecodeIsExcludedFromCode(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"flats.py", "lib/sizes.py", "__pycache__/flats.cpython-311.pyc", "lib/__pycache__/sizes.cpython-311.pyc"} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	got, ok := interpret(t, dir, "-c", "from pathlib import Path; from weir import submission; print(sorted(submission._code_files(Path())))")
	if want := "['flats.py', 'lib/sizes.py']\n"; !ok || got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A node may lack a module that is installed on the author's machine.
func TestMissingModuleErrorHasLocationAndFix(t *testing.T) {
	dir := t.TempDir()
	text := "import weir\n\n@weir.operator\ndef one() -> int:\n    import no_such_module\n    return 1\n"
	if err := os.WriteFile(filepath.Join(dir, "one.py"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Setenv("WEIR_STEP", "one")
	const want = "No module named 'no_such_module'; install it on this node for "
	if got, ok := interpret(t, dir, "-m", "weir", "one.py:one"); ok || !strings.Contains(got, want) || !strings.Contains(got, `"one.py", line 5`) {
		t.Error(got)
	}
}

// Code that is extracted from a notebook includes the current values of its constants. If a value has no literal, such as
// infinity, its defining statement is included instead.
func TestNotebookExtractionInlinesConstants(t *testing.T) {
	got, ok := interpret(t, t.TempDir(), "-c", `
from weir.source import _Cells
cells = ["import math\nworst = math.inf", "share = 0.1", "def best(x):\n    return min(worst, share * x)"]
module = {}
exec(_Cells(cells, {"worst": float("inf"), "share": 0.2}).extract("best"), module)
print(module["best"](10))`)
	if !ok || got != "2.0\n" {
		t.Error(got)
	}
}
