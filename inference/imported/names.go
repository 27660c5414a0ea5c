package imported

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnx"
)

// NamesFile holds the Names of a model as JSON, in the model's directory.
const NamesFile = "weir-names.json"

// Names supplies the names that a model's file lacks. All fields are optional.
type Names struct {
	// Columns names the columns of the model's one matrix input, or else each of its inputs.
	Columns []string `json:"columns,omitempty"`
	// Label is the column that the model predicts.
	Label string `json:"label,omitempty"`
	// Classes are the values of the label in the order of the model's probabilities, or the names of its independent scores.
	Classes []string `json:"classes,omitempty"`
}

// IsZero reports whether nothing is named.
func (n Names) IsZero() bool { return len(n.Columns) == 0 && n.Label == "" && len(n.Classes) == 0 }

// Name gives an imported model, which Inspect found at path, the interface of a model that Weir trained: one input per
// column, and either the outputs "label" and "probabilities" or the output "prediction". names overrides the NamesFile in
// the model's directory, but must not reorder the names in that file. With neither names nor a NamesFile, the model keeps
// its original interface.
func (f *Found) Name(path string, names Names) error {
	if content, err := os.ReadFile(filepath.Join(path, NamesFile)); err == nil {
		var stored Names
		if err := json.Unmarshal(content, &stored); err != nil {
			return fmt.Errorf("%s: %w", NamesFile, err)
		}
		if err := checkNotMoved(stored.Columns, names.Columns); err != nil {
			return fmt.Errorf("columns: %w", err)
		}
		if err := checkClassOrder(stored.Classes, names.Classes); err != nil {
			return fmt.Errorf("classes: %w", err)
		}
		names.Label = cmp.Or(names.Label, stored.Label)
		if len(names.Columns) == 0 {
			names.Columns = stored.Columns
		}
		if len(names.Classes) == 0 {
			names.Classes = stored.Classes
		}
	}
	if names.IsZero() {
		return nil
	}
	declared := *f.Description.Signature
	if f.Description.Runtime == foreign.ONNXRuntime {
		content, err := os.ReadFile(f.Paths[foreign.ONNXFile])
		if err != nil {
			return err
		}
		declared.Classes = onnx.Classes(content)
	}
	s := declared
	s.Label = cmp.Or(names.Label, s.Label)
	if err := nameInputs(&s, names.Columns); err != nil {
		return fmt.Errorf("columns: %w", err)
	}
	if slices.ContainsFunc(s.Inputs, func(p model.Port) bool { return p.Name == s.Label }) {
		return fmt.Errorf("label: %q is an input of the model; specify the column that it predicts", s.Label)
	}
	if err := f.nameOutputs(&s, &declared, names); err != nil {
		return err
	}
	f.Description.Signature, f.Description.Declared = &s, &declared
	return nil
}

// nameOutputs gives s, which is derived from declared, its classes and outputs.
func (f *Found) nameOutputs(s, declared *model.Signature, names Names) error {
	if s.Scores != nil {
		if err := f.nameScores(s, names); err != nil {
			return fmt.Errorf("classes: %w", err)
		}
		return nil
	}
	if err := nameClasses(s, names.Classes); err != nil {
		return fmt.Errorf("classes: %w", err)
	}
	outputs, err := FindOutputs(declared, len(s.Classes))
	var values []float64
	if err == nil && len(f.outputs) > 0 {
		values, _, err = outputs.Decode(f.outputs, int(f.outputs[0].Shape[0]))
	}
	if err == nil {
		s.Outputs = outputs.ports()
		f.warnOfIndependentScores(values, len(s.Classes))
	} else if names.Label != "" || len(names.Classes) > 0 {
		return err
	} // Otherwise the model, such as an encoder, keeps its outputs and is only served.
	return nil
}

