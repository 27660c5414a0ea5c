package scoring

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

// ImportedRaw is like Imported, but the Model returns all outputs uninterpreted, in Predictions.Fields.
func ImportedRaw(m imported.Model, s *model.Signature) (Model, error) {
	info, err := importedInfo(m, s)
	if err != nil {
		return nil, err
	}
	raw := &rawOutputs{ports: s.Outputs, spread: -1}
	hasPrediction := slices.ContainsFunc(s.Outputs, func(p model.Port) bool { return p.Name == model.PredictionOutput })
	for i, port := range s.Outputs {
		if labels := s.LabelsOf(port); labels != nil {
			raw.spread = i
			for _, label := range labels {
				info.Fields = append(info.Fields, model.Port{Name: "score_" + label, Datatype: port.Datatype})
			}
			continue
		}
		if port.Name == model.LabelOutput && !hasPrediction { // As for a classifier, whose data often has a column of that name.
			port.Name = model.PredictionOutput
		}
		info.Fields = append(info.Fields, port)
	}
	return &importedModel{model: m, ports: s.Inputs, raw: raw, info: info}, nil
}

// rawOutputs converts the outputs of a model to the fields of a table.
type rawOutputs struct {
	ports  []model.Port
	spread int // the output that has one field per value, or -1
}

// decode returns the fields of each record, and whether its numbers are finite.
func (o *rawOutputs) decode(outputs []protocol.Tensor, records int) (fields [][]string, isFinite []bool, err error) {
	fields, isFinite = make([][]string, records), slices.Repeat([]bool{true}, records)
	for i, port := range o.ports {
		t := &outputs[i]
		if err := checkShape(port, t, records); err != nil {
			return nil, nil, err
		}
		values := t.Values()
		width := values.Len() / records
		isFloat := strings.HasPrefix(t.Datatype, "FP") || t.Datatype == "BF16"
		for record := range records {
			for j := record * width; j < (record+1)*width; j++ {
				text := values.Text(j)
				if isFloat && !isFiniteNumber(text) {
					isFinite[record] = false
				}
				if len(port.Shape) == 0 || i == o.spread {
					fields[record] = append(fields[record], text)
				}
			}
			if len(port.Shape) > 0 && i != o.spread {
				fields[record] = append(fields[record], values.JSON(record))
			}
		}
	}
	return fields, isFinite, nil
}

// checkShape returns an error unless a tensor has the shape of its output for each record.
func checkShape(port model.Port, t *protocol.Tensor, records int) error {
	expected := append([]int64{int64(records)}, port.Shape...)
	if !slices.EqualFunc(t.Shape, expected, func(got, want int64) bool { return want < 0 || got == want }) {
		return fmt.Errorf("output %q has the shape %v, expected %v", port.Name, t.Shape, expected)
	}
	return nil
}

func isFiniteNumber(text string) bool {
	x, err := strconv.ParseFloat(text, 64)
	return err == nil && !math.IsNaN(x) && !math.IsInf(x, 0)
}
