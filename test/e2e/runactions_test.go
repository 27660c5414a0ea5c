package e2e

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// waysToTrain names the workflows in testdata/results. Each has the step fit, whose training depends on the input size.
var waysToTrain = []string{"builtin", "module", "loop", "script", "command"}

// reaction is what an action must print. A refusal must name the alternative.
type reaction struct {
	succeeds bool
	text     string
}

func works(text string) reaction          { return reaction{true, text} }
func refuses(alternative string) reaction { return reaction{false, alternative} }

// reactions is keyed by lists of ways to train. The key "" stands for all others.
type reactions map[string]reaction

func (r reactions) of(way string) reaction {
	for ways, expected := range r {
		if slices.Contains(strings.Fields(ways), way) {
			return expected
		}
	}
	return r[""]
}

// runActions are applied in order to run 1, which has succeeded. An action is a CLI command, or a request that the console sends.
var runActions = []struct {
	action string
	want   reactions
}{
	{"run ls", reactions{"": works("succeeded")}},
	{"run show 1", reactions{"": works("fit.")}},
	{"run watch 1", reactions{"": works("succeeded")}},
	{"run logs 1", reactions{"": works("")}},
	{"run metrics 1", reactions{"": works("step ")}},
	{"run tensorboard 1 --no-follow --dir $DIR/events", reactions{"": works("tfevents")}},
	{"run report 1", reactions{"": refuses("an evaluate step")}},
	{"run profile 1", reactions{"": works("per step"), "script command": refuses("torch.profiler")}},
	{"run items 1", reactions{"": refuses("weir run show")}},
	{"run segments 1", reactions{"": refuses("follow: true")}},
	{"run end 1", reactions{"": refuses("follow: true")}},
	{"run approvals 1", reactions{"": works("no pending approvals")}},
	{"run approve 1", reactions{"": refuses("weir run approvals")}},
	{"run reject 1", reactions{"": refuses("weir run approvals")}},
	{`POST /runs/1/approval {"decision": "approve"}`, reactions{"": refuses("weir run approvals")}},
	{"run tag 1 team=ads", reactions{"": works("team=ads")}},
	{"run note 1 baseline", reactions{"": works("baseline")}},
	{`POST /runs/1/labels {"note": "edited"}`, reactions{"": works("edited")}},
	{"run debug 1 fit -- ls", reactions{"": works("script.py"), "builtin": refuses("weir run logs")}},
	{"run fetch 1 $MODEL $DIR/model", reactions{"": works("/model"), "builtin module": works("weir model pull")}},
	{"run fetch 1 fit.checkpoint $DIR/saved", reactions{"": works("/saved"), "builtin module": refuses("weir model pull"), "loop": refuses("'files'")}},
	{"run reproduce 1", reactions{"": works("fit.best"), "builtin module": works("fit.digest"), "script": works("same tensors")}},
	{"run compare 1 2", reactions{"": works("same parameters")}},
	{"run records 1 --at 2", reactions{"": works("Step 2"), "script": refuses("weir run debug"), "command": refuses("reproducible: true")}},
	{"run fork 1 --at 15 --skip-steps 16 --watch", reactions{"": works("succeeded"), "command": refuses("reproducible: true")}},

	// The runs that these actions start wait for a node, so they are active without a race.
	{`POST /runs {"like": "1", "fresh": true, "settings": {"fit.where": {"pool": "none"}}}`, reactions{"": works("running")}},
	{"run scale last --workers 1", reactions{"": works("scaling"), "script command": refuses("--set fit.processes=")}},
	{"checkpoint rm last", reactions{"": refuses("weir run cancel")}},
	{"run rm last", reactions{"": refuses("weir run cancel")}},
	{"POST /runs/last/cancel {}", reactions{"": works("cancelled")}},
	{"POST /runs/last/retry {}", reactions{"": works("running")}},
	{"run cancel last", reactions{"": works("is cancelled")}},

	{`POST /runs/1/retry {"inputs": {"size": 40}, "dry_run": true}`, reactions{"": works("training steps; to keep them")}},
	{`run retry 1 -p size=40 --set fit.where={"pool":"none"}`, reactions{"": works("training steps; to keep them")}},
	{"run fetch 1 $MODEL $DIR/earlier", reactions{"": works("from before the retry")}},
	{"run cancel 1", reactions{"": works("is cancelled")}},
	{"run rm 1", reactions{"": works("removed run 1")}},

	// Run 2 is the reproduction.
	{"checkpoint rm 2", reactions{"": works("of run 2")}},
	{"checkpoint ls 2", reactions{"": works("no checkpoints")}},
	{"run fetch 2 $MODEL $DIR/kept", reactions{"": works("/kept")}},
	{`POST /runs {"fork": {"run": "2", "step": "fit", "at": 5, "inspect": true}}`, reactions{
		"": works("running"), "script": refuses("weir run debug"), "command": refuses("reproducible: true"),
	}},
	{`POST /runs {"fork": {"run": "2", "step": "fit", "at": 5}}`, reactions{"": works("running"), "command": refuses("reproducible: true")}},
}

