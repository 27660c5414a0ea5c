package protocol

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// Model decodes requests and encodes responses for one model signature. It has no name or version, because a model may
// be served under several.
type Model struct {
	signature *model.Signature
	// public is the signature that clients see. It differs from signature only in its order and by the inputs in
	// dropped, which have no group; see WithLayout.
	public  *model.Signature
	dropped map[string]bool
	// classOrder has the model's index of each public class. It is nil if the order is the same.
	classOrder []int
	// byName is set if values can be supplied only under the name of their input.
	byName     bool
	predictor  *model.Predictor // nil for an imported model
	isImported bool
	edition    edition.Edition
	markers    model.Markers
	groups     map[string]*group
	packed     *group // all numeric features; nil if there are none
	sole       *group // the group that covers all inputs, or nil if the model needs several tensors
	classes    []class
	// recordTypes has the types of each input in a plain JSON request.
	recordTypes []JSONTypes
	// resultFields describes the outputs in a plain JSON response.
	resultFields []ResultField
	// catalogInput is the input that names an item of the model's catalog, if it has one.
	catalogInput string
	interned     map[string]string // input and datatype names, for interning
}

// group is a range of model inputs that one request tensor can supply: a single input, or several numeric features.
type group struct {
	name         string
	columns      []model.Port
	first, width int       // range within the model's inputs
	types        JSONTypes // the types of the values in a plain JSON request
	isString     bool
	isName       bool // The string is used as a category name.
	isImported   bool // The model was trained outside Weir.
	isSplit      bool // The columns are not a range of the model's inputs, so each goes to its own group.
}

// New returns a Model for a signature. predictor is nil for an imported model.
func New(signature *model.Signature, predictor *model.Predictor) *Model {
	m := &Model{
		signature: signature, public: signature, predictor: predictor, isImported: predictor == nil,
		groups: make(map[string]*group), classes: newClasses(signature.Classes),
	}
	m.resultFields = ResultFields(signature)
	var schema *model.Schema
	if !m.isImported {
		schema = &predictor.Bundle.Schema
		m.edition, m.markers = schema.Edition, predictor.Markers
	}
	m.recordTypes = RecordTypes(signature, schema)
	for i := range signature.Inputs {
		g := m.newGroup(signature.Inputs[i].Name, i, 1)
		g.isString = i >= signature.Numbers && !m.isImported
		g.isName = g.isString && slices.ContainsFunc(predictor.Categories, func(c model.Category) bool {
			return slices.ContainsFunc(c.Terms, func(t model.Term) bool { return t.Column == g.name && t.TakesNames() })
		})
		m.groups[g.name] = g
	}
	m.addGroups()
	return m
}

// addGroups adds the groups that span several inputs to the groups that hold a single input.
func (m *Model) addGroups() {
	s := m.public
	if s.Matrix != "" && s.Numbers > 0 && m.groups[s.Matrix] == nil {
		m.groups[s.Matrix] = m.publicGroup(s.Matrix, 0, s.Numbers)
	}
	m.addVectors()
	m.interned = map[string]string{model.FeaturesInput: model.FeaturesInput}
	for name := range m.groups {
		m.interned[name] = name
	}
	for name := range datatypes {
		m.interned[name] = name
	}
	if s.Numbers > 0 {
		m.packed = m.publicGroup(model.FeaturesInput, 0, s.Numbers)
	}
	if s.Numbers == len(s.Inputs) {
		m.sole = m.packed
	} else if len(s.Inputs) == 1 {
		m.sole = m.groups[s.Inputs[0].Name]
	}
}

func (m *Model) newGroup(name string, first, width int) *group {
	g := &group{name: name, columns: m.signature.Inputs[first : first+width], first: first, width: width, isImported: m.isImported}
	for _, types := range m.recordTypes[first : first+width] {
		g.types |= types
	}
	return g
}

