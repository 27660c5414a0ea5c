package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/test/python"
)

// project is a directory that holds a workflow, flow/flow.yaml, and related files.
type project struct {
	*cluster
	t    *testing.T
	root string
}

func newProject(t *testing.T, c *cluster, steps string) project {
	p := project{c, t, t.TempDir()}
	p.write("flow/flow.yaml", "apiVersion: weir/v1\nkind: Workflow\nname: flow\nsteps:\n"+steps)
	return p
}

func (p project) write(name, content string) {
	p.t.Helper()
	writeTestFile(p.t, filepath.Join(p.root, name), content)
}

func (p project) spec() string { return filepath.Join(p.root, "flow", "flow.yaml") }

// flowRun is the part of a run that these tests read.
type flowRun struct {
	Number uint64
	State  string
	Steps  []struct {
		Name, State, Reason string
		ReusedFrom          string `json:"reused_from"`
		Outputs             map[string]json.RawMessage
	}
	stderr string
}

// submit runs the workflow to completion, with the step cache enabled.
func (p project) submit(arguments ...string) (run flowRun) {
	p.t.Helper()
	if !slices.Contains(arguments, "--from-run") {
		arguments = append(arguments, p.spec())
	}
	r := p.weir(p.t, append([]string{"submit", "--watch", "-o", "json"}, arguments...)...)
	if err := json.Unmarshal([]byte(r.stdout), &run); err != nil {
		p.t.Fatalf("%v: %+v", err, r)
	}
	run.stderr = r.stderr
	return run
}

