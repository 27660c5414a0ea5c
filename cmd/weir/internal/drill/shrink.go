package drill

// Shrink returns a minimal subset of injections that still makes a job fail. fails runs a job with a subset and is
// called at most maxAttempts times. If it returns an error, Shrink returns the smallest subset found so far.
func Shrink(injections []Injection, maxAttempts int, fails func([]Injection) (bool, error)) ([]Injection, error) {
	// Delta debugging: remove halves, then quarters, and so on. Source: Zeller and Hildebrandt, "Simplifying and
	// isolating failure-inducing input", 2002.
	for parts := 2; len(injections) > 1 && maxAttempts > 0; {
		size := (len(injections) + parts - 1) / parts
		reduced := false
		for from := 0; from < len(injections) && maxAttempts > 0; from += size {
			candidate := append(append([]Injection{}, injections[:from]...), injections[min(from+size, len(injections)):]...)
			if len(candidate) == 0 {
				continue
			}
			maxAttempts--
			failed, err := fails(candidate)
			if err != nil {
				return injections, err
			}
			if failed {
				injections, reduced = candidate, true
				break
			}
		}
		switch {
		case reduced:
			parts = max(parts-1, 2)
		case size == 1:
			return injections, nil
		default:
			parts = min(2*parts, len(injections))
		}
	}
	return injections, nil
}
