package imported

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

// NamingHint tells users where to supply the names that an imported model's file lacks.
const NamingHint = "when you register the model ('weir model push', weir.push or the export operator)"

// Outputs locates the prediction among the outputs of an imported model: a number, or class probabilities and possibly
// the predicted class.
type Outputs struct {
	values, label int // indexes of the outputs; label is -1 if there is none
	port          model.Port
	classes       int
	indexes       map[string]int32 // the index of each value of the label output
	decision      *model.Decision
}

// FindOutputs recognizes the outputs of a model with the given number of classes, which is 0 for regression. It fails
// rather than guess.
func FindOutputs(s *model.Signature, classes int) (*Outputs, error) {
	if s.Scores != nil {
		return nil, scoresError(s.Scores)
	}
	var floats, labels []int
	for i, p := range s.Outputs {
		if isFloat(p.Datatype) {
			floats = append(floats, i)
		} else if widthOf(p) == 1 {
			labels = append(labels, i)
		}
	}
	if len(floats) > 1 {
		floats = slices.DeleteFunc(floats, func(i int) bool {
			return s.Outputs[i].Name != model.ProbabilitiesOutput && s.Outputs[i].Name != model.PredictionOutput
		})
	}
	if len(floats) != 1 {
		return nil, fmt.Errorf("cannot identify the prediction among the outputs %s; export the model with one floating-point "+
			"output, or name that output %q or %q", listPorts(s.Outputs), model.ProbabilitiesOutput, model.PredictionOutput)
	}
	o := &Outputs{values: floats[0], label: -1, port: s.Outputs[floats[0]], classes: classes, decision: s.Decision}
	switch width := widthOf(o.port); {
	case width < 1:
		return nil, fmt.Errorf("output %q has no fixed size; export the model with one number or one probability per class for each record", o.port.Name)
	case classes == 0 && (width > 1 || len(labels) > 0):
		return nil, fmt.Errorf("the model has the outputs %s but names no classes; if it is a classifier, specify 'classes' in the "+
			"order of its probabilities %s", listPorts(s.Outputs), NamingHint)
	case classes > 0 && width != classes && (width != 1 || classes != 2):
		return nil, fmt.Errorf("the model has %d classes, but output %q has %d values per record; specify one class for each probability",
			classes, o.port.Name, width)
	}
	if len(labels) == 1 && len(s.Classes) == classes {
		o.label, o.indexes = labels[0], make(map[string]int32, classes)
		for i, class := range s.Classes {
			o.indexes[class] = int32(i)
		}
	}
	return o, nil
}

// Double reports whether the model predicts with float64 precision.
func (o *Outputs) Double() bool { return o.port.Datatype == "FP64" }

// probabilityTolerance allows for the rounding errors of ensembles that add up probabilities.
const probabilityTolerance = 1e-4

// Decode returns the predictions in the result of a Run on the given number of records: one number or one probability
// per class for each record, and the index of each record's class. The class need not be the most probable one: it
// follows the decision threshold, or else the label output, if the model has one.
func (o *Outputs) Decode(outputs []protocol.Tensor, records int) (values []float64, classes []int32, err error) {
	if values, err = floatsOf(outputs[o.values]); err != nil {
		return nil, nil, err
	}
	width := widthOf(o.port)
	if len(values) != records*width {
		return nil, nil, fmt.Errorf("output %q has %d values for %d records, expected %d", o.port.Name, len(values), records, records*width)
	}
	if o.classes == 0 {
		return values, nil, nil
	}
	if i := slices.IndexFunc(values, func(p float64) bool { return p < -probabilityTolerance || p > 1+probabilityTolerance }); i >= 0 {
		return nil, nil, fmt.Errorf("output %q has the value %.4g, so it holds scores instead of probabilities; "+
			"export the model with a final softmax or sigmoid", o.port.Name, values[i])
	}
	if width == 1 {
		values = o.withComplements(values)
	}
	classes = make([]int32, records)
	for i := range classes {
		row := values[i*o.classes:][:o.classes]
		if o.decision != nil {
			classes[i] = int32(o.decision.ClassAt(row[o.decision.Class]))
		} else {
			classes[i] = int32(max(slices.Index(row, slices.Max(row)), 0))
		}
	}
	if o.label >= 0 && o.decision == nil {
		labels := outputs[o.label].Values()
		for i := range min(records, labels.Len()) {
			if class, known := o.indexes[labels.Text(i)]; known {
				classes[i] = class
			}
		}
	}
	return values, classes, nil
}

// withComplements returns the probabilities of two classes, given the probabilities of the second class.
func (o *Outputs) withComplements(second []float64) []float64 {
	both := make([]float64, 0, 2*len(second))
	for _, p := range second {
		first := 1 - p
		if !o.Double() {
			first = float64(float32(first))
		}
		both = append(both, first, p)
	}
	return both
}

func floatsOf(t protocol.Tensor) ([]float64, error) {
	if !isFloat(t.Datatype) {
		return nil, errors.New("the model's prediction is not a floating-point number")
	}
	size, texts := elementSize(t.Datatype), t.Values()
	values := make([]float64, len(t.Data)/size)
	for i := range values {
		if size > 2 {
			values[i] = floatAt(t, i*size)
		} else {
			values[i], _ = strconv.ParseFloat(texts.Text(i), 32) // Text formats a number.
		}
	}
	return values, nil
}

func isFloat(datatype string) bool { return strings.HasPrefix(datatype, "FP") || datatype == "BF16" }

// widthOf returns the number of values per record, or 0 if it varies.
func widthOf(p model.Port) int {
	width := 1
	for _, n := range p.Shape {
		width *= int(max(n, 0))
	}
	return width
}

func listPorts(ports []model.Port) string {
	names := make([]string, len(ports))
	for i, p := range ports {
		names[i] = strconv.Quote(p.Name)
		if widthOf(p) > 1 {
			names[i] += fmt.Sprintf(" (%d values)", widthOf(p))
		}
	}
	return fmt.Sprintf("%.200s", strings.Join(names, ", "))
}
