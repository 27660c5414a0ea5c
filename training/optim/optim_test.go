package optim

import (
	"math"
	"strings"
	"testing"
)

func TestSpecErrorsNameTheField(t *testing.T) {
	nan := float32(math.NaN())
	for _, test := range []struct {
		spec Spec
		want string
	}{
		{Spec{Name: "sgd", Rate: 0.1}, ""},
		{Spec{Name: "momentum", Rate: 0.1}, ""},
		{Spec{Name: "momentum", Rate: 0.1, Momentum: 0.5}, ""},
		{Spec{Name: "adagrad", Rate: 0.1, Epsilon: 1e-6, WeightDecay: 0.01}, ""},
		{Spec{Name: "adam", Rate: 0.1, Schedule: Schedule{Name: "cosine", WarmUp: 10, Steps: 100}}, ""},
		{Spec{Rate: 0.1}, `unknown name ""`},
		{Spec{Name: "adma", Rate: 0.1}, `unknown name "adma" (available: sgd, momentum, adagrad, adam, ftrl)`},
		{Spec{Name: "sgd"}, "rate must be a number greater than 0"},
		{Spec{Name: "sgd", Rate: -1}, "rate must be a number greater than 0"},
		{Spec{Name: "sgd", Rate: nan}, "rate must be a number greater than 0"},
		{Spec{Name: "sgd", Rate: 0.1, Momentum: 0.9}, "sgd does not accept momentum (supported by: momentum)"},
		{Spec{Name: "momentum", Rate: 0.1, Epsilon: 0.9}, "momentum does not accept epsilon (supported by: adagrad, adam, rowwise_adagrad)"},
		{Spec{Name: "momentum", Rate: 0.1, Momentum: 1}, "momentum must be greater than 0 and less than 1, got 1"},
		{Spec{Name: "momentum", Rate: 0.1, Momentum: nan}, "momentum must be greater than 0"},
		{Spec{Name: "adam", Rate: 0.1, Beta2: -1}, "beta2 must be greater than 0"},
		{Spec{Name: "adam", Rate: 0.1, WeightDecay: 10}, "weight_decay must be at least 0 and below 1/learning_rate"},
		{Spec{Name: "ftrl", Rate: 0.1, L1: 5}, ""},
		{Spec{Name: "ftrl", Rate: 0.1, L2: -5}, "l2 must be at least 0, got -5"},
		{Spec{Name: "adam", Rate: 0.1, L1: 1, L2: 100}, ""},
		{Spec{Name: "adam", Rate: 0.1, L1: nan}, "l1 must be at least 0"},
		{Spec{Name: "sgd", Rate: 0.1, L2: 10}, "l2 must be below 1/learning_rate"},
		{Spec{Name: "adam", Rate: 0.1, Beta: 1}, "adam does not accept beta (supported by: ftrl)"},
		{Spec{Name: "ftrl", Rate: 0.1, Beta: -1}, "beta must be a number greater than 0"},
		{Spec{Name: "sgd", Rate: 0.1, Schedule: Schedule{Name: "step"}}, "the 'step' schedule requires 'steps'"},
		{Spec{Name: "sgd", Rate: 0.1, Schedule: Schedule{Steps: 5}}, "'steps' applies only to the 'step' and 'cosine' schedules"},
		{Spec{Name: "sgd", Rate: 0.1, Schedule: Schedule{Name: "cosin"}}, `schedule: unknown name "cosin"`},
		{Spec{Name: "sgd", Rate: 0.1, Schedule: Schedule{Name: "step", Steps: 5, Factor: 2}}, "'factor' applies only to the 'step' schedule"},
		{Spec{Name: "sgd", Rate: 0.1, Schedule: Schedule{WarmUp: -1}}, "warm_up must be at least 0"},
	} {
		_, err := New(test.spec)
		if (err == nil) != (test.want == "") || (err != nil && !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%+v: error %v, want %q", test.spec, err, test.want)
		}
	}
}

