package python_test

import (
	_ "embed"
	"encoding/json"
	"math"
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/training/optim"
)

//go:embed testdata/optimizer_updates.py
var updatesScript string

// Local training applies the same updates as the parameter servers do for one replica.
func TestPythonOptimizersMatchParameterServers(t *testing.T) {
	const steps, size = 20, 5
	specs := []optim.Spec{
		{Name: "sgd", Rate: 0.1, L1: 0.05, L2: 0.1},
		{Name: "momentum", Rate: 0.05, Momentum: 0.8, L1: 0.01, Schedule: optim.Schedule{Name: "cosine", WarmUp: 3}},
		{Name: "adagrad", Rate: 0.3, L1: 0.02, Schedule: optim.Schedule{Name: "step", Steps: 6, Factor: 0.5}},
		{Name: "adam", Rate: 0.1, WeightDecay: 0.1, L1: 0.01, Schedule: optim.Schedule{Name: "inverse_sqrt", WarmUp: 2}},
		{Name: "ftrl", Rate: 0.5, L1: 0.3, L2: 0.1},
		{Name: "ftrl", Rate: 0.5, L1: 0.3, WeightDecay: 0.1, Schedule: optim.Schedule{Name: "cosine", WarmUp: 3, Steps: 12}},
		{Name: "replace", Rate: 1},
	}
	start := [size]float32{0.5, -1, 0, 2, 0.01}
	gradient := func(step, i int, w float32) float32 { return w - float32(math.Sin(float64(step*size+i))) }

	encoded, err := json.Marshal(specs)
	if err != nil {
		t.Fatal(err)
	}
	program := exec.Command(python.With(t, "numpy"), "-c", updatesScript, string(encoded))
	program.Env = append(program.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	out, err := program.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var found [][]float32
	if err := json.Unmarshal(out, &found); err != nil {
		t.Fatal(err)
	}
	for n, spec := range specs {
		spec.Schedule = spec.Schedule.Over(steps)
		o, err := optim.New(spec)
		if err != nil {
			t.Fatal(err)
		}
		w, state, g := start, make([][]float32, o.Slots()), make([]float32, size)
		for i := range state {
			state[i] = make([]float32, size)
		}
		for step := range steps {
			for i := range g {
				g[i] = gradient(step, i, w[i])
			}
			o.Update(uint64(step+1), w[:], state, g)
		}
		for i := range w {
			if difference := math.Abs(float64(w[i] - found[n][i])); !(difference < 1e-5) {
				t.Errorf("%s: parameter %d is %g on servers and %g in Python", spec.Name, i, w[i], found[n][i])
			}
		}
	}
}
