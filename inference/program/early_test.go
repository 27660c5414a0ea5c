package program_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model"
)

// earlyProgram is a module whose gradient is in shared memory.
type earlyProgram struct {
	*program.Program
	*program.Description
	gradient []float32
}

func startEarly(t *testing.T, class, arguments, device string) earlyProgram {
	t.Helper()
	return startShared(t, program.Config{Program: model.Program{Class: class, Arguments: json.RawMessage(arguments)}, Schema: schema(7, 3), Device: device})
}

func startShared(t *testing.T, cfg program.Config) earlyProgram {
	t.Helper()
	p, d := start(t, cfg)
	memory, err := shm.New(4 * len(d.Start))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = memory.Close() })
	if err := p.Share(memory); err != nil {
		t.Fatal(err)
	}
	return earlyProgram{p, d, wire.Floats(memory.Bytes())[:len(d.Start)]}
}

// step returns the names of the tensors that were reported early. Like a worker that adds replicas, it changes each of
// them at once, and checks that the program writes the right values once.
func (p earlyProgram) step(t *testing.T, rows int) (reported []string, err error) {
	t.Helper()
	b := batch(rows, schema(7, 3), uint64(rows))
	want := make([]float32, len(p.gradient))
	wantLoss, err := p.Gradient(p.Start, b, want)
	if err != nil {
		t.Fatal(err)
	}
	b.OnFinal = func(tensor int, loss float64) {
		first := 0
		for _, earlier := range p.Layout.Tensors[:tensor] {
			first += earlier.Size()
		}
		for i := range p.Layout.Tensors[tensor].Size() {
			p.gradient[first+i] *= 2
			want[first+i] *= 2
		}
		reported = append(reported, p.Layout.Tensors[tensor].Name)
		if loss != wantLoss {
			t.Errorf("an interim response has the loss %v, want %v", loss, wantLoss)
		}
	}
	if _, err := p.Gradient(p.Start, b, p.gradient); err != nil {
		return reported, err
	}
	if !slices.Equal(p.gradient, want) {
		t.Errorf("the gradient differs after reporting %v", reported)
	}
	return reported, nil
}

func TestPythonReportsFinishedGradients(t *testing.T) {
	for _, device := range []string{"", "cpu"} {
		p := startEarly(t, "early:Tied", "{}", device)
		if reported, err := p.step(t, 4); len(reported) > 0 || err != nil {
			t.Errorf("device %q: the first step reported %v, %v; want it only to observe", device, reported, err)
		}
		reported, err := p.step(t, 5)
		top, tied := slices.Index(reported, "top.weight"), slices.Index(reported, "tied.weight")
		if err != nil || top < 0 || tied < top || slices.Contains(reported, "unused.weight") {
			t.Errorf("device %q: reported %v, %v; want top.weight before tied.weight, and no unused tensor", device, reported, err)
		}
	}
}

func TestPythonGradientThatChangesAfterItsHook(t *testing.T) {
	for _, class := range []string{"early:Reentrant", "early:WritesData"} {
		always := startEarly(t, class, "{}", "")
		for _, rows := range []int{4, 5} {
			if reported, err := always.step(t, rows); len(reported) > 0 || err != nil {
				t.Errorf("%s reported %v, %v; want nothing", class, reported, err)
			}
		}
	}
	for _, class := range []string{"early:Reentrant", "early:AddsHook"} {
		p := startEarly(t, class, `{"records": 9}`, "")
		for _, rows := range []int{4, 5, 9, 6} {
			if reported, err := p.step(t, rows); (len(reported) > 0) != (rows == 5) || err != nil {
				t.Errorf("%s, %d records: reported %v, %v; want reports only in the second step", class, rows, reported, err)
			}
		}
	}
	later := startEarly(t, "early:HooksActivation", `{"records": 9}`, "")
	if _, err := later.step(t, 4); err != nil {
		t.Fatal(err)
	}
	if _, err := later.step(t, 9); err == nil || !strings.Contains(err.Error(), "use_reentrant=False") {
		t.Errorf("got %v, want an error with the remedy", err)
	}
}