// TestThreeUpdates starts from w = (1, -2) and applies the gradients below. The expected values were computed
// independently in float64 from the papers' formulas; for example, 1 - 4/2/√16 + 1/2/√17 - 2/2/√21 for adagrad. The
// tolerance covers a few float32 roundings.
func TestThreeUpdates(t *testing.T) {
	for name, test := range map[string]struct {
		spec  Spec
		slots int
		want  [2]float64
	}{
		"sgd":      {Spec{Name: "sgd", Rate: 0.5}, 0, [2]float64{-1.5, -1.25}},
		"momentum": {Spec{Name: "momentum", Rate: 0.1}, 1, [2]float64{-0.094, -2.066}},
		"adagrad":  {Spec{Name: "adagrad", Rate: 0.5}, 1, [2]float64{0.4030499, -2.2550855}},
		"adam":     {Spec{Name: "adam", Rate: 0.1}, 2, [2]float64{0.7925058, -2.1584956}},
		"ftrl":     {Spec{Name: "ftrl", Rate: 0.5, L1: 0.5, L2: 0.25}, 2, [2]float64{0.5298228, -2.0000547}},
		// AdamW: w shrinks by rate·decay = 2% before each update.
		"adam with decay": {Spec{Name: "adam", Rate: 0.1, WeightDecay: 0.2}, 2, [2]float64{0.7385967, -2.0350553}},
		// w := soft(w - rate·(g + l2·w), l1·rate) with the per-parameter rate, which is 1/(1-0.9) times higher for the
		// l1 of momentum.
		"sgd with l1 and l2":      {Spec{Name: "sgd", Rate: 0.5, L1: 0.5, L2: 0.25}, 0, [2]float64{-0.7636719, 0}},
		"momentum with l1 and l2": {Spec{Name: "momentum", Rate: 0.1, L1: 0.5, L2: 0.25}, 1, [2]float64{0, -0.3292187}},
		"adagrad with l1 and l2":  {Spec{Name: "adagrad", Rate: 0.5, L1: 0.5, L2: 0.25}, 1, [2]float64{0.2148244, -0.9321239}},
		"adam with l1 and l2":     {Spec{Name: "adam", Rate: 0.1, L1: 0.5, L2: 0.25}, 2, [2]float64{0.7362987, -1.8450600}},
		// The rates are 0.25, 0.5 and 0.05.
		"sgd with a schedule": {Spec{Name: "sgd", Rate: 0.5, Schedule: Schedule{Name: "step", WarmUp: 2, Steps: 9}}, 0, [2]float64{-0.5, -1}},
	} {
		o, err := New(test.spec)
		if err != nil {
			t.Fatal(err)
		}
		if o.Slots() != test.slots {
			t.Errorf("%s: %d slots, want %d", name, o.Slots(), test.slots)
		}
		w, state := []float32{1, -2}, make([][]float32, o.Slots())
		for i := range state {
			state[i] = make([]float32, len(w))
		}
		for i, g := range [][]float32{{4, 1}, {-1, 0.5}, {2, -3}} {
			o.Update(uint64(i+1), w, state, g)
		}
		for i := range w {
			if math.Abs(float64(w[i])-test.want[i]) > 1e-6 {
				t.Errorf("%s: w = %v, want %v", name, w, test.want)
			}
		}
	}
}

// The expected values are computed by hand: s = mean of g², w -= 0.5·g/√s.
func TestRowwiseAdagradUsesOneRatePerRow(t *testing.T) {
	spec := Spec{Name: "rowwise_adagrad", Rate: 0.5}
	if _, err := New(spec); err == nil || !strings.Contains(err.Error(), "does not apply to dense parameters") {
		t.Errorf("for dense parameters: error %v", err)
	}
	o, err := ForRows(spec)
	if err != nil {
		t.Fatal(err)
	}
	w, s := []float32{1, 2, 3, 4}, make([]float32, 2*o.StateOf(2))
	step := o.Step(0, 1)
	step.UpdateRows(2, w, [][]float32{s}, []float32{1, 7, 0, -2})
	if want := []float32{1 - 0.1, 2 - 0.7, 3, 4 + float32(math.Sqrt2)/2}; s[0] != 25 || s[1] != 2 || !approxEqual(w, want) {
		t.Errorf("rows %v with state %v, want %v with 25 and 2", w, s, want)
	}
}

