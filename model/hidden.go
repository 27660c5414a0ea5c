package model

import (
	"maps"
	"math"
	"slices"
)

// HiddenState describes the state that a PyTorch module keeps outside its state_dict: attributes, unsaved buffers and
// global variables. Weir does not store this state, so it can explain why a loaded model differs from the trained model.
// HiddenState contains no value that was computed from a training record.
type HiddenState struct {
	// Constants has a projection and the norm of each tensor, array, list of numbers or number in the hidden state, as it
	// is after the constructor has run.
	Constants map[string][2]float64 `json:"constants,omitempty"`
	// Changed lists the hidden values that were created or changed when the start-up check called the module.
	Changed []string `json:"changed,omitempty"`
	// FirstCall is a tensor that the first call fills with random numbers, if there is one.
	FirstCall string `json:"first_call,omitempty"`
	// Draws is set if later calls in evaluation mode draw random numbers too.
	Draws bool `json:"draws,omitempty"`
	// Half is set if the module may compute with 16-bit floating-point numbers.
	Half bool `json:"half,omitempty"`
}

// Differences returns the names of the constants whose values differ in another instance of the module. It omits
// constants that are overwritten when the module is called, because they may start uninitialized. Either state may be
// nil.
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
