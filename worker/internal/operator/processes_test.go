package operator

import (
	"log/slog"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
)

func TestModuleUsesAllDevicesOrGetsANote(t *testing.T) {
	layout := &model.Layout{Tensors: []model.TensorShape{{Name: "weight", Shape: []int{1}}}}
	spec := model.Spec{Program: &model.Program{Class: "net:Net", Layout: layout}}
	m, err := model.New(spec, model.Schema{Features: []model.Feature{{Name: "x", Scale: 1}}, Label: "y", Target: &model.Feature{Name: "y", Scale: 1}})
	if err != nil {
		t.Fatal(err)
	}
	each := uint64(inferenceBytes(spec, m))
	for _, c := range []struct {
		hidden *model.HiddenState
		memory uint64
		want   int
		note   string
	}{
		{&model.HiddenState{}, 4 * each, 4, ""},
		{&model.HiddenState{}, 4*each - 1, 3, "set resources: {memory"},
		{&model.HiddenState{}, 1, 1, "set resources: {memory"},
		{&model.HiddenState{Draws: true}, 4 * each, 1, "earlier calls"},
		{&model.HiddenState{Changed: []string{"calls"}}, 4 * each, 1, "earlier calls"},
		{nil, 4 * each, 1, "earlier calls"},
	} {
		layout.Hidden = c.hidden
		step := Step{Spec: &weirv1.TaskSpec{Resources: &weirv1.Resources{MemoryBytes: c.memory}}, Notes: &Notes{logger: slog.New(slog.DiscardHandler)}}
		got := numProcesses(step, spec, m, 4, "CPUs")
		notes := strings.Join(step.Notes.messages, "\n")
		if got != c.want || !strings.Contains(notes, c.note) || (c.note == "" && notes != "") {
			t.Errorf("%+v: got %d processes and the notes %q", c, got, notes)
		}
	}
}