// The minimum of (w - a)²/2 + l1·|w| + l2·w²/2 is at (a - l1)/(1 + l2), or at 0 if a ≤ l1. Every optimizer must find
// it, in the second case exactly.
func TestRegularizationAgreesAcrossOptimizers(t *testing.T) {
	for _, name := range []string{"sgd", "momentum", "adagrad", "rowwise_adagrad", "adam"} {
		o, err := ForRows(Spec{Name: name, Rate: 0.05, L1: 0.25, L2: 0.5, Schedule: Schedule{Name: "cosine", Steps: 5000}})
		if err != nil {
			t.Fatal(err)
		}
		w, state := []float32{-1, 0.5}, make([][]float32, o.Slots())
		for i := range state {
			state[i] = make([]float32, len(w))
		}
		for version := range uint64(5000) {
			step := o.Step(0, version+1)
			step.UpdateRows(1, w, state, []float32{w[0] - 1, w[1] - 0.2})
		}
		if math.Abs(float64(w[0])-0.5) > 1e-3 || w[1] != 0 {
			t.Errorf("%s ends at %v, want 0.5 and 0", name, w)
		}
	}
}

// The first row has g + l2·w = (3, 4), so s = 12.5. The second row has no gradient.
func TestRowwiseAdagradRegularization(t *testing.T) {
	o, err := ForRows(Spec{Name: "rowwise_adagrad", Rate: 0.5, L1: 2, L2: 1})
	if err != nil {
		t.Fatal(err)
	}
	w, s := []float32{1, 2, 0, 0}, make([]float32, 2)
	step := o.Step(0, 1)
	step.UpdateRows(2, w, [][]float32{s}, []float32{2, 2, 0, 0})
	rate := 0.5 / float32(math.Sqrt(12.5))
	if want := []float32{1 - float32(rate*5), 2 - float32(rate*6), 0, 0}; s[0] != 12.5 || !approxEqual(w, want) {
		t.Errorf("rows %v with state %v, want %v with 12.5", w, s, want)
	}
}

func approxEqual(got, want []float32) bool {
	for i := range want {
		if math.Abs(float64(got[i]-want[i])) > 1e-6 {
			return false
		}
	}
	return true
}

// A cosine schedule without Steps spans the whole job. Other schedules are unchanged.
func TestCosineScheduleSpansWholeJob(t *testing.T) {
	open := Schedule{Name: "cosine", WarmUp: 10}
	if _, err := New(Spec{Name: "sgd", Rate: 0.1, Schedule: open}); err == nil {
		t.Error("New accepted a cosine schedule without steps")
	}
	bounded := open.Over(110)
	if end, ok := bounded.End(); end != 110 || !ok {
		t.Errorf("%+v ends at %d", bounded, end)
	}
	if first, last := bounded.multiplier(11), bounded.multiplier(110); first != 1 || last <= 0 || last > 0.001 {
		t.Errorf("the rate falls from %v to %v", first, last)
	}
	for _, s := range []Schedule{{Name: "cosine", Steps: 40}, {Name: "step", Steps: 40}, {}} {
		if got := s.Over(110); got != s {
			t.Errorf("%+v became %+v", s, got)
		}
	}
	if short := open.Over(5); short.Steps != 1 {
		t.Errorf("a warm-up that is longer than the training leaves %+v", short)
	}
}

// TestSchedules compares the schedules with the papers' formulas, evaluated with package math.
func TestSchedules(t *testing.T) {
	const warmUp, steps = 4, 20
	for name, want := range map[string]func(n float64) float64{
		"constant":     func(float64) float64 { return 1 },
		"step":         func(n float64) float64 { return math.Pow(0.1, math.Floor(n/steps)) },
		"cosine":       func(n float64) float64 { return (1 + math.Cos(math.Pi*min(n/steps, 1))) / 2 },
		"inverse_sqrt": func(n float64) float64 { return math.Sqrt(warmUp / (warmUp + n)) },
	} {
		s := Schedule{Name: name, WarmUp: warmUp, Steps: steps}
		for version := uint64(1); version < 100; version++ {
			fraction := want(float64(version) - warmUp - 1)
			if version <= warmUp {
				fraction = float64(version) / warmUp
			}
			if got := s.multiplier(version); math.Abs(got-fraction) > 1e-9 {
				t.Errorf("%s: version %d has %v of the rate, want %v", name, version, got, fraction)
			}
		}
	}
}
