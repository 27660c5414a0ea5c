package state_test

import (
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// exportAs submits a run that registers a version of the model m, with an alias unless that is empty.
func (l *log) exportAs(t testing.TB, runID, alias string, names ...*weirv1.NameUse) {
	t.Helper()
	step := exportStep()
	step.Config = `{"name": "m"}`
	if alias != "" {
		step.Config = `{"name": "m", "alias": "` + alias + `"}`
	}
	entry := submit(runID, step)
	entry.GetSubmit().Names = names
	entry.GetSubmit().Workflow = "makes-m"
	l.mustApply(t, entry)
	l.start(t)
	l.mustApply(t, outputs(runID+"/export/1/worker/0/1", map[string]string{"model": `{"name": "m", "prefix": "models/m/` + runID + `", "digest": "` + runID + `"}`}))
	l.mustApply(t, taskStatus(runID+"/export/1/worker/0/1", weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
}

func (l *log) find(t testing.TB, kind, text string) (*weirv1.NameUse, error) {
	t.Helper()
	name, ok := workflow.ParseName(text)
	if !ok {
		t.Fatalf("%q is not a valid name", text)
	}
	return l.Find(kind, name)
}

func addVersion(kind, name, digest string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_AddVersion{AddVersion: &weirv1.NamedVersion{Kind: kind, Name: name, Value: `"` + digest + `"`, Digest: digest}}}
}

func setAlias(kind, name, alias string, version uint64) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_SetAlias{SetAlias: &weirv1.SetAliasRequest{Kind: kind, Name: name, Alias: alias, Version: version}}}
}

func removeVersion(kind, name string, version uint64) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_RemoveVersion{RemoveVersion: &weirv1.RemoveVersionRequest{Kind: kind, Name: name, Version: version}}}
}

func TestNamesResolveToVersions(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.exportAs(t, "A", "champion")
	l.exportAs(t, "B", "")
	l.mustApply(t, addVersion("data", "clicks", "monday"))
	l.mustApply(t, addVersion("data", "clicks", "tuesday"))
	l.mustApply(t, addVersion("data", "clicks", "tuesday")) // Identical content creates no new version.
	for _, c := range []struct{ kind, name, want string }{
		{"model", "m@1", `{"name":"m","version":1,"prefix":"models/m/A","digest":"A"}`},
		{"model", "m@latest", `{"name":"m","version":2,"prefix":"models/m/B","digest":"B"}`},
		{"model", "m@champion", `{"name":"m","version":1,"prefix":"models/m/A","digest":"A"}`},
		{"model", "m@challenger or none", "null"},
		{"model", "n@latest or none", "null"},
		{"data", "clicks@latest", `"tuesday"`},
		{"data", "clicks@1", `"monday"`},

		{"model", "m@3", "model m has no version 3: the newest is 2"},
		{"model", "m@champoin", `did you mean "champion"`},
		{"data", "m@1", `there is no data set "m" (available: clicks)`},
		{"data", "click@1", `did you mean "clicks"`},
		{"workflow", "daily@1", "none is registered yet"},
	} {
		use, err := l.find(t, c.kind, c.name)
		if got := use.GetValue(); (err != nil && !strings.Contains(err.Error(), c.want)) || (err == nil && got != c.want) {
			t.Errorf("%s %s is %s, %v; want %s", c.kind, c.name, got, err, c.want)
		}
	}
}

func TestVersionNumbersAreNeverReused(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	for _, run := range []string{"A", "B"} {
		l.exportAs(t, run, "")
		l.mustApply(t, addVersion("data", "clicks", run))
	}
	l.mustApply(t, removeVersion("model", "m", 2))
	l.mustApply(t, removeVersion("data", "clicks", 2))
	l.exportAs(t, "C", "")
	l.mustApply(t, addVersion("data", "clicks", "C"))
	if use, err := l.find(t, "model", "m@latest"); err != nil || use.Version != 3 {
		t.Errorf("the model after a removed one has version %d, %v", use.GetVersion(), err)
	}
	if use, err := l.find(t, "data", "clicks@latest"); err != nil || use.Version != 3 {
		t.Errorf("the dataset after a removed one has version %d, %v", use.GetVersion(), err)
	}
}