// String summarizes each step as its name, "(cached)" if it was reused, its output "value", and the reason if it did
// not succeed.
func (r flowRun) String() string {
	var words []string
	for _, step := range r.Steps {
		word := step.Name
		if step.ReusedFrom != "" {
			word += "(cached)"
		}
		if value := step.Outputs["value"]; value != nil {
			word += "=" + strings.Join(strings.Fields(string(value)), "")
		}
		if step.State != "succeeded" {
			word += "[" + step.Reason + "]"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func (p project) want(steps string, arguments ...string) flowRun {
	p.t.Helper()
	run := p.submit(arguments...)
	if run.String() != steps {
		p.t.Fatalf("got  %s\nwant %s\n%s", run, steps, run.stderr)
	}
	return run
}

// outputScript writes its argument to the output "value".
const outputScript = `printf '{"value": %s}' "$1" > "$WEIR_OUTPUTS"`

func TestLargeValuesReachCommands(t *testing.T) {
	t.Parallel()
	p := newProject(t, pooledCluster(t), `
  make: {operator: command, with: {command: [sh, make.sh]}}
  argument: {operator: command, with: {command: [sh, count.sh, "${steps.make.medium}"]}}
  variable: {operator: command, with: {command: [sh, count.sh], environment: {IDS: "${steps.make.medium}"}}}
  inner:
    steps: {pass: {operator: command, with: {command: [sh, -c, 'printf "{\"texts\": [\"%5000s\", \"b\"]}" a > $WEIR_OUTPUTS']}}}
  loop: {each: "${steps.inner.pass.texts}", operator: command, with: {command: [sh, out.sh, "1"]}}
  join: {operator: command, with: {command: [sh, out.sh, "${steps.loop.value}"]}}
  huge: {operator: command, after: [argument, variable, join], with: {command: [sh, count.sh, "${steps.make.huge}"]}}
`)
	p.write("flow/out.sh", outputScript)
	p.write("flow/make.sh", `list() { awk "BEGIN { for (i = 1; i < $1; i++) printf \"%d,\", i; printf $1 }"; }
strings() { awk "BEGIN { for (i = 1; i < $1; i++) printf \"\\\"%0100d\\\",\", i; printf \"\\\"last\\\"\" }"; }
echo "{\"medium\": [$(list 1500)], \"huge\": [$(strings 26000)]}" > "$WEIR_OUTPUTS"`)
	p.write("flow/count.sh", `{ echo "$1$IDS"; cat value.json; } | tr , '\n' | grep -c . | xargs sh out.sh`)
	const start = "make argument=1500 variable=1500 inner loop join=[1,1] "
	failed := p.submit().String()
	advice := regexp.MustCompile(`command\[2\]: 26\d\d KiB .* (value_files: \{.*\})`).FindStringSubmatch(failed)
	if !strings.HasPrefix(failed, start) || advice == nil {
		t.Fatal(failed)
	}
	spec, err := os.ReadFile(p.spec())
	if err != nil {
		t.Fatal(err)
	}
	p.write("flow/flow.yaml", edit.First(string(spec), `, "${steps.make.huge}"]`, "], "+edit.First(advice[1], "STEP.OUTPUT", "make.huge")))
	p.want(start + "huge=26000")
}

func TestLinkedOutputsKeepTheirContent(t *testing.T) {
	t.Parallel()
	p := newProject(t, pooledCluster(t), `
  train: {operator: command, with: {command: [sh, train.sh], files: {model: out, latest: latest}}}
  use: {operator: command, with: {command: [sh, -c, 'sh out.sh $(cat $0/weights $0/shards/a $1/a)', "${steps.train.model}", "${steps.train.latest}"]}}
`)
	p.write("flow/out.sh", outputScript)
	p.write("flow/train.sh", `mkdir blobs out; printf 7 > blobs/a; ln -s ../blobs/a out/weights; ln -s "$PWD/blobs" out/shards; ln -s blobs latest`)
	p.want("train use=777")
	p.write("flow/train.sh", `mkdir out latest; ln -s .. out/up`)
	if got := p.submit().String(); !strings.Contains(got, "out/up: the symbolic link points to a directory that contains it") {
		t.Error(got)
	}
}

func TestStepCacheTracksCodePerStep(t *testing.T) {
	t.Parallel()
	p := newProject(t, pooledCluster(t), fmt.Sprintf(`
  download: {operator: command, cache: true, with: {code: none, command: [echo, %q]}}
  prepare: {operator: command, cache: true, with: {code: prepare, command: [sh, run.sh, %[1]q], processes: 2}}
  report: {operator: command, after: [prepare], with: {code: report, command: [sh, run.sh]}}
`, t.TempDir()))
	p.write("common/rate.sh", "set -- 1")
	p.write("flow/prepare/run.sh", ". ./rate.sh; "+outputScript)
	p.write("flow/report/run.sh", "echo first")
	if err := os.Symlink("../../common/rate.sh", filepath.Join(p.root, "flow/prepare/rate.sh")); err != nil {
		t.Fatal(err)
	}
	p.want("download prepare=1 report")
	p.write("flow/report/run.sh", "echo second")
	p.want("download(cached) prepare(cached)=1 report")
	p.write("common/rate.sh", "set -- 22")
	run := p.want("download(cached) prepare=22 report")
	p.want("download prepare=22 report", "--from-run", fmt.Sprint(run.Number), "--fresh")
}

func TestHandlerReportsWhyAStepFailed(t *testing.T) {
	t.Parallel()
	const steps = `
  load: {operator: command, with: {command: [sh, -c, "echo disk full >&2; exit 3"]}}
  report: {operator: command, when: failed, with: {command: [sh, out.sh, '"%s"']}}
`
	p := newProject(t, pooledCluster(t), fmt.Sprintf(steps, "${steps.load.rows}"))
	r := p.weir(t, "validate", p.spec())
	advice := regexp.MustCompile(`can never run: .* read (.*) instead`).FindStringSubmatch(r.stderr)
	if r.code != 2 || advice == nil {
		t.Fatalf("%+v", r)
	}
	p = newProject(t, p.cluster, fmt.Sprintf(steps, "${run.number}: "+advice[1]+"; ${steps.load.reason}"))
	p.write("flow/out.sh", outputScript)
	run := p.submit()
	if want := fmt.Sprintf(`"%d: load and %s; %[2]s"`, run.Number, run.Steps[0].Reason); string(run.Steps[1].Outputs["value"]) != want || !strings.Contains(want, "disk full") {
		t.Errorf("%s\nwant %s", run, want)
	}
}

// TestPythonStepsAgreeWithLocalRunsAndInstalledPackages groups several tests so that they share one cluster.
func TestPythonStepsAgreeWithLocalRunsAndInstalledPackages(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "pandas", "pyarrow")
	c := newPythonCluster(t, interpreter)
	script := func(t *testing.T, name string) string {
		t.Helper()
		path := absPath(t, "testdata", "values", name)
		program := exec.CommandContext(t.Context(), interpreter, path)
		program.Dir = t.TempDir()
		program.Env = append(slices.Clone(c.environment), "PYTHONPATH="+filepath.Join(filepath.Dir(path), "..", "..", "..", "..", "python"))
		out, err := program.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return string(out)
	}

	t.Run("values arrive as in a local run", func(t *testing.T) {
		const want = "[] ['same-name.txt 1', 'same-name.txt 2', 'same-name.txt 3'] ['400', '20000', '5']\n"
		if got := script(t, "values.py"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})

	t.Run("arrays, dates, enums and dataclasses keep their types", func(t *testing.T) {
		const want = `datetime.date(2026, 3, 1) float16 [[1.5, nan]] 2026-02-28 03:00:00.000005+05:30 23:00:00 None {<Level.HIGH: 2>: [datetime.date(2026, 2, 28)]}
datetime.date(2027, 1, 1) float16 [[1.5, nan]] 2026-12-31 03:00:00.000005+05:30 23:00:00 None {<Level.HIGH: 2>: [datetime.date(2026, 12, 31)]}
(1, 2) 2026-01-01 00:00:00 2.0 <Level.HIGH: 2>
1:30:00 None Thu
`
		if got := script(t, "typed.py"); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	})

	t.Run("values are written into strings as in a local run", func(t *testing.T) {
		if got := script(t, "spelling.py"); got != "model-1-0.00001-1e-7-true\n" {
			t.Error(got)
		}
	})

	t.Run("the packages are those of importlib.metadata", func(t *testing.T) {
		p := newProject(t, c, fmt.Sprintf("  a: {operator: command, with: {command: [%q, -c, pass]}}", interpreter))
		shown := c.weir(t, "run", "show", fmt.Sprint(p.want("a").Number)).stdout
		advice := regexp.MustCompile(`'weir (run show .*)' lists`).FindStringSubmatch(shown)
		if advice == nil {
			t.Fatal(shown)
		}
		var got strings.Builder
		for _, line := range regexp.MustCompile(`(?m)^ {10}(\S+ \S+)`).FindAllStringSubmatch(c.weir(t, strings.Fields(advice[1])...).stdout, -1) {
			fmt.Fprintln(&got, line[1])
		}
		if want := script(t, "installed.py"); got.String() != want {
			t.Errorf("got\n%s\nwant\n%s", &got, want)
		}
	})

	t.Run("an upgrade invalidates the cache", func(t *testing.T) {
		p := newProject(t, c, "")
		environment := filepath.Join(p.root, "env")
		if out, err := exec.CommandContext(t.Context(), interpreter, "-m", "venv", "--without-pip", environment).CombinedOutput(); err != nil {
			t.Skipf("this Python cannot create a virtual environment: %v\n%s", err, out)
		}
		sites, _ := filepath.Glob(filepath.Join(environment, "lib", "*", "site-packages"))
		site, _ := filepath.Rel(p.root, sites[0])
		install := func(version int) {
			p.write(site+"/features.dist-info/METADATA", fmt.Sprintf("Name: features\nVersion: %d.0\n", version))
			p.write(site+"/features.py", fmt.Sprintf("VERSION = %d\n", version))
		}
		p.write("flow/build.py", "import features, weir\nweir.output(value=features.VERSION)\n")
		p.write("flow/build.sh", ". "+environment+"/bin/activate\npython -B build.py\n")
		p.write("flow/flow.yaml", fmt.Sprintf(`{apiVersion: weir/v1, kind: Workflow, name: flow, steps: {
  direct: {operator: command, cache: true, with: {command: [%s/bin/python, -B, build.py]}},
  script: {operator: command, cache: true, with: {command: [sh, build.sh]}}}}`, environment))
		install(1)
		first := p.want("direct=1 script=1")
		p.want("direct(cached)=1 script(cached)=1")
		install(2)
		second := p.want("direct=2 script=2")
		install(1)
		p.want("direct(cached)=1 script(cached)=1")
		if shown := c.weir(t, "run", "show", fmt.Sprint(second.Number)).stdout; !regexp.MustCompile(`CPython 3\..*\n +features 2\.0\n`).MatchString(shown) {
			t.Error(shown)
		}
		compared := c.weir(t, "run", "compare", fmt.Sprint(first.Number), fmt.Sprint(second.Number)).stdout
		if !regexp.MustCompile(`package features +1\.0 +2\.0`).MatchString(compared) || strings.Contains(compared, "CPython") {
			t.Error(compared)
		}

		// Change a package's code but not its version, and change a module on the PYTHONPATH.
		p.write("flow/build.py", "import features, lib.rate, weir\nweir.output(value=features.VERSION + lib.rate.RATE)\n")
		p.write("flow/flow.yaml", fmt.Sprintf(`{apiVersion: weir/v1, kind: Workflow, name: flow, steps: {
  a: {operator: command, cache: true, with: {command: [%s/bin/python, build.py], environment: {PYTHONPATH: %s/shared}}}}}`, environment, p.root))
		reinstall := func(code, script string) {
			p.write(site+"/features.py", "VERSION = "+code+"\n")
			p.write(site+"/features.dist-info/RECORD", "../../../bin/features,sha256="+script+",1\nfeatures.py,sha256="+code+",1\n")
		}
		reinstall("10", "a")
		p.write("shared/lib/rate.py", "RATE = 1")
		p.want("a=11")
		reinstall("10", "b")
		p.write("shared/lib/notes.txt", "not code")
		p.want("a(cached)=11")
		reinstall("200", "b")
		p.want("a=201")
		p.write("shared/lib/rate.py", "RATE = 22")
		p.want("a=222")
	})
}
