package shard

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/optim"
)

// HP3, HP4: a partition whose steps are ordinary, in place or resident at random equals one that takes only ordinary steps,
// also in the snapshots that are open meanwhile.
func TestStepsInPlaceGiveTheSameBits(t *testing.T) {
	for seed := range uint64(36) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			cfg := testConfig(t, 1+random.IntN(5), []int{7, 64, 17*blockValues + 5}[seed%3])
			cfg.VerifyVersions, cfg.Tables = false, testTables(t)[seed/3%3:][:1]
			if seed%4 == 0 {
				var err error
				if cfg.Tables[0].Optimizer, err = optim.ForRows(optim.Spec{Name: "rowwise_adagrad", Rate: 0.1, Epsilon: 1e-8}); err != nil {
					t.Fatal(err)
				}
			}
			want, got := newPartition(t, cfg), newPartition(t, cfg)
			w := newHostingWorker(got)
			var snapshots [][2]*Frozen
			for step := range uint64(25) {
				all := randomContributions(t, want, step)
				w.step(t, all, random.IntN(4))
				applyOrdinarily(t, want, all)
				if got.SquaredNorm() != want.SquaredNorm() || Checksum(w.parameters) != Checksum(want.current.Data) {
					t.Fatalf("step %d has another norm or other parameters", step)
				}
				switch random.IntN(6) {
				case 0:
					snapshots = append(snapshots, [2]*Frozen{got.Freeze(), want.Freeze()})
				case 1:
					if !slices.Equal(got.Digests(), want.Digests()) {
						t.Fatalf("step %d has other digests", step)
					}
				case 2:
					if g, w := replicaRows(t, got, step+1, 0), replicaRows(t, want, step+1, 0); Checksum(g[0].Values) != Checksum(w[0].Values) {
						t.Fatalf("step %d has other rows", step)
					}
				}
			}
			for _, pair := range append(snapshots, [2]*Frozen{got.Freeze(), want.Freeze()}) {
				if got, want := describeSnapshot(t, pair[0]), describeSnapshot(t, pair[1]); got != want {
					t.Fatalf("the snapshot of version %d is\n%s\nwant\n%s", pair[1].Version, got, want)
				}
			}
		})
	}
}

// A late duplicate of a direct contribution has a digest, which the original lacks.
func TestDuplicateOfADirectContributionIsNoMismatch(t *testing.T) {
	cfg := testConfig(t, 1, 8)
	cfg.Tables = testTables(t)[:1]
	p := newPartition(t, cfg)
	all := randomContributions(t, p, 0)
	newHostingWorker(p).step(t, all, 1)
	late := all[0].Name
	late.Digest = 7
	if isDuplicate, err := p.IsDuplicate(0, &late); !isDuplicate || err != nil {
		t.Errorf("got %v, %v", isDuplicate, err)
	}
	late.Loss++
	if _, err := p.IsDuplicate(0, &late); err == nil {
		t.Error("another loss is no mismatch")
	}
}

func randomContributions(t *testing.T, p *Partition, step uint64) (all []Contribution) {
	for replica := range p.cfg.Replicas {
		c := replicaGradient(step, replica, p.current.Data)
		c.Subtree, c.Step, c.Tables = Subtree{replica, replica + 1}, step, replicaRows(t, p, step, replica)
		for i, key := range c.Tables[0].Keys {
			c.Tables[0].Counts[i] = sparse.StepCount(c.Tables[0].Counts[i], sparse.Owner(key>>40%3))
			if key == testKey(0) { // Its first value stays -0 only if the replicas without it add -0.
				c.Tables[0].Values[i*p.tables[0].Dimension] = float32(math.Copysign(0, -1))
			}
		}
		all = append(all, c)
	}
	return all
}

func cloneContribution(c Contribution) Contribution {
	rows := c.Tables[0]
	c.Gradient = slices.Clone(c.Gradient)
	c.Tables = []RowGradients{{Keys: slices.Clone(rows.Keys), Counts: slices.Clone(rows.Counts), Values: slices.Clone(rows.Values)}}
	return c
}

func applyOrdinarily(t *testing.T, p *Partition, all []Contribution) {
	for _, c := range all {
		if _, err := p.Add(cloneContribution(c)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := p.ApplyAndMeasure(p.Reduce()); err != nil {
		t.Fatal(err)
	}
}

// hostingWorker owns the memory that a partition updates in place.
type hostingWorker struct {
	*Partition
	parameters []float32
	table      Resident
}

func newHostingWorker(p *Partition) *hostingWorker {
	w := &hostingWorker{Partition: p, parameters: slices.Clone(p.current.Data), table: Resident{Keys: []uint64{5}}} // Another partition has that key.
	for i := range 22 {
		w.table.Keys = append(w.table.Keys, testKey(i))
	}
	w.table.Values = make([]float32, len(w.table.Keys)*p.tables[0].Dimension)
	return w
}

// step takes an ordinary step in mode 0, one in place in mode 1, and otherwise one with a resident table.
func (w *hostingWorker) step(t *testing.T, all []Contribution, mode int) {
	if mode == 0 {
		applyOrdinarily(t, w.Partition, all)
		copy(w.parameters, w.current.Data)
		return
	}
	var own []Contribution
	var resident []ResidentGradient
	for _, c := range all {
		c = cloneContribution(c)
		if mode > 1 {
			resident, c.Tables[0] = append(resident, w.residentGradient(&c.Tables[0])), RowGradients{}
		}
		own = append(own, c)
	}
	if err := w.AddAll(own); err != nil {
		t.Fatal(err)
	}
	u := w.Reduce()
	u.InPlace = &InPlace{Values: w.parameters, Parts: 3, Split: func(parts int, do func(int)) {
		for part := range parts {
			do(parts - 1 - part)
		}
	}}
	if mode > 1 {
		w.LoadResident(&w.table)
		w.SumResident(&u, resident)
	}
	if _, err := w.ApplyAndMeasure(u); err != nil {
		t.Fatal(err)
	}
}

func (w *hostingWorker) residentGradient(rows *RowGradients) ResidentGradient {
	g, d := ResidentGradient{Positions: make([]uint32, len(w.table.Keys))}, w.tables[0].Dimension
	g.Resize(len(rows.Keys), d)
	copy(g.Counts[1:], rows.Counts)
	copy(g.Values[d:], rows.Values)
	for i, key := range rows.Keys {
		g.Positions[slices.Index(w.table.Keys, key)] = uint32(1 + i)
	}
	return g
}

// describeSnapshot lists the rows in key order, because a resident table creates them in another order.
func describeSnapshot(t *testing.T, f *Frozen) (text string) {
	defer f.Close()
	values := make([]float32, f.partition.Len())
	for slot := range f.Slots() {
		f.Read(values, slot, 0)
		text += fmt.Sprintf("slot %x\n", Checksum(values))
	}
	var rows sparse.Rows
	if _, err := f.Rows(&rows, 0, 0, 100); err != nil {
		t.Fatal(err)
	}
	var lines []string
	for i, key := range rows.Keys {
		lines = append(lines, fmt.Sprintf("%x: count %x, used %d, %v\n", key, rows.Counts[i], rows.Used[i], rows.Row(i)))
	}
	return text + fmt.Sprint(slices.SortedFunc(slices.Values(lines), cmp.Compare))
}