// addVectors adds a group for each vector in the training data, which is expanded into a run of columns such as
// embedding0, embedding1, and so on. A single tensor named embedding can then supply those columns.
func (m *Model) addVectors() {
	numbers := m.public.Inputs[:m.public.Numbers]
	for first := 0; first < len(numbers); first++ {
		name, isFirst := strings.CutSuffix(numbers[first].Name, "0")
		width := 1
		for isFirst && first+width < len(numbers) && numbers[first+width].Name == name+strconv.Itoa(width) {
			width++
		}
		if width > 1 && m.groups[name] == nil && name != "" {
			m.groups[name] = m.publicGroup(name, first, width)
			first += width - 1
		}
	}
}

// Signature returns the model's signature.
func (m *Model) Signature() *model.Signature { return m.signature }

// find returns the group for a tensor name, or nil if there is none. If a column is itself named "features", a tensor
// with one value per record refers to that column.
func (m *Model) find(name string, width int64) *group {
	g := m.groups[name]
	if name == model.FeaturesInput && m.packed != nil && (g == nil || width != 1) {
		return m.packed
	}
	return g
}

// check validates a tensor's shape and returns its numbers of records and elements.
func (g *group) check(shape []int64) (records, elements int, err error) {
	elements, fits := 1, len(shape) > 0
	for _, n := range shape {
		if n < 0 || (n > 0 && int64(elements) > math.MaxInt32/n) {
			return 0, 0, Errorf(codeBadRequest, "input %q cannot have the shape %s", g.name, shapeText(shape))
		}
		elements *= int(n)
	}
	declared := g.columns[0].Shape
	switch {
	case g.isImported && g.width == 1:
		got := g.adaptShape(shape)
		fits = fits && len(got) == len(declared)+1
		for i := range min(len(declared), len(got)-1) {
			fits = fits && (declared[i] < 0 || declared[i] == got[i+1])
		}
	case g.width == 1:
		fits = fits && (len(shape) == 1 || (len(shape) == 2 && shape[1] == 1))
	default:
		fits = len(shape) == 2 && shape[1] == int64(g.width)
	}
	if fits {
		return int(shape[0]), elements, nil
	}
	want := strings.Replace(shapeText(append([]int64{0}, declared...)), "[0", "[records", 1)
	if g.width > 1 {
		want = fmt.Sprintf("[records, %d], one value for each feature", g.width)
	}
	return 0, 0, Errorf(codeBadRequest, "input %q must have shape %s, got %s", g.name, want, shapeText(shape))
}

// adaptShape converts between the equivalent shapes [n, 1] and [n] to match an imported model's input.
func (g *group) adaptShape(shape []int64) []int64 {
	declared := g.columns[0].Shape
	switch {
	case len(declared) == 0 && len(shape) == 2 && shape[1] == 1:
		return shape[:1]
	case len(declared) == 1 && len(shape) == 1:
		return append(slices.Clip(shape), 1)
	}
	return shape
}

func shapeText(shape []int64) string { return strings.ReplaceAll(fmt.Sprint(shape), " ", ", ") }

// lastDimension returns the number of values per record that a shape implies.
func lastDimension(shape []int64) int64 {
	if len(shape) < 2 {
		return 1
	}
	return shape[len(shape)-1]
}

// describeInputs lists the model's inputs for an error message.
func (m *Model) describeInputs() string {
	const limit = 10
	var names []string
	inputs := m.public.Inputs
	if n := m.public.Numbers; n > 1 {
		columns := make([]string, 0, limit+1)
		for _, p := range inputs[:min(n, limit)] {
			columns = append(columns, strconv.Quote(p.Name))
		}
		if n > limit {
			columns = append(columns, "…")
		}
		names = append(names, fmt.Sprintf("%q with %d numbers per record, or each feature by name: %s", model.FeaturesInput, n, strings.Join(columns, ", ")))
		inputs = inputs[n:]
	}
	for _, p := range inputs[:min(len(inputs), limit)] {
		names = append(names, strconv.Quote(p.Name))
	}
	if len(inputs) > limit {
		names = append(names, "…")
	}
	return strings.Join(names, "; ")
}
