package shard

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/training/optim"
)

func testConfig(t testing.TB, replicas, length int) Config {
	t.Helper()
	optimizer, err := optim.New(optim.Spec{Name: "momentum", Rate: 0.1, Momentum: 0.9})
	if err != nil {
		t.Fatal(err)
	}
	return Config{Partition: 3, Partitions: 6, First: 32, End: 32 + length, Replicas: replicas, Optimizer: optimizer, VerifyVersions: true}
}

func newPartition(t testing.TB, cfg Config) *Partition {
	t.Helper()
	parameters := make([]float32, cfg.End-cfg.First)
	for i := range parameters {
		parameters[i] = float32(i%7) - 3
	}
	p, err := New(cfg, Initial(cfg, parameters))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// push adds a contribution with a constant gradient.
func push(p *Partition, step uint64, lo, hi int, value float32, digest uint64) (complete bool, err error) {
	gradient := p.Buffer()
	for i := range gradient {
		gradient[i] = value
	}
	return p.Add(Contribution{
		Name: Name{Subtree: Subtree{lo, hi}, Records: hi - lo, Loss: float64(value), Digest: digest, Source: "run/train/1/worker/0/1"},
		Step: step, Gradient: gradient,
	})
}

func mustPush(t *testing.T, p *Partition, step uint64, lo, hi int, value float32) bool {
	t.Helper()
	complete, err := push(p, step, lo, hi, value, uint64(hi))
	if err != nil {
		t.Fatal(err)
	}
	return complete
}

func TestWindowHoldsTwoVersionsUntilNextStepBegins(t *testing.T) {
	p := newPartition(t, testConfig(t, 2, 8))
	read := func(version uint64) error {
		v, err := p.Read(version)
		if err == nil {
			p.Release(v)
		}
		return err
	}
	if err := read(1); !errors.Is(err, ErrNotYet) {
		t.Errorf("version 1 at version 0: %v", err)
	}
	if mustPush(t, p, 0, 0, 1, 1) {
		t.Error("complete with one of two replicas")
	}
	if !mustPush(t, p, 0, 1, 2, 1) {
		t.Error("not complete with both replicas")
	}
	mustApply(t, p, p.Reduce())
	for version := range uint64(2) {
		if err := read(version); err != nil {
			t.Errorf("version %d at version 1: %v", version, err)
		}
	}
	mustPush(t, p, 1, 0, 1, 1)
	if err := read(0); !errors.Is(err, ErrGone) {
		t.Errorf("version 0 after the first contribution to step 1: %v", err)
	}
	if err := read(1); err != nil {
		t.Errorf("version 1 during step 1: %v", err)
	}
}

// Only replica 0 may request a checkpoint. All partitions receive its contribution, so they freeze the same version.
func TestCheckpointRequestMustCoverReplica0(t *testing.T) {
	p := newPartition(t, testConfig(t, 4, 8))
	for step, test := range []struct {
		requester Subtree
		want      bool
	}{{Subtree{0, 1}, true}, {Subtree{1, 2}, false}, {Subtree{2, 4}, false}} {
		for _, replicas := range []Subtree{{0, 1}, {1, 2}, {2, 4}} {
			gradient := p.Buffer()
			clear(gradient)
			if _, err := p.Add(Contribution{
				Name: Name{Subtree: replicas, Records: 1}, Step: uint64(step), Gradient: gradient, Freeze: replicas == test.requester,
			}); err != nil {
				t.Fatal(err)
			}
		}
		u := p.Reduce()
		if u.Freeze != test.want {
			t.Errorf("%v requested a checkpoint: got Freeze %t, want %t", test.requester, u.Freeze, test.want)
		}
		mustApply(t, p, u)
	}
}

func TestValuesAreImmutableUntilReleased(t *testing.T) {
	p := newPartition(t, testConfig(t, 1, 8))
	borrowed, err := p.Read(0)
	if err != nil {
		t.Fatal(err)
	}
	before := slices.Clone(borrowed.Data)
	for step := range uint64(4) {
		mustPush(t, p, step, 0, 1, 1)
		mustApply(t, p, p.Reduce())
	}
	if !slices.Equal(borrowed.Data, before) {
		t.Error("version 0 changed while it was being read")
	}
}

func TestCoveredContributionsAreDropped(t *testing.T) {
	p := newPartition(t, testConfig(t, 4, 8))
	mustPush(t, p, 0, 0, 2, 2)
	if mustPush(t, p, 0, 0, 1, 1) || mustPush(t, p, 0, 0, 2, 2) || mustPush(t, p, 0, 2, 3, 1) {
		t.Error("complete without replica 3")
	}
	if !mustPush(t, p, 0, 0, 4, 4) {
		t.Error("step is not complete after a contribution that covers all replicas")
	}
	u := p.Reduce()
	p.Sum(&u)
	if len(u.Contributions) != 1 || u.Records != 4 || u.Gradient[0] != 4 {
		t.Errorf("update %+v, want the one contribution of all replicas", u)
	}
}

func TestInvalidContributionsAreRejected(t *testing.T) {
	for name, test := range map[string]struct {
		prepare func(p *Partition)
		step    uint64
		lo, hi  int
		value   float32
		digest  uint64
		want    error
		text    string
	}{
		"other digest for the same subtree": {
			prepare: func(p *Partition) { push(p, 0, 0, 2, 1, 7) },
			lo:      0, hi: 2, value: 1, digest: 8, want: ErrMismatch, text: "replicas 0 to 1, training step 1, partition 3",
		},
		"other digest for the step before": {
			prepare: func(p *Partition) { push(p, 0, 0, 4, 1, 7); p.Apply(p.Reduce()) },
			lo:      0, hi: 4, value: 1, digest: 8, want: ErrMismatch, text: "replicas 0 to 3, training step 1",
		},
		"infinite gradient": {lo: 1, hi: 2, value: float32(math.Inf(1)), want: ErrNotFinite, text: "replica 1, training step 1, partition 3"},
		"step not begun":    {step: 1, lo: 0, hi: 4, want: ErrNotYet},
		"no subtree":        {lo: 1, hi: 3, text: "not a subtree"},
		"too many replicas": {lo: 4, hi: 5, text: "not a subtree"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPartition(t, testConfig(t, 4, 8))
			if test.prepare != nil {
				test.prepare(p)
			}
			_, err := push(p, test.step, test.lo, test.hi, test.value, test.digest)
			if err == nil || (test.want != nil && !errors.Is(err, test.want)) || !strings.Contains(err.Error(), test.text) {
				t.Errorf("error %v, want %v with %q", err, test.want, test.text)
			}
		})
	}
}

