package workflow

import (
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const pythonHead = "apiVersion: weir/v1\nkind: Workflow\nname: w\n"

func TestEnvironmentsOfAllStepsAreFound(t *testing.T) {
	w, err := Compile("w.yaml", pythonHead+`python: {requirements: requirements.txt}
inputs: {data: {type: file, default: a.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  default: {operator: command, with: {command: [x]}}
  own: {operator: command, python: {requirements: [a], version: 3.10, preinstalled: [torch]}, with: {command: [x]}}
  loop: {each: [1, 2], operator: command, python: {requirements: ["b==${each}"]}, with: {command: [x]}}
  nested: {operator: ./sub/n.yaml}
`, Options{Workflows: map[string]string{"sub/n.yaml": pythonHead + `steps:
  plain: {operator: command, with: {command: [x]}}
  inner: {operator: command, python: {requirements: requirements.txt}, with: {command: [x]}}
`}})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	var code []*weirv1.CodeFolder
	for _, e := range w.Environments() {
		if err := w.CheckLocks(code); err == nil || !strings.Contains(err.Error(), DescribePython(e)+" has no lock") ||
			!strings.Contains(err.Error(), "pass the workflow file") {
			t.Errorf("without a lock for %v: error %v", e, err)
		}
		got, code = append(got, DescribePython(e)+e.Version), append(code, &weirv1.CodeFolder{Name: e.Name, Content: new(weirv1.Content)})
	}
	slices.Sort(got)
	if want := []string{"[a]3.10", "[b==1]", "[b==2]", "requirements.txt", "sub/requirements.txt"}; !slices.Equal(got, want) {
		t.Errorf("environments %q, want %q", got, want)
	}
	if err := w.CheckLocks(code); err != nil {
		t.Error(err)
	}
	if split, command := w.Steps()[0], w.Steps()[1]; split.Python != nil || command.Python.GetFile() != "requirements.txt" {
		t.Errorf("the default must apply only to user code; split has %v, and the command %v", split.Python, command.Python)
	}
}

func TestInvalidEnvironmentsAreRefused(t *testing.T) {
	const command = "operator: command, with: {command: [x]}, "
	for step, want := range map[string]string{
		command + `python: {requirements: numpy}`:                                                "write [numpy]",
		command + `python: [numpy]`:                                                              "must be a mapping",
		command + `python: "${steps.first.x}"`:                                                   "before the run starts",
		command + `python: {requirements: }`:                                                     "requirements",
		command + `python: {requirements: {a: b}}`:                                               "must be a list",
		command + `python: {requirements: [a], version: 3.9}`:                                    "from 3.10",
		command + `python: {requirements: [a], preinstalled: [torch==2]}`:                        "without a version",
		command + `python: {requirements: ["-i https://u:p@example.com"]}`:                       "URL with credentials",
		command + `python: {requirements: ["${steps.first.x}"]}`:                                 "before the run starts",
		command + `each: "${steps.first.x}", python: {requirements: ["${each}"]}`:                "locked at submission",
		`operator: export, with: {model: m@1, name: m}, python: {requirements: []}`:              "runs no user code",
		`operator: command, with: {command: [job.sh], sbatch: true}, python: {requirements: []}`: "on several nodes",
	} {
		source := pythonHead + "steps:\n  first: {operator: command, with: {command: [x]}}\n  second: {" + step + "}\n"
		_, err := Compile("w.yaml", source, Options{Workflows: map[string]string{"job.sh": "#!/bin/sh\n#SBATCH -N 2\n"}})
		if problems, _ := err.(Problems); len(problems) != 1 || !strings.Contains(problems[0].Message, want) {
			t.Errorf("%s: got %v, want %q", step, err, want)
		}
	}
}

func TestAnotherLockInvalidatesResults(t *testing.T) {
	runWith := func(digest string) *weirv1.Run {
		source := pythonHead + `steps:
  locked: {operator: command, cache: true, python: {requirements: [a]}, with: {command: [x]}}
  plain: {operator: command, cache: true, with: {command: [x]}}
  loop: {each: [1], operator: command, python: {requirements: [a]}, with: {command: [x]}}
`
		w, err := Compile("w.yaml", source, Options{})
		if err != nil {
			t.Fatal(err)
		}
		run := &weirv1.Run{Spec: source, OwnFolders: true}
		w.Fill(run)
		run.Code = []*weirv1.CodeFolder{{Name: w.Environments()[0].Name, Content: &weirv1.Content{Digest: digest}}}
		return run
	}
	before, after := runWith("one"), runWith("two")
	for i, wantSame := range []bool{false, true} {
		if isSame := ResultKey(before, before.Steps[i]) == ResultKey(after, after.Steps[i]); isSame != wantSame {
			t.Errorf("step %s: same cache key: %t, want %t", before.Steps[i].Name, isSame, wantSame)
		}
	}
	if got := ChangedCode(after, before); !slices.Equal(got, []string{"locked", "loop"}) || ChangedCode(runWith("one"), before) != nil {
		t.Errorf("changed steps %q, want locked and loop, and none with the same lock", got)
	}
}
