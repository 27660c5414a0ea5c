package edition

// Need is the oldest edition that supports a workflow or a deployment. The zero value requires no particular edition.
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
