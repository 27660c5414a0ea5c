package drill

// Shrink returns as few blows as still make a training fail. fails runs a training with some of them; it is called at most tries times, and an error
// ends the search with what is known by then.
func Shrink(blows []Blow, tries int, fails func([]Blow) (bool, error)) ([]Blow, error) {
	// Halves first, then quarters, and so on: Zeller and Hildebrandt, "Simplifying and isolating failure-inducing input", 2002.
	for parts := 2; len(blows) > 1 && tries > 0; {
		size := (len(blows) + parts - 1) / parts
		reduced := false
		for from := 0; from < len(blows) && tries > 0; from += size {
			without := append(append([]Blow{}, blows[:from]...), blows[min(from+size, len(blows)):]...)
			if len(without) == 0 {
				continue
			}
			tries--
			failed, err := fails(without)
			if err != nil {
				return blows, err
			}
			if failed {
				blows, reduced = without, true
				break
			}
		}
		switch {
		case reduced:
			parts = max(parts-1, 2)
		case size == 1:
			return blows, nil
		default:
			parts = min(2*parts, len(blows))
		}
	}
	return blows, nil
}
