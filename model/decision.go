package model

import (
	"errors"
	"fmt"
)

// Decision replaces the rule by which a binary classifier predicts the more probable class. Probabilities do not depend
// on it.
type Decision struct {
	// The class with the index Class is predicted if its probability is at least Threshold.
	Class     int     `json:"class"`
	Threshold float64 `json:"threshold"`
	// Objective records how the threshold was chosen.
	Objective string `json:"objective"`
	// Parameters is the digest of the model without the decision. It is empty for an imported model.
	Parameters string `json:"parameters,omitempty"`
}

// Decide returns the predicted class, given the probabilities of all classes. With a nil receiver, it is equivalent to
// the function Class.
func (d *Decision) Decide(probabilities []float32) int {
	if d == nil {
		return argmax(probabilities)
	}
	return d.ClassAt(float64(probabilities[d.Class]))
}

// ClassAt returns the predicted class, given the probability of d.Class.
func (d *Decision) ClassAt(probability float64) int {
	if probability >= d.Threshold {
		return d.Class
	}
	return 1 - d.Class
}

// Check returns an error unless d is nil or valid for a model with the given number of classes.
func (d *Decision) Check(classes int) error {
	if d != nil && (classes != 2 || d.Class < 0 || d.Class > 1 || !(d.Threshold >= 0 && d.Threshold <= 1)) {
		return fmt.Errorf("decision threshold %g for class %d is invalid for a model with %d classes", d.Threshold, d.Class, classes)
	}
	return nil
}

// digest returns the digest of the model with this decision. Registries and caches identify models by their digests,
// so two thresholds must yield two digests.
func (d *Decision) digest() string {
	return hexDigest(fmt.Appendf(nil, "decision %s %d %x %q", d.Parameters, d.Class, d.Threshold, d.Objective))
}

// parametersOf returns the digest of the parameters of a model that has the given digest and the decision d.
func (d *Decision) parametersOf(digest string) string {
	if d == nil {
		return digest
	}
	return d.Parameters
}

// ParametersDigest returns the digest that the model has without its decision; see Model.Digest.
func (b *Bundle) ParametersDigest() string { return b.Decision.parametersOf(b.Digest) }

// ParametersDigest returns the digest that a model trained by Weir has without its decision.
func (t *Trained) ParametersDigest() string { return t.Decision.parametersOf(t.Digest) }

// WithDecision returns the model with another decision. The result is not a registered version, even if t is.
func (t Trained) WithDecision(d Decision) Trained {
	if !t.IsImported() { // An imported model's digest is computed from its description, which is written at export.
		d.Parameters = t.ParametersDigest()
		t.Digest = d.digest()
	}
	t.Decision, t.Name, t.Refit = &d, "", nil // An evaluation does not apply to another threshold.
	return t
}

// checkDecision verifies that the decision fits the model, and that the digest covers it.
func (b *Bundle) checkDecision() error {
	if err := b.Decision.Check(len(b.Schema.Classes)); err != nil || b.Decision == nil {
		return err
	}
	if b.Decision.digest() != b.Digest {
		return errors.New("digest mismatch: the decision threshold has been changed")
	}
	return nil
}
