package onnx

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/onnxpb"
	"github.com/weir-ml/weir/test/python"
)

// seeds returns the seeds of n generated graphs. WEIR_SEED selects others.
func seeds(t *testing.T, n uint64) (list []uint64) {
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("WEIR_SEED"), "0"), 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		list = append(list, first*n+i)
	}
	return list
}

// open opens the graph as a Network does.
func (g *generated) open(t *testing.T) *Model {
	t.Helper()
	m, err := Open(g.model(nil), nil)
	if err != nil {
		t.Fatal(err)
	}
	n := &Network{graph: m, sources: mapSlice(g.inputs, func(x term) source { return source{shape: x.shape} })}
	n.learnSegments()
	return m
}

func execute(t *testing.T, m *Model, inputs []argument, records int) []float32 {
	t.Helper()
	outputs := make([]argument, 1)
	if err := func() (err error) {
		defer recoverError(&err)
		m.graph.execute(inputs, outputs, records)
		return nil
	}(); err != nil {
		t.Fatal(err)
	}
	return outputs[0].floats
}

// distance returns the largest difference, relative to the largest magnitude if that exceeds 1.
func distance(got, want []float32) (worst float64) {
	if len(got) != len(want) {
		return math.Inf(1)
	}
	scale := float64(max(1, slices.Max(want), -slices.Min(want)))
	for i := range got {
		worst = max(worst, math.Abs(float64(got[i]-want[i]))/scale)
	}
	return worst
}

// PL1: neither the other records, nor blocks, nor sharing, nor an earlier run changes a bit.
func TestPlansDependOnlyOnTheRecord(t *testing.T) {
	for _, seed := range seeds(t, 400) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			g := generate(seed)
			m, count := g.open(t), []int{2, 3, 12, 50, 270}[g.IntN(5)]
			for range 2 { // The first run of each shape is a trace.
				expanded, shared := g.records(count)
				want := execute(t, m, expanded, 0)
				for name, got := range map[string][]float32{
					"a replay": execute(t, m, expanded, 0), "blocks": execute(t, m, expanded, count),
					"shared": execute(t, m, shared, 0), "shared blocks": execute(t, m, shared, count), "their replay": execute(t, m, shared, count),
				} {
					if !bytes.Equal(raw.Bytes(got), raw.Bytes(want)) {
						t.Fatalf("%s: off by %g", name, distance(got, want))
					}
				}
				record := block{g.IntN(count), 1}
				alone := execute(t, m, mapSlice(expanded, func(a argument) argument { return argumentOf(a.tensorIn(record)) }), 1)
				if !bytes.Equal(raw.Bytes(alone), raw.Bytes(want[record.first*len(alone):][:len(alone)])) {
					t.Fatalf("record %d differs if it is alone", record.first)
				}
			}
		})
	}
}

// Folding computes each node by itself, on dense tensors, and mostly with other code.
func TestPlansMatchFoldedGraphs(t *testing.T) {
	for _, seed := range seeds(t, 400) {
		g := generate(seed)
		expanded, shared := g.records(3)
		folded, err := Open(g.model(expanded), nil)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		m := g.open(t)
		execute(t, m, shared, 0)
		if d := distance(execute(t, m, shared, 0), execute(t, folded, nil, 0)); !(d <= 1e-5) {
			t.Errorf("seed %d: off by %g", seed, d)
		}
	}
}

func TestPythonRuntimeAgreesOnGeneratedGraphs(t *testing.T) {
	var requests bytes.Buffer
	var got [][]float32
	for _, seed := range seeds(t, 400) {
		g := generate(seed)
		expanded, shared := g.records(5)
		got = append(got, execute(t, g.open(t), shared, 5))
		request := map[string]any{"model": g.model(nil), "inputs": mapSlice(expanded, func(a argument) []any { return []any{a.shape, a.floats} })}
		if err := json.NewEncoder(&requests).Encode(request); err != nil {
			t.Fatal(err)
		}
	}
	run := exec.CommandContext(t.Context(), python.With(t, "onnxruntime"), "testdata/run_graphs.py")
	run.Stdin, run.Stderr = &requests, os.Stderr
	output, err := run.Output()
	if err != nil {
		t.Fatal(err)
	}
	answers := json.NewDecoder(bytes.NewReader(output))
	for i, seed := range seeds(t, 400) {
		var want []float32
		if err := answers.Decode(&want); err != nil {
			t.Fatal(err)
		}
		if d := distance(got[i], want); !(d <= 1e-5) {
			t.Errorf("seed %d: off by %g", seed, d)
		}
	}
}

