package optim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// Spec declares an optimizer and its hyperparameters. Zero fields take the defaults of Settings.
type Spec struct {
	// Name is "sgd", "momentum", "adagrad", "adam", "ftrl" or, for the rows of tables, "rowwise_adagrad".
	Name string `json:"name"`
	// Rate is the learning rate, greater than 0.
	Rate float32 `json:"rate"`
	// Momentum is the decay rate of the velocity, in (0, 1).
	Momentum float32 `json:"momentum,omitempty"`
	// Beta1 and Beta2 are adam's decay rates for the running means of the gradient and its square, in (0, 1).
	Beta1 float32 `json:"beta1,omitempty"`
	Beta2 float32 `json:"beta2,omitempty"`
	// Epsilon keeps adagrad and adam from dividing by 0.
	Epsilon float32 `json:"epsilon,omitempty"`
	// Beta bounds the initial per-parameter rates of ftrl. It is greater than 0.
	Beta float32 `json:"beta,omitempty"`
	// L1 and L2 are regularization strengths, at least 0; see Optimizer.Update. For ftrl they are relative to the sum
	// of all gradients so far, not to their mean.
	L1 float32 `json:"l1,omitempty"`
	L2 float32 `json:"l2,omitempty"`
	// WeightDecay shrinks every parameter by WeightDecay·Rate in each training step. It is in [0, 1/Rate).
	WeightDecay float32 `json:"weight_decay,omitempty"`
	// Schedule varies the rate during training.
	Schedule Schedule `json:"schedule,omitzero"`
	// Earlier is nil unless the job is a fork that changed the rate or the schedule.
	Earlier *Earlier `json:"-"`
}

// settings has each optimizer's hyperparameters other than the rate, with the defaults of the papers and of other
// libraries.
var settings = map[string]map[string]float64{
	"sgd":      {},
	"momentum": {"momentum": 0.9},
	"adagrad":  {"epsilon": 1e-10},
	"adam":     {"beta1": 0.9, "beta2": 0.999, "epsilon": 1e-8},
	"ftrl":     {"beta": 1},

	rowwiseAdagrad: {"epsilon": 1e-10},
	replace:        {},
}

const (
	rowwiseAdagrad = "rowwise_adagrad"
	// replace overwrites the values with the mean gradient. Scripts use it to compute sums across replicas.
	replace = "replace"
	// negativeZero is the bit pattern of -0, which replace treats as "keep the value". A sum is -0 only if all its
	// terms are.
	negativeZero = 1 << 31
)

// Settings returns an optimizer's hyperparameters other than the rate, with their defaults. ok is false for an unknown
// optimizer.
func Settings(name string) (defaults map[string]float64, ok bool) {
	defaults, ok = settings[name]
	return maps.Clone(defaults), ok
}

// specificFields returns, by name, the fields that only some optimizers accept.
func (s *Spec) specificFields() map[string]*float32 {
	return map[string]*float32{
		"momentum": &s.Momentum, "beta1": &s.Beta1, "beta2": &s.Beta2, "epsilon": &s.Epsilon, "beta": &s.Beta,
	}
}

// withDefaults returns s with the defaults filled in.
func (s Spec) withDefaults() Spec {
	fields := s.specificFields()
	for name, value := range settings[s.Name] {
		if *fields[name] == 0 {
			*fields[name] = float32(value)
		}
	}
	return s
}

// RateAt returns the learning rate of a training step, counted from 1.
func (s Spec) RateAt(step uint64) float32 {
	return s.rateAt(step)
}

func (s *Spec) rateAt(step uint64) float32 {
	rate, schedule := s.rateOf(step)
	return float32(float64(rate) * schedule.multiplier(step))
}

// Validate returns an error that names the first invalid field.
func (s Spec) Validate() error {
	known, ok := settings[s.Name]
	if !ok && !s.IsTorch() {
		return fmt.Errorf("optimizer: unknown name %q (available: sgd, momentum, adagrad, adam, ftrl)", s.Name)
	}
	if !(s.Rate > 0) || math.IsInf(float64(s.Rate), 0) {
		return fmt.Errorf("optimizer: learning_rate must be a number greater than 0, got %g", s.Rate)
	}
	full := s.withDefaults()
	fields := full.specificFields()
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		value := fields[name]
		_, accepted := known[name]
		switch {
		case !accepted && *value != 0:
			return fmt.Errorf("optimizer: %s is %g, but %s", name, *value, UnsupportedSetting(s.Name, name))
		case name == "beta":
			if accepted && (!(*value > 0) || math.IsInf(float64(*value), 0)) {
				return fmt.Errorf("optimizer: beta must be a number greater than 0, got %g", *value)
			}
		case accepted && !(*value > 0 && *value < 1):
			return fmt.Errorf("optimizer: %s must be greater than 0 and less than 1, got %g", name, *value)
		}
	}
	if err := s.validatePenalties(); err != nil {
		return err
	}
	if decay := float32(s.Rate * s.WeightDecay); !(decay >= 0 && decay < 1) {
		return fmt.Errorf("optimizer: weight_decay must be at least 0 and below 1/learning_rate, got %g", s.WeightDecay)
	}
	return s.Schedule.validate()
}

func (s *Spec) validatePenalties() error {
	for i, value := range []float32{s.L1, s.L2} {
		if !(value >= 0) || math.IsInf(float64(value), 0) {
			return fmt.Errorf("optimizer: l%d must be at least 0, got %g", i+1, value)
		}
	}
	if (s.Name == "sgd" || s.Name == "momentum") && float32(s.Rate*s.L2) >= 1 {
		return fmt.Errorf("optimizer: l2 must be below 1/learning_rate, or updates would overshoot 0, got %g", s.L2)
	}
	return nil
}

// UnsupportedSetting returns a message stating that an optimizer does not accept a setting, and listing the optimizers
// that do.
func UnsupportedSetting(optimizer, setting string) string {
	var supporters []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if _, accepts := settings[name][setting]; accepts {
			supporters = append(supporters, name)
		}
	}
	return fmt.Sprintf("%s does not accept %s (supported by: %s)", optimizer, setting, strings.Join(supporters, ", "))
}
