package workflows

import (
	"maps"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestChangedSpecKeepsTheFilesOfItsBase(t *testing.T) {
	const spec = "inputs: {data: {type: file, default: a.csv}, other: {type: file, default: b.csv}, rate: {type: number, default: 1}}"
	base := &weirv1.SubmitRunRequest{Spec: spec, Inputs: map[string]string{"data": `"/tmp/a.csv"`, "other": `"/tmp/b.csv"`, "rate": "2", "train.yaml#data": `"/tmp/c.csv"`}}
	const changed = "inputs: {data: {type: file, default: a.csv}, other: {type: file, default: clicks@3}, rate: {type: number, default: 3}}"
	want := map[string]string{"data": `"/tmp/a.csv"`, "train.yaml#data": `"/tmp/c.csv"`}
	if kept := inheritedFiles(base, changed); !maps.Equal(kept, want) {
		t.Errorf("kept %v, want %v", kept, want)
	}
}

func TestInputsAreNamedWithTheirVersion(t *testing.T) {
	names := []*weirv1.NameUse{{Kind: "data", Name: "clicks", Version: 3, Written: "clicks@latest", Value: `{"$file":"a.csv","bytes":1,"object":"x"}`}}
	for value, want := range map[string]string{names[0].Value: `"clicks@3"`, `"/tmp/a.csv"`: `"/tmp/a.csv"`, "7": "7"} {
		if got := asWritten(value, names); got != want {
			t.Errorf("%s is written %s, want %s", value, got, want)
		}
	}
}

func TestDescribeNeed(t *testing.T) {
	groups := []*weirv1.TaskGroup{{Role: weirv1.Role_ROLE_WORKER, Count: 2}, {Role: weirv1.Role_ROLE_PS, Count: 1}}
	if got := listProcesses(groups); got != "2 workers and 1 parameter server" {
		t.Error(got)
	}
	for seconds, want := range map[float64]string{0: "2 workers", 3.2: "2 workers, about 4 s", 240: "2 workers, about 4 min", 7200: "2 workers, about 2 h"} {
		if got := describeNeed("2 workers", seconds); got != want {
			t.Errorf("%v s: %s, want %s", seconds, got, want)
		}
	}
}

func TestSameEpochs(t *testing.T) {
	planned := map[string]string{"train.epochs": "12", "train.optimizer.rate": "0.1"}
	for epochs, want := range map[string]bool{"12": true, "800": false, "": false} {
		if got := sameEpochs(planned, map[string]string{"train.epochs": epochs, "train.optimizer.rate": "0.2"}); got != want {
			t.Errorf("sameEpochs(12, %q) = %v", epochs, got)
		}
	}
}

func TestRunHasOnlyFilesThatItsInputsName(t *testing.T) {
	files := func(paths ...string) (all []*weirv1.InputFile) {
		for _, path := range paths {
			all = append(all, &weirv1.InputFile{Path: path})
		}
		return all
	}
	previousInputs := map[string]string{"data": `"/d/monday.csv"`, "days": `"/days/*.csv"`, "epochs": "3"}
	previousFiles := files("/d/monday.csv", "/days/1.csv", "/days/2.csv", "/other/zones.csv")
	for name, c := range map[string]struct {
		inputs map[string]string
		added  []*weirv1.InputFile
		want   []string
	}{
		"the same inputs":    {previousInputs, nil, []string{"/d/monday.csv", "/days/1.csv", "/days/2.csv", "/other/zones.csv"}},
		"another file":       {map[string]string{"data": `"/d/tuesday.csv"`, "days": `"/days/*.csv"`}, files("/d/tuesday.csv"), []string{"/days/1.csv", "/days/2.csv", "/other/zones.csv", "/d/tuesday.csv"}},
		"file on the nodes":  {map[string]string{"data": `"/d/tuesday.csv"`, "days": `"/days/*.csv"`}, nil, []string{"/days/1.csv", "/days/2.csv", "/other/zones.csv"}},
		"one file of a glob": {map[string]string{"data": `"/d/monday.csv"`, "days": `"/days/2.csv"`}, nil, []string{"/d/monday.csv", "/days/2.csv", "/other/zones.csv"}},
		"directory":          {map[string]string{"data": `"/d"`, "days": `"/days"`}, files("/d/monday.csv", "/d/tuesday.csv"), []string{"/days/1.csv", "/days/2.csv", "/other/zones.csv", "/d/monday.csv", "/d/tuesday.csv"}},
	} {
		var got []string
		for _, file := range mergeFiles(c.inputs, previousInputs, previousFiles, c.added) {
			got = append(got, file.Path)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
