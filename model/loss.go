package model

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
)

// Loss is a training objective, together with the meaning that it gives to a model's outputs. Each loss is defined in
// one file, loss_<name>.go, by a call of defineLoss. The rest of Weir branches on its fields, never on its name.
type Loss struct {
	// Name is the value of Spec.Loss.
	Name string
	// Doc is the phrase for the reference of the loss setting. It starts with the quoted name.
	Doc string

	label labelKind
	// outputs, if non-nil, returns the width of the last layer. The default is one output per class for anyClasses, and
	// otherwise a single output. With two classes, a single output is the logit of the second.
	outputs func(m *Model) int
	// link converts outputs to predictions. It must be softmaxLink unless label is numericLabel.
	link    *Link
	metrics metricSet
	// eval returns the loss of a non-empty batch, summed in record order, and writes its gradient with respect to
	// outputs to grad. grad may alias outputs. A label outside the domain of the loss must yield NaN in both.
	eval func(m *Model, ws *Workspace, b Batch, outputs, grad []float32) float64
	// pairwise is set if the loss compares the records of a batch or group, which rules out micro-batches. Its eval
	// must apply Batch.Weights itself.
	pairwise bool
	// inPrograms is set if programs implement the loss too. Programs choose their loss by the kind of label, so only a
	// default loss qualifies.
	inPrograms bool
}

// labelKind is the kind of label that a loss requires.
type labelKind int

const (
	anyClasses   labelKind = iota + 1 // two or more classes, in Batch.Labels
	twoClasses                        // exactly two classes, in Batch.Labels
	numericLabel                      // a number, normalized, in Batch.Targets
)

// metricSet selects the metrics of an Evaluation. They are computed from the predictions rather than from the training
// loss, so that models with different losses are comparable.
type metricSet int

const (
	probabilityMetrics metricSet = iota + 1 // log_loss, accuracy, calibration and rankingMetrics
	rankingMetrics                          // auc and group_auc, for scores that are not probabilities
	regressionMetrics                       // rmse
)

// Link converts the outputs of a model's last layer to predictions. It is the inverse link function of a generalized
// linear model.
type Link struct {
	// Op is the equivalent ONNX operator. If it is empty, the model cannot be exported to ONNX.
	Op string
	// apply writes the predictions to dst, and may overwrite outputs. For a numeric label, it works elementwise, the
	// predictions are in the units of the label, and dst may alias outputs.
	apply func(m *Model, dst, outputs []float32)
}

var (
	// IdentityLink treats the output as a normalized label, and only undoes the normalization.
	IdentityLink = &Link{Op: "Identity", apply: func(m *Model, dst, outputs []float32) {
		for i, y := range outputs {
			dst[i] = m.denormalize(y)
		}
	}}
	softmaxLink = &Link{Op: "Softmax", apply: func(m *Model, dst, logits []float32) {
		kernel.Softmax(dst, logits, len(logits)/m.classes, m.classes)
	}}
	// SigmoidLink replaces the softmax if two classes have a single logit. It yields both probabilities.
	SigmoidLink = &Link{Op: "Sigmoid", apply: func(_ *Model, dst, logits []float32) {
		kernel.Sigmoid(logits, logits)
		for r, p := range logits {
			dst[2*r], dst[2*r+1] = 1-p, p
		}
	}}
)

// losses is sorted by name. It is filled during package initialization and read-only afterward.
var losses []*Loss

// defineLoss registers a loss. It panics if the fields contradict each other.
func defineLoss(l *Loss) *Loss {
	numeric := l.label == numericLabel
	if l.label == 0 || l.metrics == 0 || l.link == nil || l.eval == nil || LossNamed(l.Name) != nil ||
		numeric != (l.metrics == regressionMetrics) || numeric == (l.link == softmaxLink) || l.link == SigmoidLink ||
		(l.metrics == rankingMetrics && l.label != twoClasses) {
		panic("model: loss " + l.Name + " is incomplete or defined twice, or its link or metrics do not fit its label")
	}
	losses = append(losses, l)
	slices.SortFunc(losses, func(a, b *Loss) int { return cmp.Compare(a.Name, b.Name) })
	return l
}

