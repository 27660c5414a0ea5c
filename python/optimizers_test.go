package python_test

import (
	"encoding/json"
	"math"
	"os/exec"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/training/optim"
)

// Local training applies the same updates as the parameter servers do for one replica.
func TestPythonOptimizersMatchParameterServers(t *testing.T) {
	const steps, size = 20, 5
	specs := []optim.Spec{
		{Name: "sgd", Rate: 0.1, L1: 0.05, L2: 0.1},
		{Name: "momentum", Rate: 0.05, Momentum: 0.8, L1: 0.01, Schedule: optim.Schedule{Name: "cosine", WarmUp: 3}},
		{Name: "adagrad", Rate: 0.3, L1: 0.02, Schedule: optim.Schedule{Name: "step", Steps: 6, Factor: 0.5}},
		{Name: "adam", Rate: 0.1, WeightDecay: 0.1, L1: 0.01, Schedule: optim.Schedule{Name: "inverse_sqrt", WarmUp: 2}},
		{Name: "ftrl", Rate: 0.5, L1: 0.3, L2: 0.1},
		{Name: "replace", Rate: 1},
	}
	start := [size]float32{0.5, -1, 0, 2, 0.01}
	gradient := func(step, i int, w float32) float32 { return w - float32(math.Sin(float64(step*size+i))) }

	encoded, err := json.Marshal(specs)
	if err != nil {
		t.Fatal(err)
	}
	program := exec.Command(python.With(t, "numpy"), "-c", `
import json, sys
import numpy as np
from weir.optimizers import Optimizer

found = []
for spec in json.loads(sys.argv[1]):
    optimizer, w = Optimizer(spec, 20), np.array([0.5, -1, 0, 2, 0.01], np.float32)
    for step in range(20):
        optimizer.update(step + 1, w, w - np.sin(np.arange(step * 5, step * 5 + 5)).astype(np.float32))
    found.append(w.tolist())
print(json.dumps(found))`, string(encoded))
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

// A wrapped torch.optim optimizer produces the same parameters as an unwrapped one.
func TestPythonWrappedOptimizersMatchPyTorch(t *testing.T) {
	program := exec.Command(python.With(t, "torch"), "-c", `
import copy
import torch, weir
from weir.gang import LocalGang
import weir.loop

def train(net, optimizer, steps):
    for step in steps:
        x = torch.randn(8, 3, generator=torch.Generator().manual_seed(step))
        optimizer.zero_grad()
        (net(x) - x.sum(1, keepdim=True)).square().mean().backward()
        optimizer.step()
    return torch.cat([p.detach().reshape(-1) for p in net.parameters()])

torch.manual_seed(1)
first = torch.nn.Linear(3, 1)
for make in [
    lambda p: torch.optim.SGD(p, lr=0.1, weight_decay=0.01),
    lambda p: torch.optim.SGD(p, lr=0.05, momentum=0.9),
    lambda p: torch.optim.Adam(p, lr=0.05, betas=(0.8, 0.99), weight_decay=0.01),
    lambda p: torch.optim.AdamW(p, lr=0.05),
    lambda p: torch.optim.Adagrad(p, lr=0.3),
]:
    weir.loop.gang = LocalGang  # a new gang for each case, as in a new process
    own, other = copy.deepcopy(first), copy.deepcopy(first)
    optimizer = weir.DistributedOptimizer(make(own.parameters()))
    a, b = train(own, optimizer, optimizer.steps(30)), train(other, make(other.parameters()), range(30))
    assert torch.allclose(a, b, atol=1e-5), (make(own.parameters()), a, b)
try:
    weir.DistributedOptimizer(torch.optim.NAdam(first.parameters()))
except TypeError as error:
    print(error)`)
	program.Env = append(program.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	if out, err := program.CombinedOutput(); err != nil || !strings.HasPrefix(string(out), "NAdam: not supported by the parameter servers") {
		t.Errorf("%v\n%s", err, out)
	}
}