// postProgram sends a request to the HTTP API, and prints whether it was accepted, and the response.
const postProgram = `
import json, sys, weir
try:
    print(True, weir.Cluster().call("POST", sys.argv[1], json.loads(sys.argv[2])))
except weir.Refused as error:
    print(False, error)
`

func TestPythonRunActionsWorkOrNameTheAlternative(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch", "numpy")
	for _, way := range waysToTrain {
		t.Run(way, func(t *testing.T) {
			if way == "module" { // It differs from builtin only within the worker.
				soak.Only(t)
			}
			t.Parallel()
			c, dir := newScriptCluster(t, interpreter), t.TempDir()
			variables := map[string]string{"DIR": dir, "MODEL": "fit.best"}
			if way == "builtin" || way == "module" {
				variables["MODEL"] = "fit.model"
			}
			c.mustSucceed(t, "testdata/results/"+way+".yaml")
			for _, row := range runActions {
				want := row.want.of(way)
				request, isRequest := strings.CutPrefix(row.action, "POST ")
				if !isRequest {
					c.mustExit(t, want.succeeds, os.Expand(row.action, func(name string) string { return variables[name] }), want.text)
					continue
				}
				path, body, _ := strings.Cut(request, " ")
				got := c.runPython(t, interpreter, dir, "-c", postProgram, path, body)
				if strings.HasPrefix(got, "True") != want.succeeds || !strings.Contains(got, want.text) {
					t.Errorf("%s: want %+v, got %.500s", row.action, want, got)
				}
			}
		})
	}
}

func TestRunActionsAreComplete(t *testing.T) {
	t.Parallel()
	var table strings.Builder
	for _, row := range runActions {
		table.WriteString(row.action + " \n")
	}
	require := func(pattern string) {
		if !regexp.MustCompile("(?m)^" + pattern + " ").MatchString(table.String()) {
			t.Errorf("runActions has no row for %s", pattern)
		}
	}
	completions := run(t, weirBinary(t), baseEnvironment(t.TempDir()), "__complete", "run", "").stdout
	commands := regexp.MustCompile(`(?m)^(\w+)\t`).FindAllStringSubmatch(completions, -1)
	for _, command := range commands {
		require("run " + command[1])
	}
	pages := os.DirFS("../../web/src/pages")
	names, err := fs.Glob(pages, "*/*.ts*")
	if err != nil {
		t.Fatal(err)
	}
	var requests [][][]byte
	for _, name := range names {
		source, err := fs.ReadFile(pages, name)
		if err != nil {
			t.Fatal(err)
		}
		requests = append(requests, regexp.MustCompile(`[pP]ost\('/runs/\{run\}/(\w+)'`).FindAllSubmatch(source, -1)...)
	}
	for _, request := range requests {
		require(`POST /runs/\w+/` + string(request[1]))
	}
	if len(commands) == 0 || len(requests) == 0 {
		t.Errorf("found %d commands and %d requests of the console", len(commands), len(requests))
	}
}

func TestRunRemovalContinuesAfterARunInUse(t *testing.T) {
	t.Parallel()
	const text = `
apiVersion: weir/v1
kind: Workflow
name: waiting
steps:
  wait: {operator: command, where: {pool: none}, with: {code: none, command: ["true"]}}
`
	spec := filepath.Join(t.TempDir(), "waiting.yaml")
	if err := os.WriteFile(spec, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, weirBinary(t), t.TempDir())
	t.Cleanup(func() { c.close(t) })
	for range 3 {
		c.mustExit(t, true, "submit "+spec)
	}
	c.mustExit(t, true, "run cancel 2")
	c.mustExit(t, false, "run rm 1 2 3", "weir run cancel 1", "removed run 2", "weir run cancel 3")
}
