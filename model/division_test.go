package model

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
)

// mailbox holds the messages of an in-memory Exchange.
type mailbox struct {
	mu      sync.Mutex // guards the fields below
	changed *sync.Cond
	posted  map[[2]int][]float32
	failure error
}

func newMailbox() *mailbox {
	m := &mailbox{posted: make(map[[2]int][]float32)}
	m.changed = sync.NewCond(&m.mu)
	return m
}

// endpoint is one shard's Exchange on a mailbox.
type endpoint struct {
	*mailbox
	shard int
}

func (e endpoint) Post(phase int, values []float32) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	name := [2]int{e.shard, phase}
	if e.posted[name] != nil {
		e.failure = fmt.Errorf("shard %d posts twice in phase %d", e.shard, phase)
	}
	e.posted[name] = slices.Clone(values)
	e.changed.Broadcast()
	return e.failure
}

func (e endpoint) Take(shard, phase int, dst []float32) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	name := [2]int{shard, phase}
	for e.posted[name] == nil && e.failure == nil {
		e.changed.Wait()
	}
	if e.failure == nil && len(e.posted[name]) != len(dst) {
		e.failure = fmt.Errorf("shard %d posted %d values in phase %d, but the receiver expects %d", shard, len(e.posted[name]), phase, len(dst))
	}
	copy(dst, e.posted[name])
	return e.failure
}

// groupGradient runs all shards of a group concurrently on a batch, each with separate buffers.
func groupGradient(t *testing.T, d *Division, workspaces []*Workspace, params []float32, b Batch) (losses []float64, grad []float32) {
	t.Helper()
	losses, grad = make([]float64, d.NumShards()), make([]float32, len(params))
	box := newMailbox()
	var running sync.WaitGroup
	for s := range d.NumShards() {
		running.Go(func() {
			first, end := d.Range(s)
			var err error
			if losses[s], err = d.Gradient(workspaces[s], s, endpoint{box, s}, slices.Clone(params[first:end]), b, grad[first:end]); err != nil {
				t.Errorf("shard %d: %v", s, err)
			}
		})
	}
	running.Wait()
	return losses, grad
}

var shardedSpecs = []Spec{
	{},
	{Layers: []Layer{{Type: "dense", Units: 9}}},
	{Loss: "mse", Layers: []Layer{{Type: "dense", Units: 8, Activation: "tanh"}, {Type: "dropout", Rate: 0.3}, {Type: "dense", Units: 2}}},
	{Layers: []Layer{{Type: "dropout", Rate: 0.5}, {Type: "dense", Units: 40, Activation: "sigmoid"}, {Type: "dense", Units: 3}, {Type: "dropout", Rate: 0.2}, {Type: "dense", Units: 21}}},
	{Layers: []Layer{{Type: "dense", Units: 200}, {Type: "dense", Units: 200, Activation: "tanh"}}}, // with a small output layer
	{Layers: []Layer{{Type: "layer_norm"}, {Type: "dense", Units: 9, Activation: "tanh"}, {Type: "layer_norm"}, {Type: "dense", Units: 4}}},
	{Layers: []Layer{{Type: "dense", Units: 6}, {Type: "cross"}, {Type: "cross", Rank: 2}, {Type: "dense", Units: 4}}},
	{Image: []int{5, 6, 2}, Layers: []Layer{
		{Type: "conv2d", Size: 2, Units: 3, Activation: "tanh"}, {Type: "max_pool", Size: 2}, {Type: "dropout", Rate: 0.1}, {Type: "conv2d", Size: 2, Units: 4, Activation: "none"},
	}},
	{LabelWeights: map[string]float32{"b": 3}, Layers: []Layer{{Type: "dense", Units: 9}, {Type: "dense", Units: 5}}},
}

