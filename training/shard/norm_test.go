package shard

import (
	"errors"
	"math"
	"slices"
	"testing"
)

// reduceOne returns the update from one constant contribution that covers all four replicas.
func reduceOne(t *testing.T, p *Partition, value float32) Update {
	t.Helper()
	if !mustPush(t, p, p.Version(), 0, 4, value) {
		t.Fatal("the step is not complete")
	}
	u := p.Reduce()
	p.Sum(&u)
	return u
}

func TestGradientClipping(t *testing.T) {
	for name, test := range map[string]struct{ clip, want float64 }{
		// 4 records and 16 values of 8: the mean gradient is 2 everywhere and has norm 8.
		"limit above the norm":   {clip: 8.5, want: 2},
		"limit at half the norm": {clip: 4, want: 1},
		"no limit":               {want: 2},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig(t, 4, 16)
			cfg.Guard = Guard{ClipNorm: test.clip}
			p := newPartition(t, cfg)
			u := reduceOne(t, p, 8)
			if norm := p.NormTerm(&u).Rounded; norm != 16*8*8 {
				t.Errorf("squared norm %v", norm)
			}
			if err := p.Settle(&u, p.NormTerm(&u).Rounded); err != nil {
				t.Fatal(err)
			}
			before := p.current.Data[0]
			mustApply(t, p, u)
			if got := float64(before-p.current.Data[0]) / 0.1; math.Abs(got-test.want) > 1e-5 { // a few roundings of values near 3
				t.Errorf("the optimizer saw a gradient of %v, want %v", got, test.want)
			}
		})
	}
}

func TestNonFiniteStepIsSkipped(t *testing.T) {
	for name, value := range map[string]float32{
		"NaN": float32(math.NaN()), "infinite": float32(math.Inf(-1)), "squares overflow": 1e30,
	} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig(t, 4, 16)
			cfg.Guard = Guard{SkipNonFinite: true}
			p := newPartition(t, cfg)
			u := reduceOne(t, p, 1)
			if err := p.Settle(&u, p.NormTerm(&u).Rounded); err != nil {
				t.Fatal(err)
			}
			mustApply(t, p, u)
			before := copyState(t, p)
			u = reduceOne(t, p, value)
			if err := p.Settle(&u, p.NormTerm(&u).Rounded); err != nil {
				t.Fatal(err)
			}
			mustApply(t, p, u)
			after := copyState(t, p)
			if after.Version != before.Version+1 || after.Skipped != 1 || before.Skipped != 0 {
				t.Errorf("version %d with %d skipped steps after version %d", after.Version, after.Skipped, before.Version)
			}
			for i := range before.Slots {
				if !slices.Equal(before.Slots[i], after.Slots[i]) {
					t.Errorf("slot %d changed", i)
				}
			}
			// The global norm decides, even if this partition's term is finite.
			u = reduceOne(t, p, 1)
			if err := p.Settle(&u, math.Inf(1)); err != nil {
				t.Fatal(err)
			}
			mustApply(t, p, u)
			if s := copyState(t, p); s.Skipped != 2 || !slices.Equal(s.Slots[0], before.Slots[0]) {
				t.Errorf("parameters changed although another partition's gradient is infinite")
			}
		})
	}
}

// Without SkipNonFinite, the same gradients fail the job.
func TestNonFiniteGradientFailsWithoutSkip(t *testing.T) {
	for name, guard := range map[string]Guard{"no guard": {}, "a limit": {ClipNorm: 1}} {
		cfg := testConfig(t, 4, 16)
		cfg.Guard = guard
		for _, value := range []float32{float32(math.NaN()), float32(math.Inf(-1)), 1e30} {
			if _, err := push(newPartition(t, cfg), 0, 0, 4, value, 1); !errors.Is(err, ErrNotFinite) {
				t.Errorf("%s, gradient %v: error %v, want ErrNotFinite", name, value, err)
			}
		}
	}
	cfg := testConfig(t, 4, 16)
	cfg.Guard = Guard{ClipNorm: 1}
	p := newPartition(t, cfg)
	u := reduceOne(t, p, 1)
	if err := p.Settle(&u, math.Inf(1)); !errors.Is(err, ErrNotFinite) {
		t.Errorf("another partition's part is infinite: error %v, want ErrNotFinite", err)
	}
}

// The test resends contributions while the step waits for the global norm.
func TestReducedStepIgnoresDuplicates(t *testing.T) {
	p := newPartition(t, testConfig(t, 4, 16))
	mustApply(t, p, reduceOne(t, p, 1))
	u := reduceOne(t, p, 2)
	for step := range uint64(2) {
		if complete, err := push(p, step, 0, 4, float32(1+step), 4); complete || err != nil {
			t.Errorf("step %d again: complete %v, %v", step, complete, err)
		}
	}
	if _, err := push(p, 1, 0, 4, 2, 99); !errors.Is(err, ErrMismatch) {
		t.Errorf("different gradient for the same replicas: got %v, want ErrMismatch", err)
	}
	if u.Gradient[0] != 2 {
		t.Errorf("the update's gradient became %v", u.Gradient[0])
	}
}

// Running averages move by a tenth of their distance, regardless of norm, clipping and optimizer.
func TestRunningAveragesBypassOptimizer(t *testing.T) {
	cfg := testConfig(t, 4, 16)
	cfg.Guard, cfg.Averages = Guard{ClipNorm: 1e-3}, 4
	p := newPartition(t, cfg)
	before := copyState(t, p)
	u := reduceOne(t, p, 8)
	if norm := p.NormTerm(&u).Rounded; norm != 12*8*8 {
		t.Errorf("squared norm %v", norm)
	}
	if err := p.Settle(&u, p.NormTerm(&u).Rounded); err != nil {
		t.Fatal(err)
	}
	if err := p.Apply(u); err != nil {
		t.Fatal(err)
	}
	after := copyState(t, p)
	for i, original := range before.Slots[0] {
		delta := original - after.Slots[0][i]
		if isAverage := i >= 12; (isAverage && math.Abs(float64(delta)-0.2) > 1e-6) || (!isAverage && delta > 1e-3) { // 8 / 4 records · 0.1
			t.Errorf("value %d moved by %v", i, delta)
		}
	}
	for _, slot := range after.Slots[1:] {
		if !slices.Equal(slot[12:], make([]float32, 4)) {
			t.Errorf("the optimizer has a state for averages: %v", slot)
		}
	}
}