// nameInputs replaces a matrix input with its columns, which come first, or else renames the inputs.
func nameInputs(s *model.Signature, columns []string) error {
	if len(columns) == 0 {
		return nil
	}
	matrices := slices.DeleteFunc(slices.Clone(s.Inputs), func(p model.Port) bool { return len(p.Shape) == 0 })
	switch {
	case len(matrices) > 1, len(matrices) == 1 && widthOf(matrices[0]) == 0:
		return fmt.Errorf("the model has the inputs %s; export it with one input per column, or with one matrix of a fixed width", listPorts(s.Inputs))
	case len(matrices) == 1 && widthOf(matrices[0]) != len(columns):
		return fmt.Errorf("input %q has %d values per record, but there are %d names", matrices[0].Name, widthOf(matrices[0]), len(columns))
	case len(matrices) == 1:
		var inputs []model.Port
		matrix, kind := matrices[0], model.KindNumber
		if matrix.Datatype == model.DatatypeText {
			kind = model.KindCategory
		} else if len(columns) > 1 {
			s.Numbers, s.Matrix = len(columns), matrix.Name
		}
		for _, name := range columns {
			inputs = append(inputs, model.Port{Name: name, Datatype: matrix.Datatype, Kind: kind})
		}
		s.Inputs = append(inputs, slices.Delete(slices.Clone(s.Inputs), matrixOf(s), matrixOf(s)+1)...)
	case len(s.Inputs) != len(columns):
		return fmt.Errorf("the model has %d inputs, but there are %d names", len(s.Inputs), len(columns))
	default:
		old := make([]string, len(s.Inputs))
		s.Inputs = slices.Clone(s.Inputs)
		for i := range s.Inputs {
			old[i], s.Inputs[i].Name = s.Inputs[i].Name, columns[i]
		}
		if err := checkNotMoved(old, columns); err != nil {
			return err
		}
	}
	names := make([]string, len(s.Inputs))
	for i, p := range s.Inputs {
		names[i] = p.Name
	}
	return checkDistinct(names)
}

// matrixOf returns the index of the first input with several values per record, or -1.
func matrixOf(s *model.Signature) int {
	return slices.IndexFunc(s.Inputs, func(p model.Port) bool { return len(p.Shape) > 0 })
}

func nameClasses(s *model.Signature, classes []string) error {
	switch {
	case len(classes) == 0:
		return nil
	case len(classes) == 1:
		return errors.New("specify at least two, separated by commas")
	case len(s.Classes) > 0 && len(s.Classes) != len(classes):
		return fmt.Errorf("the model has %d classes, but there are %d names", len(s.Classes), len(classes))
	}
	err := cmp.Or(checkDistinct(classes), checkClassOrder(s.Classes, classes))
	s.Classes = classes
	return err
}

// checkClassOrder rejects names that move a known class, in any spelling, to another position, where it would get another
// class's probability. Only integer codes may move, as when 0, 1 become 1, 2, but they may not be merely permuted.
func checkClassOrder(known, classes []string) error {
	old, names := looseNames(known), looseNames(classes)
	if checkDistinct(old) != nil { // The classes differ only in their spelling.
		old, names = known, classes
	}
	areCodes := !slices.ContainsFunc(old, func(name string) bool { return strings.Trim(name, "-0123456789") != "" })
	isPermutation := slices.Equal(slices.Sorted(slices.Values(old)), slices.Sorted(slices.Values(names)))
	if checkNotMoved(old, names) == nil || (areCodes && !isPermutation) {
		return nil
	}
	return fmt.Errorf("the model's classes are %.200q, and another order would swap their meanings; use the model's order or omit them, "+
		"and choose the positive class with 'positive' in evaluate or decision_threshold", known)
}

func looseNames(classes []string) (names []string) {
	for _, class := range classes {
		names = append(names, strings.ToLower(model.PlainValue(class)))
	}
	return names
}

func checkDistinct(names []string) error {
	seen := make(map[string]bool, len(names))
	for _, name := range names {
		if name == "" || name != strings.TrimSpace(name) || seen[name] {
			return fmt.Errorf("%q is empty, has leading or trailing spaces, or is listed twice", name)
		}
		seen[name] = true
	}
	return nil
}

// checkNotMoved rejects new names that contradict the file, which is far more often a list in the wrong order than an
// intended swap.
func checkNotMoved(old, names []string) error {
	positions := make(map[string]int, len(old))
	for i, name := range old {
		positions[name] = i
	}
	for i, name := range names {
		if position, exists := positions[name]; exists && position != i {
			return fmt.Errorf("%q is at position %d, but the model has it at position %d; use the model's order", name, i+1, position+1)
		}
	}
	return nil
}

// ports returns the outputs of a named model.
func (o *Outputs) ports() []model.Port {
	datatype := model.DatatypeFloat
	if o.Double() {
		datatype = o.port.Datatype
	}
	if o.classes == 0 {
		return []model.Port{{Name: model.PredictionOutput, Datatype: datatype}}
	}
	return []model.Port{
		{Name: model.LabelOutput, Datatype: model.DatatypeText},
		{Name: model.ProbabilitiesOutput, Datatype: datatype, Shape: []int64{int64(o.classes)}},
	}
}
