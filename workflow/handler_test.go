package workflow

import (
	"errors"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
)

const specHead = "apiVersion: weir/v1\nkind: Workflow\nname: x\nsteps:\n"

// simulateAt runs steps under a log format, and returns the run and the commands that were executed. The command "fail"
// fails, and "output" returns its argument as the output "value".
func simulateAt(t *testing.T, format uint32, steps string, mutators ...func(*weirv1.Run)) (run *weirv1.Run, executed []string) {
	t.Helper()
	w, err := Compile("spec.yaml", specHead+steps, Options{})
	if err != nil {
		t.Fatal(err)
	}
	run = &weirv1.Run{Id: "r1", Number: 41, State: weirv1.RunState_RUN_STATE_PENDING, Packs: true, Spec: specHead + steps, LogFormat: format}
	w.Fill(run)
	for _, f := range mutators {
		f(run)
	}
	sim := &simulator{t: t, runs: []*weirv1.Run{run}, execute: func(_ *weirv1.Run, command []string) (map[string]string, error) {
		switch command[0] {
		case "fail":
			return nil, errors.New("disk full")
		case "output":
			return map[string]string{"value": command[1]}, nil
		}
		executed = append(executed, strings.Join(command, "|"))
		return nil, nil
	}}
	sim.finish(run, run)
	return run, executed
}

func TestConditionNamesNonFiniteValue(t *testing.T) {
	for _, test := range []struct {
		format                 uint32
		value, condition, want string
	}{
		{8, `"NaN"`, "steps.a.value < 1", "steps.a.value is NaN; fix the step that computes it, or write float(steps.a.value) to compare it anyway"},
		{8, `{"x": ["-Infinity"]}`, "abs(steps.a.value.x[0]) < 1", "steps.a.value.x[0] is -Infinity; fix"},
		{8, `"NaN"`, "float(steps.a.value) < 1", "is false"},
		{8, `{"x": "NaN", "y": "low"}`, "steps.a.value.y < 1", "invalid operation"},
		{7, `"NaN"`, "steps.a.value < 1", "invalid operation: string < integer"},
	} {
		run, _ := simulateAt(t, test.format, "  a: {operator: command, with: {command: [output, '"+test.value+"']}}\n"+
			"  b: {operator: command, when: '"+test.condition+"', with: {command: [b]}}\n")
		if got := run.Steps[1].GetReason(); !strings.Contains(got, test.want) {
			t.Errorf("%+v: got the reason %q", test, got)
		}
	}
}

func TestTransitionsFollowTheFormatOfTheRun(t *testing.T) {
	const (
		empty  = "  list: {operator: command, with: {command: [output, '[]']}}\n"
		load   = "  load: {operator: command, with: {command: [fail]}}\n"
		loop   = "  work: {each: '${steps.list.value}', operator: command, with: {command: [output, '1']}"
		notify = "  tell: {operator: command, when: failed, with: {command: [tell, '${steps.load.reason}']}}\n"
	)
	for _, test := range []struct {
		name, steps   string
		before, after []string // commands executed before and since format 6
	}{
		{
			"the join of an empty loop", empty + loop + "}\n  join: {operator: command, with: {command: [join, '${steps.work.value}']}}",
			nil,
			[]string{"join|[] "},
		},
		{
			"an empty loop has no best run", empty + loop + ", best: highest value}\n  join: {operator: command, with: {command: [join, '${steps.work.best.value}']}}",
			nil, nil,
		},
		{"the reason of a failed step", load + notify, nil, []string{"tell|disk full"}},
		{
			"the reason of a cancelled step", "  first: {operator: command, with: {command: [fail]}}\n  load: {operator: command, after: [first], with: {command: [x]}}\n" + notify,
			nil,
			[]string{"tell|step first failed"},
		},
		{
			"the reason of a step that has succeeded", "  load: {operator: command, with: {command: [output, '1']}}\n" + edit.First(notify, "failed", "always"),
			nil,
			[]string{"tell|"},
		},
		{
			"the reason of a loop that has succeeded", "  load: {each: [1], operator: command, with: {command: [output, '1']}}\n" + edit.First(notify, "failed", "always"),
			nil,
			[]string{"tell| "},
		},
		{
			"null as an argument", "  a: {operator: command, with: {command: [output, 'null']}}\n  b: {operator: command, with: {command: [b, '${steps.a.value}']}}",
			nil,
			[]string{"b|null"},
		},
		{
			"a search over a stored list is refused",
			`  list: {operator: command, with: {command: [output, '{"$object":"aa","bytes":2000000}']}}` + "\n" + edit.First(loop, "output", "work") + ", search: {samples: 1}}",
			[]string{"work|1"},
			nil,
		},
		{
			"a condition on a stored value is refused",
			`  a: {operator: command, with: {command: [output, '{"$object":"aa","bytes":2000000}']}}` + "\n  b: {operator: command, when: 'steps.a.value != nil', with: {command: [b]}}",
			[]string{"b"},
			nil,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			for format, want := range map[uint32][]string{0: test.before, flowFormat: test.after} {
				if run, got := simulateAt(t, format, test.steps); !slices.Equal(got, want) {
					t.Errorf("format %d: executed %q, want %q; %s", format, got, want, states(run))
				}
			}
		})
	}
}

