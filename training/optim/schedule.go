package optim

import (
	"cmp"
	"fmt"
	"math"
)

// Schedule is a learning rate schedule. It is a pure function of the version, so a job that resumes from a checkpoint
// uses the same rates as an uninterrupted one. The zero value keeps the rate constant.
type Schedule struct {
	// Name is "constant" (the default), "step", "cosine" or "inverse_sqrt".
	Name string `json:"name,omitempty"`
	// WarmUp is the number of training steps over which the rate rises linearly to its full value.
	WarmUp int `json:"warm_up,omitempty"`
	// Steps is the number of training steps after the warm-up between decays of "step", or until "cosine" reaches 0. A
	// cosine schedule without Steps spans the whole job; see Over.
	Steps int `json:"steps,omitempty"`
	// Factor is the decay factor of "step", in (0, 1). Default 0.1.
	Factor float32 `json:"factor,omitempty"`
	// Elapsed is the number of steps that the schedule took before version 0, after a warm start.
	Elapsed uint64 `json:"-"`
}

const defaultFactor = 0.1

func (s Schedule) validate() error {
	switch s.Name {
	case "", "constant", "inverse_sqrt":
		if s.Steps != 0 {
			return fmt.Errorf("optimizer: schedule: 'steps' applies only to the 'step' and 'cosine' schedules")
		}
	case "step", "cosine":
		if s.Steps < 0 || (s.Steps == 0 && s.Name == "step") {
			return fmt.Errorf("optimizer: schedule: the '%s' schedule requires 'steps', the number of training steps over which the learning rate decays",
				s.Name)
		}
	default:
		return fmt.Errorf("optimizer: schedule: unknown name %q (available: constant, step, cosine, inverse_sqrt)", s.Name)
	}
	if s.WarmUp < 0 {
		return fmt.Errorf("optimizer: schedule: warm_up must be at least 0, got %d", s.WarmUp)
	}
	if s.Factor != 0 && (s.Name != "step" || !(s.Factor > 0 && s.Factor < 1)) {
		return fmt.Errorf("optimizer: schedule: 'factor' applies only to the 'step' schedule, and must be greater than 0 and less than 1, got %g", s.Factor)
	}
	return nil
}

// Over returns the schedule for a training job with the given number of steps.
func (s Schedule) Over(steps uint64) Schedule {
	if s.Name == "cosine" && s.Steps == 0 {
		s.Steps = int(max(steps, uint64(s.WarmUp)+1)) - s.WarmUp
	}
	return s
}

// End returns the training step at which the rate reaches 0, if it does.
func (s Schedule) End() (step uint64, ok bool) {
	return uint64(s.WarmUp) + uint64(s.Steps), s.Name == "cosine" && s.Steps > 0
}

// multiplier returns the fraction of the full rate for the update to version, counted from 1:
//
//	step          factor^⌊n/steps⌋
//	cosine        (1 + cos(π·n/steps))/2, then 0           (Loshchilov & Hutter 2017, without restarts)
//	inverse_sqrt  √(w/(w+n)), where w is the warm-up or 1  (Vaswani et al. 2017)
//
// where n counts from 0 after the warm-up.
func (s Schedule) multiplier(version uint64) float64 {
	version += s.Elapsed
	warmUp := uint64(s.WarmUp)
	if version <= warmUp {
		return float64(version) / float64(warmUp)
	}
	n := version - warmUp - 1
	switch s.Name {
	case "step":
		factor := cmp.Or(float64(s.Factor), defaultFactor)
		return power(factor, n/uint64(s.Steps))
	case "cosine":
		if n >= uint64(s.Steps) {
			return 0
		}
		c := cosine(math.Pi / 2 * float64(n) / float64(s.Steps))
		return c * c // (1 + cos 2x)/2
	case "inverse_sqrt":
		w := float64(max(warmUp, 1))
		return math.Sqrt(w / (w + float64(n)))
	}
	return 1
}

// power returns x^n by repeated squaring, because math.Pow is not bit-for-bit portable (rule N2).
func power(x float64, n uint64) float64 {
	result := 1.0
	for ; n > 0; n >>= 1 {
		if n&1 != 0 {
			result *= x
		}
		x *= x
	}
	return result
}

// cosine returns cos x for x in [0, π/2] by its Taylor series, with an error below 1e-10. The conversion prevents fused
// multiply-add (rule N1).
func cosine(x float64) float64 {
	const terms = 7
	square, sum := x*x, 1.0
	for i := float64(2 * terms); i > 0; i -= 2 {
		sum = 1 - float64(sum*square/(i*(i-1)))
	}
	return sum
}
