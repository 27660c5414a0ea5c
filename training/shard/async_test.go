package shard

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/training/optim"
)

// TestEveryGradientIsAppliedOnce sends steps late, twice and from several workers, and restores the partition from
// saved states. With a learning rate of R, a gradient of 1 subtracts exactly 1 from every parameter, so the values
// count the updates.
func TestEveryGradientIsAppliedOnce(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			replicas := 1 + random.IntN(5)
			optimizer, err := optim.New(optim.Spec{Name: "sgd", Rate: float32(replicas)})
			if err != nil {
				t.Fatal(err)
			}
			cfg := Config{Partitions: 1, End: 3, Replicas: replicas, Optimizer: optimizer.Async(replicas), Async: true}
			p, err := New(cfg, Initial(cfg, make([]float32, 3)))
			if err != nil {
				t.Fatal(err)
			}
			state := copyState(t, p)
			for range 300 {
				// Replicas at the same step are pushed as a sum, and others one at a time.
				nodes := Cover(replicas, func(r int) bool { return random.IntN(2) == 0 })
				if len(nodes) == 0 {
					continue
				}
				node := nodes[random.IntN(len(nodes))]
				marks := p.Marks()[node.Lo:node.Hi]
				if slices.Min(marks) != slices.Max(marks) {
					node.Hi = node.Lo + 1
				}
				step := marks[0] - min(marks[0], uint64(random.IntN(3))) // the next step, or a duplicate
				before := slices.Clone(p.Marks())
				borrowed := p.Newest()
				values := slices.Clone(borrowed.Data)
				applied, newVersion, err := p.Push(onesContribution(p, node, step))
				if err != nil || applied != (step == before[node.Lo]) || newVersion != (slices.Min(p.Marks()) > slices.Min(before)) {
					t.Fatalf("step %d of %v at %v: applied %v, new version %v, %v", step, node, before, applied, newVersion, err)
				}
				if !slices.Equal(values, borrowed.Data) {
					t.Fatal("values changed while they were being read")
				}
				p.Release(borrowed)
				switch random.IntN(20) {
				case 0:
					state = copyState(t, p)
				case 1:
					if p, err = New(cfg, state); err != nil {
						t.Fatal(err)
					}
					state = copyState(t, p) // The partition owns the old state now.
				}
				checkCount(t, p)
			}
		})
	}
}

func onesContribution(p *Partition, replicas Subtree, step uint64) Contribution {
	gradient := p.Buffer()
	for i := range gradient {
		gradient[i] = 1
	}
	return Contribution{Name: Name{Subtree: replicas, Records: 1}, Step: step, Gradient: gradient}
}

// checkCount compares the marks with the number of updates in the values.
func checkCount(t *testing.T, p *Partition) {
	t.Helper()
	total := uint64(0)
	for _, mark := range p.Marks() {
		total += mark
	}
	if p.Version() != slices.Min(p.Marks()) {
		t.Fatalf("version %d with marks %v", p.Version(), p.Marks())
	}
	for _, value := range p.Newest().Data {
		if value != -float32(total) {
			t.Fatalf("%v updates are in the values, %d in the marks", -value, total)
		}
	}
	p.Release(p.current)
}

func TestPushRejectsGaps(t *testing.T) {
	cfg := testConfig(t, 2, 4)
	cfg.Async = true
	p := newPartition(t, cfg)
	if _, _, err := p.Push(onesContribution(p, Subtree{1, 2}, 1)); err == nil || !strings.Contains(err.Error(), "step 2 of replica 1") {
		t.Errorf("step 2 before step 1: %v", err)
	}
	if _, _, err := p.Push(onesContribution(p, Subtree{1, 2}, 0)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := p.Push(onesContribution(p, Subtree{0, 2}, 0)); err == nil {
		t.Error("Push accepted a sum that was partly applied")
	}
}
