package edition

// Need is the edition that a workflow or a deployment requires. It is zero if the last release supports it.
type Need struct {
	Edition Edition
	// Feature names the first feature that requires the edition, such as "the operator sql".
	Feature string
}

// Add records the use of a feature that edition e introduced.
func (n *Need) Add(e Edition, feature string) {
	if e > n.Edition {
		*n = Need{e, feature}
	}
}