// Nondeterministic gradients are not compared, and the first one wins.
func TestNondeterministicGradientsAreNotCompared(t *testing.T) {
	cfg := testConfig(t, 4, 8)
	cfg.Nondeterministic = true
	p := newPartition(t, cfg)
	mustPush(t, p, 0, 0, 2, 1)
	if _, err := push(p, 0, 0, 2, 5, 8); err != nil {
		t.Error(err)
	}
	if !mustPush(t, p, 0, 2, 4, 1) {
		t.Error("the step is not complete")
	}
	if u := p.Reduce(); u.Contributions[0].Digest == 8 {
		t.Errorf("the duplicate replaced the original: %+v", u)
	}
}

func TestNewRejectsMismatchedState(t *testing.T) {
	cfg := testConfig(t, 4, 8)
	for name, slots := range map[string][][]float32{
		"no optimizer state": {make([]float32, 8)},
		"other length":       {make([]float32, 8), make([]float32, 9)},
	} {
		if _, err := New(cfg, State{Slots: slots}); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

// A worker that loses its server resends the same memory to another copy, so a borrowed gradient must not be modified,
// even by a complete step.
func TestBorrowedGradientsAreNotModified(t *testing.T) {
	for _, async := range []bool{false, true} {
		cfg := testConfig(t, 1, 8)
		cfg.Async, cfg.Tables = async, testTables(t)
		p := newPartition(t, cfg)
		tables := p.TableBuffer()
		var borrowed [][]float32
		lend := func(n int) []float32 {
			values := make([]float32, n)
			for i := range values {
				values[i] = float32(i + 1)
			}
			borrowed = append(borrowed, values)
			return values
		}
		for i, table := range cfg.Tables {
			tables[i].Resize(2, table.Dimension)
			copy(tables[i].Keys, []uint64{testKey(1), testKey(2)})
			copy(tables[i].Counts, []uint32{1, 1})
			tables[i].Lend(lend(2 * table.Dimension))
		}
		c := Contribution{Name: Name{Subtree: Subtree{0, 1}, Records: 4}, Gradient: lend(8), Borrowed: true, Tables: tables}
		if async {
			if applied, _, err := p.Push(c); !applied || err != nil {
				t.Fatal(applied, err)
			}
		} else {
			if complete, err := p.Add(c); !complete || err != nil {
				t.Fatal(complete, err)
			}
			mustApply(t, p, p.Reduce())
		}
		for _, values := range borrowed {
			for i, value := range values {
				if value != float32(i+1) {
					t.Fatalf("async %v: value %d of a borrowed gradient became %v", async, i, value)
				}
			}
		}
	}
}

// A former follower has no digests to compare a late duplicate against.
func TestFormerFollowerIgnoresLateDuplicate(t *testing.T) {
	p, primary := newPartition(t, testConfig(t, 1, 8)), newPartition(t, testConfig(t, 1, 8))
	for step := range uint64(2) {
		mustPush(t, primary, step, 0, 1, float32(step))
		u := primary.Reduce()
		primary.Sum(&u)
		copied := u
		copied.Gradient = slices.Clone(u.Gradient)
		if step == 0 {
			mustPush(t, p, 0, 0, 1, 0)
			mustApply(t, p, p.Reduce())
		} else {
			mustApply(t, p, copied)
		}
		mustApply(t, primary, u)
	}
	if _, err := push(p, 1, 0, 1, 1, 99); err != nil {
		t.Errorf("late duplicate after a replicated update: %v", err)
	}
}