// chain returns a graph with the inputs user and item, which have 32 values each, and the given number of layers.
func chain(layers int) *generated {
	g := generate(0)
	g.graph, g.inputs = new(onnxpb.GraphProto), []term{{"item", []int{32}}, {"user", []int{32}}}
	x := g.concat(0, g.inputs...)
	for range layers {
		x = term{g.node("Relu", nil, g.node("MatMul", nil, x.name, g.weights(0.2, 0, lastOf(x.shape), 8))), []int{8}}
	}
	g.graph.Output = []*onnxpb.ValueInfoProto{floatPort(x.name, nil)}
	return g
}

func TestAllocationsDoNotGrowWithTheGraph(t *testing.T) {
	allocations := func(layers int) float64 {
		g := chain(layers)
		m := g.open(t)
		_, inputs := g.records(500)
		outputs := []argument{{floats: make([]float32, 500*8)}}
		return testing.AllocsPerRun(50, func() { m.graph.execute(inputs, outputs, 500) })
	}
	// The race detector makes a pool drop some of its elements.
	if few, many := allocations(1), allocations(100); many > few+5 {
		t.Errorf("got %v allocations with 100 layers, and %v with one", many, few)
	}
}

// PL2: the user's share of the first layer is computed from one record, and in the first block only.
func TestSharedSegmentIsMultipliedOnce(t *testing.T) {
	g := chain(1)
	m := g.open(t)
	item := argument{shape: []int{512, 32}, floats: g.values(512*32, 1, 0)}
	user := argument{shape: []int{512, 32}, floats: g.values(32, 1, 0), isShared: true}
	want := execute(t, m, []argument{item, user}, 512)

	e := newExecution()
	e.inputs, e.outputs, e.parts = []argument{item, user}, make([]argument, 1), make([][]tensor.Tensor, 1)
	for first := 0; first < 512; first += maxBlockRecords {
		e.block = block{first, maxBlockRecords}
		m.graph.runBlock(e)
		clear(user.floats)
	}
	if !slices.Equal(e.outputs[0].floats, want) {
		t.Error("the second block has read the user again")
	}
}

// dynamic returns a graph whose output is the first n elements of each record, for an n that is its second input.
func dynamic(t *testing.T) *Model {
	g := generate(0)
	g.graph, g.inputs = new(onnxpb.GraphProto), []term{{"x", []int{4}}, {"n", []int{1}}}
	end := g.node("Cast", attributes{"to": int(typeInt64)}, g.node("ReduceMax", attributes{"keepdims": 0}, "n", g.ints(0)))
	g.graph.Output = []*onnxpb.ValueInfoProto{floatPort(g.node("Neg", nil, g.node("Slice", nil, "x", g.ints(0), end, g.ints(1))), nil)}
	return g.open(t)
}

func TestShapesMayDependOnValues(t *testing.T) {
	m := dynamic(t)
	for _, n := range []int{2, 2, 3, 1, 2} {
		x := slices.Repeat([]float32{1, 2, 3, 4}, 3)
		outputs, err := m.RunRecords([]tensor.Tensor{dense([]int{3, 4}, x), dense([]int{3, 1}, slices.Repeat([]float32{float32(n)}, 3))})
		if want := slices.Repeat([]float32{-1, -2, -3}[:n], 3); err != nil || !slices.Equal(values[float32](outputs[0]), want) {
			t.Errorf("n = %d: got %v (%v), want %v", n, outputs, err, want)
		}
	}
}

func TestErrorOfAReplayNamesItsNode(t *testing.T) {
	g := generate(0)
	g.graph, g.inputs = new(onnxpb.GraphProto), []term{{"id", []int{1}}}
	rows := g.node("Gather", nil, g.weights(1, 0, 5, 3), g.node("Cast", attributes{"to": int(typeInt64)}, "id"))
	g.graph.Output = []*onnxpb.ValueInfoProto{floatPort(rows, nil)}
	m := g.open(t)
	for _, id := range []float32{4, 5, 1} {
		_, err := m.Run([]tensor.Tensor{dense([]int{1, 1}, []float32{id})})
		if (id == 5) != strings.HasPrefix(fmt.Sprint(err), "Gather: ") || (id == 5) != (err != nil) {
			t.Errorf("id %v: got %v", id, err)
		}
	}
}

func TestPlansRunConcurrently(t *testing.T) {
	g := chain(3)
	m := g.open(t)
	var running sync.WaitGroup
	for count := 1; count < 40; count++ {
		expanded, shared := g.records(1 + count%5)
		want := execute(t, g.open(t), expanded, 0)
		running.Go(func() {
			outputs := make([]argument, 1)
			m.graph.execute(shared, outputs, shared[0].shape[0])
			if !slices.Equal(outputs[0].floats, want) {
				t.Errorf("got %v, want %v", outputs[0].floats, want)
			}
		})
	}
	running.Wait()
}
