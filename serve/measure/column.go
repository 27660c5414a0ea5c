package measure

import (
	"math"
	"strconv"

	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
)

// Names of the columns that a prediction adds to a record.
const (
	Prediction        = "weir_prediction"
	Probability       = "weir_probability"
	maxNamedClasses   = 100 // up to this many classes get a column each
	probabilityPrefix = Probability + "_"
)

// Column describes an input or output of a served record. Formulas and the request log use the same columns.
type Column struct {
	Name string
	// Kind is formula.Number or formula.Text.
	Kind     formula.Kind
	part     part
	index    int             // index within the part
	classes  []string        // for predictionPart
	decision *model.Decision // for predictionPart
}

// part identifies where a column's value is stored in a Record.
type part uint8

const (
	numbersPart part = iota
	stringsPart
	outputsPart
	predictionPart  // the predicted class
	probabilityPart // its probability
)

// Record holds one record's inputs and the prediction of a model that Weir trained.
type Record struct {
	Numbers []float32
	// Strings has the whole request's values for each non-numeric input, and Index is this record's position in them.
	Strings [][]string
	Index   int
	Outputs []float32
}

// Columns returns the columns of a served record: the model's inputs in order, followed by the prediction.
func Columns(s *model.Signature) []Column {
	columns := make([]Column, 0, len(s.Inputs)+1+len(s.Classes))
	for i, input := range s.Inputs {
		if i < s.Numbers {
			columns = append(columns, Column{Name: input.Name, Kind: formula.Number, part: numbersPart, index: i})
		} else {
			columns = append(columns, Column{Name: input.Name, Kind: formula.Text, part: stringsPart, index: i - s.Numbers})
		}
	}
	for i, label := range s.Labels { // The Prediction column below repeats the first label's column.
		columns = append(columns, Column{Name: Prediction + "_" + label, Kind: formula.Number, part: outputsPart, index: i})
	}
	if len(s.Classes) == 0 {
		return append(columns, Column{Name: Prediction, Kind: formula.Number, part: outputsPart})
	}
	columns = append(columns, Column{Name: Prediction, Kind: formula.Text, part: predictionPart, classes: s.Classes, decision: s.Decision})
	if len(s.Classes) > maxNamedClasses {
		return append(columns, Column{Name: Probability, Kind: formula.Number, part: probabilityPart})
	}
	for i, class := range s.Classes {
		columns = append(columns, Column{Name: probabilityPrefix + class, Kind: formula.Number, part: outputsPart, index: i})
	}
	return columns
}

// Value returns the column's value in r, converted to kind. A value that cannot be converted is missing.
func (c *Column) Value(r *Record, kind formula.Kind) formula.Value {
	switch c.part {
	case numbersPart:
		return fromNumber(r.Numbers[c.index], kind)
	case stringsPart:
		return fromString(r.Strings[c.index][r.Index], kind)
	case outputsPart:
		return fromNumber(r.Outputs[c.index], kind)
	case probabilityPart:
		return fromNumber(r.Outputs[model.Class(r.Outputs)], kind)
	}
	return fromString(c.classes[c.decision.Decide(r.Outputs)], kind)
}

func fromNumber(x float32, kind formula.Kind) formula.Value {
	if x != x || math.IsInf(float64(x), 0) {
		return formula.Value{}
	}
	switch kind {
	case formula.Text:
		return formula.Value{Text: strconv.FormatFloat(float64(x), 'g', -1, 32), Is: true}
	case formula.Truth:
		if x == 0 {
			return formula.Value{Is: true}
		}
		return formula.Value{Number: 1, Is: true}
	}
	return formula.Value{Number: shortestDecimal(x), Is: true}
}

// shortestDecimal widens x through its shortest decimal form, giving 0.1 rather than 0.10000000149, so that rate == 0.1
// is true.
func shortestDecimal(x float32) float64 {
	if x == float32(int32(x)) && x > -1<<24 && x < 1<<24 {
		return float64(x)
	}
	var digits [32]byte
	number, _ := strconv.ParseFloat(string(strconv.AppendFloat(digits[:0], float64(x), 'g', -1, 32)), 64) // A formatted number always parses.
	return number
}

func fromString(text string, kind formula.Kind) formula.Value {
	if text == "" {
		return formula.Value{}
	}
	if kind == formula.Text {
		return formula.Value{Text: text, Is: true}
	}
	if kind == formula.Truth {
		text = model.PlainValue(text)
	}
	x, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(x) || math.IsInf(x, 0) || (kind == formula.Truth && x != 0 && x != 1) {
		return formula.Value{}
	}
	return formula.Value{Number: x, Is: true}
}
