package sim

import "slices"

// Shrink minimizes a failing schedule by removing the faults that the failure does not need. It returns the result with
// its transcript, whose violation may differ from the original.
func Shrink(r Result, o Options) Result {
	smallest := r
	for i := 0; i < len(smallest.faults); {
		o.faults = slices.Delete(slices.Clone(smallest.faults), i, i+1)
		for k := range o.faults {
			o.faults[k].fired = false
		}
		if result := Run(r.Seed, o); result.Violation != "" {
			smallest = result
		} else {
			i++
		}
	}
	o.faults, o.Trace = slices.Clone(smallest.faults), true
	for k := range o.faults {
		o.faults[k].fired = false
	}
	return Run(r.Seed, o)
}