// A model group reproduces the gradient, loss and digest of the unsharded model bit for bit.
func TestShardedModelMatchesUnsharded(t *testing.T) {
	for _, spec := range shardedSpecs {
		for _, p := range []Parallel{
			{},
			{Shards: 2, Split: SplitLayers},
			{Shards: 3, Split: SplitLayers},
			{Shards: 5, Split: SplitLayers},
			{Shards: 2, Split: SplitPipeline},
			{Shards: 2, Split: SplitPipeline, MicroBatches: 4},
			{Shards: 4, Split: SplitPipeline, MicroBatches: 3},
		} {
			if p.Validate(spec) != nil {
				continue
			}
			t.Run(fmt.Sprint(spec, p), func(t *testing.T) {
				rng := rand.New(rand.NewPCG(1, 2))
				classes, features := 3, 60
				if spec.Loss == "mse" {
					classes = 0
				}
				schema := schemaOf(features, classes)
				if spec.LabelWeights != nil {
					schema = schemaOf(features, 0)
					schema.Tasks = Tasks{{Name: "a", Number: true, Scale: 1}, {Name: "b", Number: true, Scale: 1}}
				}
				m, err := New(spec, schema)
				if err != nil {
					t.Fatal(err)
				}
				d, err := m.Divide(p, spec)
				if err != nil {
					t.Fatal(err)
				}
				sharded := make([]float32, m.NumParameters())
				d.Initialize(sharded[:7], 0, 5)
				d.Initialize(sharded[7:], 7, 5)
				for i := range sharded {
					sharded[i] += 0.1 * float32(rng.NormFloat64())
				}
				params := slices.Clone(d.Join(sharded))
				digest, err := d.Digest(func(dst []float32, first int) error {
					copy(dst, sharded[first:first+len(dst)])
					return nil
				})
				if err != nil || digest != m.Digest(params) {
					t.Errorf("digest %s, %v; want %s", digest, err, m.Digest(params))
				}
				spaces := make([]*Workspace, d.NumShards())
				for i := range spaces {
					spaces[i] = NewWorkspace()
				}
				want := make([]float32, len(params))
				for _, rows := range []int{11, 32, 1, 0, 2} {
					b := randomBatch(rng, m, rows)
					for rows%2 == 1 && len(b.Weights) < rows { // Odd batches are weighted.
						b.Weights = append(b.Weights, 2*rng.Float32())
					}
					loss := m.Gradient(NewWorkspace(), params, b, want)
					losses, grad := groupGradient(t, d.InOnePiece(), spaces, sharded, b)
					if !slices.Equal(d.Join(grad), want) || slices.Min(losses) != loss || slices.Max(losses) != loss {
						t.Errorf("%d records: gradient or loss differs: got losses %v, want %v", rows, losses, loss)
					}
					// Micro-batch losses are summed separately, which rounds differently.
					losses, grad = groupGradient(t, d, spaces, sharded, b)
					if !slices.Equal(d.Join(grad), want) || slices.Min(losses) != slices.Max(losses) || !(losses[0] >= loss*(1-1e-14) && losses[0] <= loss*(1+1e-14)) {
						t.Errorf("%d records in micro-batches: gradient or loss differs: got losses %v, want %v", rows, losses, loss)
					}
				}
			})
		}
	}
}

func TestShardedInitializationMatchesUnsharded(t *testing.T) {
	spec := shardedSpecs[3]
	m := mustNew(t, spec, 12, 3)
	unsharded := make([]float32, m.NumParameters())
	m.Initialize(unsharded, 0, 42)
	for _, p := range []Parallel{{Shards: 3, Split: SplitLayers}, {Shards: 3, Split: SplitPipeline}} {
		d, err := m.Divide(p, spec)
		if err != nil {
			t.Fatal(err)
		}
		divided := make([]float32, len(unsharded))
		for first := 0; first < len(divided); first += 17 {
			d.Initialize(divided[first:min(first+17, len(divided))], first, 42)
		}
		if !slices.Equal(d.Join(divided), unsharded) {
			t.Errorf("%v: initial parameters differ from the unsharded model", p)
		}
	}
}

