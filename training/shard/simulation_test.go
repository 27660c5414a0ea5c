package shard

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/kernel"
)

var firstSeed = flag.Uint64("seed", 0, "run only the simulation with this seed")

// TestRandomSchedulesAreDeterministic trains under random schedules: any number of workers share the replicas, die, are
// replaced, and send late, twice and in any order, and servers restart from saved state. The hash chain must equal that
// of one undisturbed worker.
func TestRandomSchedulesAreDeterministic(t *testing.T) {
	seeds := []uint64{*firstSeed}
	if *firstSeed == 0 {
		seeds = seeds[:0]
		for seed := range uint64(60) {
			seeds = append(seeds, seed+1)
		}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			s := &simulation{random: random, cfg: testConfig(t, 1+random.IntN(9), random.IntN(40))}
			s.cfg.Tables = testTables(t)[:random.IntN(4)]
			for i := range s.cfg.Tables {
				s.cfg.Tables[i].Spec = TableSpec{
					Disk: random.IntN(2) == 0, Memory: 12 << 20, AdmitAfter: random.IntN(4), ExpireAfter: random.IntN(6),
					Precision: []string{"fp32", "fp16", "bf16"}[random.IntN(3)],
				}
			}
			s.cfg.Guard.ClipNorm = float64(random.IntN(3)) / 2
			const versions = 12
			clean := newPartition(t, s.cfg)
			for range versions {
				s.contribute(t, clean, clean.Version(), Subtree{0, s.cfg.Replicas})
				mustApply(t, clean, reduceAndSettle(t, clean))
			}
			faulty, follower := newPartition(t, s.cfg), newPartition(t, s.cfg)
			for faulty.Version() < versions {
				s.step(t, faulty, follower)
				if random.IntN(4) == 0 {
					faulty = restart(t, s.cfg, faulty)
				}
			}
			if faulty.chain != clean.chain {
				t.Errorf("disturbed training has digest %x, the clean one %x", faulty.chain, clean.chain)
			}
			if !slices.Equal(faulty.Digests(), clean.Digests()) || !slices.Equal(follower.Digests(), clean.Digests()) {
				t.Error("the three runs have different tables")
			}
			if follower.chain != clean.chain {
				t.Errorf("the follower of the updates has digest %x, the clean one %x", follower.chain, clean.chain)
			}
		})
	}
}

type simulation struct {
	random *rand.Rand
	cfg    Config
}

// step adds contributions until one training step is complete.
func (s *simulation) step(t *testing.T, p, follower *Partition) {
	for {
		// A worker may own any set of replicas, and the sets may overlap after a fault.
		owned := s.random.Uint64()
		cover := Cover(s.cfg.Replicas, func(r int) bool { return owned>>r&1 == 1 })
		s.random.Shuffle(len(cover), func(i, j int) { cover[i], cover[j] = cover[j], cover[i] })
		for _, subtree := range cover {
			if s.random.IntN(5) == 0 {
				break // The worker dies before it sends the rest.
			}
			if version := p.Version(); version > 0 && s.random.IntN(5) == 0 {
				s.resend(t, p, version-1, subtree)
			}
			if s.contribute(t, p, p.Version(), subtree) {
				u := reduceAndSettle(t, p)
				copied := copyOf(p, u)
				mustApply(t, p, u)
				mustApply(t, follower, copied)
				return
			}
		}
	}
}

// copyOf returns an update as a follower receives it.
func copyOf(p *Partition, u Update) Update {
	copied := u
	p.Sum(&copied) // Sum only the copy, so that the original exercises blockwise summing in Apply.
	copied.Gradient = slices.Clone(copied.Gradient)
	copied.Tables = nil
	for _, table := range u.Tables {
		copied.Tables = append(copied.Tables, RowGradients{
			Keys: slices.Clone(table.Keys), Counts: slices.Clone(table.Counts), Values: slices.Clone(table.Values),
		})
	}
	return copied
}

func mustApply(t testing.TB, p *Partition, u Update) {
	t.Helper()
	if err := p.Apply(u); err != nil {
		t.Fatal(err)
	}
}

// reduceAndSettle reduces and settles a step as if p were the only partition.
func reduceAndSettle(t *testing.T, p *Partition) Update {
	t.Helper()
	u := p.Reduce()
	if p.cfg.Guard.Active() {
		p.Sum(&u)
	}
	if err := p.Settle(&u, p.NormTerm(&u).Rounded); err != nil {
		t.Fatal(err)
	}
	return u
}

// resend resends a contribution to an earlier step, if its version is still readable.
func (s *simulation) resend(t *testing.T, p *Partition, step uint64, subtree Subtree) {
	if v, err := p.Read(step); err == nil {
		p.Release(v)
		s.contribute(t, p, step, subtree)
	}
}

// contribute computes the gradient of a subtree from the version that the step reads, and adds it.
func (s *simulation) contribute(t *testing.T, p *Partition, step uint64, subtree Subtree) (complete bool) {
	t.Helper()
	v, err := p.Read(step)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Release(v)
	c := Fold(subtree, func(node Subtree) (Contribution, bool) {
		if node.numLeaves() > 1 {
			return Contribution{}, false
		}
		c := replicaGradient(step, node.Lo, v.Data)
		c.Tables = replicaRows(t, p, step, node.Lo)
		return c, true
	}, func(left, right Contribution) Contribution {
		kernel.Add(left.Gradient, right.Gradient)
		left.Tables = mergeAll(s.cfg.Tables, left.Tables, right.Tables)
		left.Records += right.Records
		left.Loss += right.Loss
		return left
	})
	c.Subtree, c.Step, c.Source = subtree, step, "run/train/1/worker/0/1"
	for _, b := range c.Gradient {
		c.Digest = c.Digest*31 + uint64(int64(b*1e6))
	}
	complete, err = p.Add(c)
	if err != nil {
		t.Fatal(err)
	}
	return complete
}

// replicaGradient returns a pseudorandom function of step, replica and parameters, whose sums depend on the order of
// addition.
func replicaGradient(step uint64, replica int, parameters []float32) Contribution {
	random := rand.New(rand.NewPCG(step, uint64(replica)))
	c := Contribution{Name: Name{Records: 1 + random.IntN(3), Loss: random.Float64()}, Gradient: make([]float32, len(parameters))}
	for i, w := range parameters {
		c.Gradient[i] = w * (random.Float32() - 0.4)
	}
	return c
}

func restart(t *testing.T, cfg Config, p *Partition) *Partition {
	t.Helper()
	restarted, err := New(cfg, copyState(t, p))
	if err != nil {
		t.Fatal(err)
	}
	return restarted
}