func TestVersionInUseCannotBeRemoved(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.exportAs(t, "A", "champion")
	l.mustApply(t, addVersion("data", "clicks", "monday"))
	refuse := func(kind, name, want string) {
		t.Helper()
		if result := l.apply(removeVersion(kind, name, 1)); result.Err == nil || !strings.Contains(result.Err.Error(), want) {
			t.Errorf("removing %s %s@1: got %v, want %q", kind, name, result.Err, want)
		}
	}
	refuse("model", "m", "m@1 is m@champion")
	if needed := l.NeededBy("model", "m", 1); needed != "" {
		t.Errorf("NeededBy = %s, want nothing", needed)
	}
	l.mustApply(t, setAlias("model", "m", "champion", 0))

	model, err := l.find(t, "model", "m@1")
	if err != nil {
		t.Fatal(err)
	}
	data, err := l.find(t, "data", "clicks@latest")
	if err != nil {
		t.Fatal(err)
	}
	entry := submit("B", commandStep("x"))
	entry.GetSubmit().Names = []*weirv1.NameUse{model, data, data}
	l.mustApply(t, entry)
	refuse("model", "m", "m@1 is used by run 2, which is still active")
	refuse("data", "clicks", "clicks@1 is used by run 2, which is still active")
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: "B"}})

	deploy := deployStep()
	deploy.Config, deploy.Needs = `{"model": `+model.Value+`, "name": "d"}`, nil
	l.mustApply(t, submit("C", deploy))
	refuse("model", "m", "m@1 is served by the deployment d")
	l.mustApply(t, setAlias("model", "m", "champion", 1))
	if needed := l.NeededBy("model", "m", 1); needed != "m@1 is served by the deployment d" {
		t.Errorf("NeededBy = %q, want the deployment", needed)
	}
	if got := l.Models("m")[0]; !slices.Equal(got.Deployments, []string{"d"}) || !slices.Equal(got.Lineage.GetUsedBy(), []uint64{2}) || got.Lineage.Uses != 1 {
		t.Errorf("m@1 is listed as %v", got)
	}
	l.mustApply(t, removeVersion("data", "clicks", 1))
	late := submit("D", commandStep("x"))
	late.GetSubmit().Names = []*weirv1.NameUse{data}
	if result := l.apply(late); result.Err == nil {
		t.Error("a run that uses a removed dataset was accepted")
	}
}

func TestModelVersionsRecordLineage(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, addVersion("data", "clicks", "monday"))
	data, err := l.find(t, "data", "clicks@latest")
	if err != nil {
		t.Fatal(err)
	}
	l.exportAs(t, "A", "", data)
	from := l.Models("m")[0].Lineage.GetMadeFrom()
	if len(from) != 1 || from[0].Kind != "data" || from[0].Name != "clicks" || from[0].Version != 1 || from[0].Value != "" {
		t.Errorf("m@1 was made from %v", from)
	}
	if got := l.Versions("data", "")[0].Lineage.GetUsedBy(); !slices.Equal(got, []uint64{1}) {
		t.Errorf("clicks@1 is used by the runs %v", got)
	}
}

// Version numbers must stay consistent across the upgrade to rules.Names.
func TestEarlierFormatsHaveNoNames(t *testing.T) {
	l := newLog()
	l.format = uint32(rules.Names) - 1
	l.mustApply(t, nodeJoined("n1"))
	if result := l.apply(addVersion("data", "clicks", "monday")); result.Err == nil {
		t.Error("a dataset was registered before rules.Names")
	}
	l.exportAs(t, "A", "champion")
	l.format = 0
	l.exportAs(t, "B", "champion")
	if use, err := l.find(t, "model", "m@champion"); err != nil || use.Version != 2 {
		t.Errorf("the champion is %v, %v", use, err)
	}
}

// An imported model is numbered like any other. Importing the same files again creates no new version.
func TestImportedModelsAreVersioned(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.exportAs(t, "A", "")
	push := func(digest string) *weirv1.Entry {
		value := `{"name": "m", "prefix": "models/m/` + digest + `", "digest": "` + digest + `", "runtime": "onnx"}`
		return &weirv1.Entry{Command: &weirv1.Entry_AddVersion{AddVersion: &weirv1.NamedVersion{Kind: "model", Name: "m", Value: value}}}
	}
	for _, digest := range []string{"B", "B", "C"} {
		l.mustApply(t, push(digest))
	}
	for name, want := range map[string]string{
		"m@1":      `{"name":"m","version":1,"prefix":"models/m/A","digest":"A"}`,
		"m@2":      `{"name":"m","version":2,"prefix":"models/m/B","digest":"B","runtime":"onnx"}`,
		"m@latest": `{"name":"m","version":3,"prefix":"models/m/C","digest":"C","runtime":"onnx"}`,
	} {
		if use, err := l.find(t, "model", name); err != nil || use.Value != want {
			t.Errorf("%s is %v (%v), want %s", name, use.GetValue(), err, want)
		}
	}
}