// A failed exchange must not leave a shard blocked.
func TestShardReturnsExchangeError(t *testing.T) {
	spec := shardedSpecs[3]
	m := mustNew(t, spec, 12, 3)
	b := randomBatch(rand.New(rand.NewPCG(1, 2)), m, 8)
	failing := newMailbox()
	failing.failure = errors.New("cut")
	for _, p := range []Parallel{{Shards: 2, Split: SplitLayers}, {Shards: 2, Split: SplitPipeline, MicroBatches: 3}} {
		d, err := m.Divide(p, spec)
		if err != nil {
			t.Fatal(err)
		}
		for s := range d.NumShards() {
			first, end := d.Range(s)
			params, grad := make([]float32, end-first), make([]float32, end-first)
			if _, err := d.Gradient(NewWorkspace(), s, endpoint{failing, s}, params, b, grad); !errors.Is(err, failing.failure) {
				t.Errorf("%v, shard %d: error %v", p, s, err)
			}
		}
	}
}

func TestInvalidParallelSettings(t *testing.T) {
	layers := []Layer{{Type: "dense", Units: 4}, {Type: "layer_norm"}}
	for _, c := range []struct {
		parallel Parallel
		spec     Spec
		message  string
	}{
		{Parallel{Shards: 65}, Spec{}, "(65 shards, 0 micro-batches): at most 64"},
		{Parallel{Shards: 2}, Spec{}, `unknown split ""`},
		{Parallel{Shards: 2, Split: SplitLayers}, Spec{Layers: layers}, "layers[1]: 'split: layers' supports only dense layers, not layer_norm"},
		{Parallel{Shards: 2, Split: SplitLayers, MicroBatches: 2}, Spec{}, "micro_batches requires 'split: pipeline'"},
		{Parallel{Shards: 4, Split: SplitPipeline}, Spec{Layers: layers}, "the model has 3 including the output layer"},
		{Parallel{Shards: 2, Split: SplitPipeline, MicroBatches: 2}, Spec{Loss: "ranking", Layers: layers}, "set 'micro_batches: 1'"},
		{Parallel{Shards: 2, Split: SplitPipeline}, Spec{Layers: []Layer{{Type: "batch_norm"}}}, "layers[0]: batch_norm needs the whole batch"},
		{Parallel{Shards: 2, Split: SplitLayers}, Spec{Factors: 3}, "a model with categorical columns cannot use model_parallel"},
	} {
		if err := c.parallel.Validate(c.spec); err == nil || !strings.Contains(err.Error(), c.message) {
			t.Errorf("%+v: error %v, want %q", c.parallel, err, c.message)
		}
	}
	schema := schemaOf(2, 2)
	schema.Categories = []string{"city"}
	m, err := New(Spec{}, schema)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.Divide(Parallel{Shards: 2, Split: SplitLayers}, Spec{}); !errors.Is(err, errTableSharded) {
		t.Errorf("a model with a table: error %v", err)
	}
}

func TestBalance(t *testing.T) {
	for _, c := range []struct {
		sizes []int
		parts int
		want  []int
	}{
		{[]int{5}, 1, []int{1}},
		{[]int{1, 1, 1, 1}, 2, []int{2, 4}},
		{[]int{100, 1, 1}, 3, []int{1, 2, 3}},
		{[]int{1, 1, 100}, 3, []int{1, 2, 3}},
		{[]int{0, 0, 0}, 2, []int{2, 3}},
		{[]int{78, 0, 16, 16, 16, 1}, 3, []int{2, 5, 6}},
		{[]int{2, 3, 4, 5, 6}, 2, []int{3, 5}},
	} {
		if got := balance(c.sizes, c.parts); !slices.Equal(got, c.want) {
			t.Errorf("balance(%v, %d) = %v, want %v", c.sizes, c.parts, got, c.want)
		}
	}
}