func TestHandlersReadTheFailure(t *testing.T) {
	const (
		steps = "  ok: {operator: command, with: {command: [output, '1']}}\n  load: {operator: command, after: [ok], with: {command: [fail]}}\n"
		tell  = "operator: command, with: {command: [tell, '${run.number}', '${failure.step}', 'why: ${failure.reason}']}"
		want  = "tell|41|load|why: disk full"
	)
	for name, handler := range map[string]string{
		"a command":          "  tell: {when: failed, " + tell + "}",
		"a condition":        "  tell: {when: 'failed and failure.step == \"load\"', " + tell + "}\n  other: {when: 'failed and failure.step == \"ok\"', " + tell + "}",
		"a loop":             "  tell: {when: failed, each: [mail], " + tell + "}",
		"an inline workflow": "  tell: {when: always, steps: {send: {" + tell + "}}}",
	} {
		if run, got := simulateAt(t, flowFormat, steps+handler); !slices.Equal(got, []string{want}) {
			t.Errorf("%s: executed %q; %s", name, got, states(run))
		}
	}

	// The failure results from the same call of Advance that starts the handler.
	_, got := simulateAt(t, flowFormat, "  ok: {operator: command, with: {command: [output, '1']}}\n"+
		"  load: {operator: command, with: {command: [x, '${steps.ok.other}']}}\n  tell: {when: failed, "+tell+"}")
	if len(got) != 1 || !strings.Contains(got[0], `load|why: step ok has no output "other"`) {
		t.Errorf("a missing output: executed %q", got)
	}

	run, got := simulateAt(t, flowFormat, steps+"  tell: {when: failed, "+tell+"}", func(run *weirv1.Run) { run.StartError = "no model" })
	if !slices.Equal(got, []string{"tell|41||why: no model"}) || states(run) != "failed: ok cancelled, load cancelled, tell succeeded" {
		t.Errorf("a run that could not start: executed %q; %s", got, states(run))
	}

	if _, err := Compile("spec.yaml", specHead+steps+"  tell: {"+tell+"}", Options{}); err == nil || !strings.Contains(err.Error(), "only in a failure handler") {
		t.Errorf("an ordinary step reads the failure: %v", err)
	}
}

func TestUnreachableHandlers(t *testing.T) {
	const steps = "  load: {operator: command, with: {command: [x]}}\n  train: {operator: command, after: [load], with: {command: [x]}}\n"
	for handler, unreachable := range map[string]bool{
		"when: failed, with: {command: [x, '${steps.train.model}']}":              true,
		"when: failed, after: [load], with: {command: [x, '${steps.load.rows}']}": true,
		"when: failed, with: {command: [x, '${steps.load.rows}']}":                false, // train may fail
		"when: always, with: {command: [x, '${steps.train.model}']}":              false,
		"when: failed, with: {command: [x, '${steps.train.reason}']}":             false,
		"when: failed, with: {command: [x, '${failure.step} ${failure.reason}']}": false,
	} {
		_, err := Compile("spec.yaml", specHead+steps+"  tell: {operator: command, "+handler+"}", Options{})
		if (err != nil) != unreachable || (unreachable && !strings.Contains(err.Error(), "can never run")) {
			t.Errorf("%s: got %v", handler, err)
		}
	}
}

func TestCacheKeyHasOnlyTheCodeOfItsStep(t *testing.T) {
	key := func(code, prepare, report string) string {
		run := &weirv1.Run{OwnFolders: true, Code: []*weirv1.CodeFolder{
			{Name: "prepare", Content: &weirv1.Content{Digest: prepare}}, {Name: "report", Content: &weirv1.Content{Digest: report}},
		}}
		return ResultKey(run, &weirv1.Step{Operator: "command", Reuse: true, Config: `{"command":["sh","run.sh"],"code":"` + code + `"}`})
	}
	if key("prepare", "a", "b") != key("prepare", "a", "c") || key("none", "a", "b") != key("none", "c", "d") {
		t.Error("the code of another step is in the key")
	}
	if key("prepare", "a", "b") == key("prepare", "c", "b") {
		t.Error("the step's own code is not in the key")
	}
}