// LossNames returns the valid values of Spec.Loss in alphabetical order.
func LossNames() (names []string) {
	for _, l := range losses {
		names = append(names, l.Name)
	}
	return names
}

// LossNamed returns the loss with the given name, or nil if there is none. The caller must not modify it.
func LossNamed(name string) *Loss {
	if i := slices.IndexFunc(losses, func(l *Loss) bool { return l.Name == name }); i >= 0 {
		return losses[i]
	}
	return nil
}

// RanksOnly reports whether predictions are scores of which only the order is meaningful. It is false for nil.
func (l *Loss) RanksOnly() bool { return l != nil && l.metrics == rankingMetrics }

// lossFor returns the loss of a valid spec, or else the default for the schema's label.
func (s Spec) lossFor(schema Schema) *Loss {
	if schema.Tasks != nil {
		return taskLoss
	}
	if schema.IsNumber() {
		return cmp.Or(LossNamed(s.Loss), squaredError)
	}
	return cmp.Or(LossNamed(s.Loss), crossEntropy)
}

// checkLabel returns an error if the label of s does not suit the loss.
func (l *Loss) checkLabel(s Schema) error {
	switch numeric := l.label == numericLabel; {
	case l.label == twoClasses && len(s.Classes) != 2:
		return fmt.Errorf("model: the %s loss needs 2 classes, but label column %q has %d; to binarize a numeric label, set 'threshold' in the split step",
			l.Name, s.Label, len(s.Classes))
	case numeric && !s.IsNumber():
		return fmt.Errorf("model: the %s loss needs a numeric label, but label column %q has classes; set 'predict: number' in the split step", l.Name, s.Label)
	case !s.IsNumber() && len(s.Classes) < 2:
		return fmt.Errorf("model: %s needs at least 2 classes, but label column %q has %d, so there is nothing to learn; "+
			"if that is expected, list all classes in the split step, or set 'from' to warm start from an earlier model", l.Name, s.Label, len(s.Classes))
	case s.IsNumber() && (!numeric || len(s.Classes) > 0):
		if numeric {
			l = crossEntropy // The schema has both a target and classes.
		}
		return fmt.Errorf("model: the %s loss needs classes, but label column %q is numeric; use mse", l.Name, s.Label)
	}
	return nil
}

// setOutputs sets the width of the last layer, and the link that fits it. A program always has one output per class.
func (m *Model) setOutputs(isProgram bool) {
	m.outputs, m.link = m.NumOutputs(), m.loss.link
	switch {
	case isProgram:
	case m.loss.outputs != nil:
		m.outputs = m.loss.outputs(m)
	case m.loss.label == twoClasses:
		m.outputs = 1
	}
	if m.classes == 2 && m.outputs == 1 {
		m.link = SigmoidLink
	} else if m.outputs != m.NumOutputs() {
		panic(fmt.Sprintf("model: loss %s has %d outputs for predictions of %d values", m.loss.Name, m.outputs, m.NumOutputs()))
	}
}

// Loss returns the model's training objective.
func (m *Model) Loss() *Loss { return m.loss }

// Link returns the function that Predict applies to the outputs of the last layer.
func (m *Model) Link() *Link { return m.link }

// denormalize converts a normalized label, such as an element of Batch.Targets, to the units of the label's column.
func (m *Model) denormalize(y float32) float32 { return y/m.target.Scale + m.target.Offset }

// evalLoss returns the loss of a batch, weighted by b.Weights, and writes its gradient to grad.
func (m *Model) evalLoss(l *Loss, ws *Workspace, b Batch, outputs, grad []float32) float64 {
	if l == taskLoss {
		m.checkLength("targets", len(b.Targets), len(outputs))
		return m.tasks.Loss(outputs, b.Targets, m.taskWeights, b.Weights, grad)
	}
	if l.label == numericLabel {
		m.checkLength("targets", len(b.Targets), b.Rows)
	} else {
		m.checkLength("labels", len(b.Labels), b.Rows)
	}
	if b.Weights != nil {
		m.checkLength("weights", len(b.Weights), b.Rows)
		if !l.pairwise {
			return m.weightedLoss(l, ws, b, outputs, grad)
		}
	}
	return l.eval(m, ws, b, outputs, grad)
}
