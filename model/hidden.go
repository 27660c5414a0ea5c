package model

import (
	"maps"
	"math"
	"slices"
)

// HiddenState describes what a PyTorch module keeps outside its state_dict: attributes, unsaved buffers and global
// variables. Weir does not store them, so they explain why a loaded model differs from the trained one. It has no value
// that was computed from a training record.
type HiddenState struct {
	// Constants has a projection and the norm of each such tensor, array, list of numbers or number, as the constructor leaves it.
	Constants map[string][2]float64 `json:"constants,omitempty"`
	// Changed lists what the calls of the start-up check have created or changed.
	Changed []string `json:"changed,omitempty"`
	// FirstCall is a tensor that the first call fills with random numbers, if there is one.
	FirstCall string `json:"first_call,omitempty"`
	// Draws is set if later calls in evaluation mode draw random numbers too.
	Draws bool `json:"draws,omitempty"`
	// Half is set if the module may compute with 16-bit floating-point numbers.
	Half bool `json:"half,omitempty"`
}

// Differences returns the names of the constants that have other values in another instance of the module. It omits those
// that calls overwrite, which may start uninitialized. Either state may be nil.
func (h *HiddenState) Differences(other *HiddenState) (names []string) {
	const tolerance = 1e-2 // It allows for the rounding of 16-bit values.
	if h == nil || other == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(h.Constants)) {
		own := h.Constants[name]
		theirs, exists := other.Constants[name]
		if exists && !slices.Contains(h.Changed, name) && max(math.Abs(own[0]-theirs[0]), math.Abs(own[1]-theirs[1])) > tolerance*own[1] {
			names = append(names, name)
		}
	}
	return names
}

// HasVerificationRecords reports whether the program is a module whose training job records outputs. p may be nil.
func (p *Program) HasVerificationRecords() bool {
	return p != nil && p.Layout != nil && p.Layout.Hidden != nil
}
