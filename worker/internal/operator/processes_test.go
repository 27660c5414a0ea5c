package operator

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
)

func TestModuleUsesAllDevicesOrGetsANote(t *testing.T) {
	const each = 1 << 30
	for memory, want := range map[uint64]int{0: 4, 4 * each: 4, 4*each - 1: 3, 1: 1} {
		step := Step{Spec: &weirv1.TaskSpec{Resources: &weirv1.Resources{MemoryBytes: memory}}, Notes: &Notes{logger: slog.New(slog.DiscardHandler)}}
		got := numProcesses(step, each, 4, "CPUs")
		notes := strings.Join(step.Notes.messages, "\n")
		if got != want || strings.Contains(notes, "set resources: {memory") != (want < 4) {
			t.Errorf("%d bytes: got %d processes and the notes %q, want %d", memory, got, notes, want)
		}
	}
}

func TestOnlyStatelessModulesRunInSeveralProcesses(t *testing.T) {
	for hidden, want := range map[*model.HiddenState]bool{{}: false, {Draws: true}: true, {Changed: []string{"calls"}}: true, nil: true} {
		if got := dependsOnEarlierCalls(model.Spec{Program: &model.Program{Layout: &model.Layout{Hidden: hidden}}}); got != want {
			t.Errorf("%+v: got %t, want %t", hidden, got, want)
		}
	}
}

// loggedNetwork records its calls.
type loggedNetwork struct{ events *[]string }

func (n loggedNetwork) Outputs(model.Arrays, []float32) error {
	*n.events = append(*n.events, "call")
	return nil
}

func TestPoolIsSizedAfterItsFirstCall(t *testing.T) {
	var events []string
	pool, err := newNetworkPool([]string{"a", "b", "c"}, func(device string) (model.Network, func(), error) {
		events = append(events, "start "+device)
		return loggedNetwork{&events}, func() { events = append(events, "stop "+device) }, nil
	}, func(model.Network) int {
		events = append(events, "size")
		return 2
	})
	if err := errors.Join(err, pool.Outputs(model.Arrays{}, nil), pool.Outputs(model.Arrays{}, nil)); err != nil {
		t.Fatal(err)
	}
	pool.stop()
	if want := []string{"start a", "call", "size", "start b", "call", "stop a", "stop b"}; !slices.Equal(events, want) {
		t.Errorf("got %q, want %q", events, want)
	}
}

func TestFaultDoesNotMoveAModuleToTheCPU(t *testing.T) {
	for _, c := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{Permanent(errors.New("expected all tensors to be on the same device")), true},
		{Permanent(errors.New("CUDA error: uncorrectable ECC error encountered")), false},
		{errors.New("signal: killed"), false},
	} {
		if got := mayNeedCPU(c.err); got != c.want {
			t.Errorf("%v: got %t, want %t", c.err, got, c.want)
		}
	}
}
