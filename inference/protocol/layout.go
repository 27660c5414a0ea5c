package protocol

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
)

// Clients depend on order wherever a request or a response has no names: in the tensor of all features, in the rows of
// the V1 protocol, and in the probabilities. A layout lets a version serve them in the order of its predecessor (Y6).

// maxLayoutBytes bounds a layout, which is part of the replicated state and of a frame template.
const maxLayoutBytes = 32 << 10

// InheritLayout checks that next can serve the clients of current. It returns the layout that next needs for those
// clients, or nil if next can keep its own order. inherited is the layout of current and may be nil. If hasFallback is
// set, another version serves the requests that next rejects, so next may require an input that was optional.
func InheritLayout(current, next *model.Signature, inherited *weirv1.Layout, hasFallback bool) (*weirv1.Layout, error) {
	layout := inherited
	if layout == nil {
		layout = layoutOf(current)
	}
	before, err := Arrange(current, layout)
	if err != nil {
		return nil, err
	}
	if layout, err = dropInputs(layout, current, next); err != nil {
		return nil, err
	}
	after, err := Arrange(next, layout)
	if err != nil {
		return nil, err
	}
	for i, p := range before.Inputs {
		if err := checkInput(p, after.Inputs[i], hasFallback); err != nil {
			return nil, err
		}
	}
	before.Inputs, after.Inputs = nil, nil
	for _, s := range []*model.Signature{before, after} { // A response states the precision of its numbers.
		s.Outputs = slices.Clone(s.Outputs)
		for i, p := range s.Outputs {
			if p.Datatype == "FP64" {
				s.Outputs[i].Datatype = model.DatatypeFloat
			}
		}
	}
	if difference := before.Difference(after); difference != "" {
		return nil, errors.New(difference)
	}
	own := layoutOf(next)
	if !slices.Equal(own.Classes, layout.Classes) && !slices.ContainsFunc(next.Outputs, func(p model.Port) bool {
		return p.Name == model.ProbabilitiesOutput && slices.Equal(p.Shape, []int64{int64(len(own.Classes))})
	}) {
		return nil, fmt.Errorf("the order of the classes differs, and the model has no output %q to reorder", model.ProbabilitiesOutput)
	}
	switch {
	case proto.Equal(own, layout):
		return nil, nil
	case proto.Size(layout) > maxLayoutBytes:
		return nil, fmt.Errorf("the inputs or the order of the classes differ, and their names exceed %d KiB", maxLayoutBytes>>10)
	}
	return layout, nil
}

func layoutOf(s *model.Signature) *weirv1.Layout {
	layout := &weirv1.Layout{Numbers: uint32(s.Numbers), Matrix: s.Matrix, Classes: s.Classes}
	for _, p := range s.Inputs {
		layout.Inputs = append(layout.Inputs, p.Name)
	}
	return layout
}

// checkInput returns an error unless the values that clients send for the old input (before) have the same meaning for
// the new input (after).
func checkInput(before, after model.Port, hasFallback bool) error {
	switch from, to := valueKind(before), valueKind(after); {
	case !slices.Equal(before.Shape, after.Shape):
		return fmt.Errorf("the shape of input %q changed from %s to %s", before.Name, shapeText(before.Shape), shapeText(after.Shape))
	case from != to && (from != kindInteger || to != model.KindNumber):
		return fmt.Errorf("input %q changed from %s to %s", before.Name, from, to)
	case before.Optional && !after.Optional && !hasFallback:
		return fmt.Errorf("input %q was optional and is now required", before.Name)
	}
	return nil
}

const kindInteger model.Kind = "integer"

// valueKind returns what an input's values are, regardless of their precision.
func valueKind(p model.Port) model.Kind {
	switch {
	case p.Datatype == "BOOL" || strings.Contains(p.Datatype, "INT"):
		return kindInteger
	case p.Datatype != model.DatatypeText:
		return model.KindNumber
	case p.Kind == "":
		return model.KindCategory
	}
	return p.Kind
}

// Arrange returns a copy of s with its inputs and classes in the order of a layout, including the inputs that it has dropped.
func Arrange(s *model.Signature, layout *weirv1.Layout) (*model.Signature, error) {
	s = withDropped(s, layout)
	inputs, err := positions("input", layout.Inputs, layoutOf(s).Inputs)
	if err != nil {
		return nil, err
	}
	if _, err := positions("class", layout.Classes, s.Classes); err != nil {
		return nil, err
	}
	arranged := *s
	arranged.Inputs = reorder(s.Inputs, inputs, 1)
	arranged.Classes = layout.Classes
	arranged.Numbers = min(int(layout.Numbers), len(inputs))
	arranged.Matrix = layout.Matrix
	return &arranged, nil
}

// positions returns, for each name in the list before, its index in the list after. It fails unless both lists have the
// same names.
func positions(subject string, before, after []string) ([]int, error) {
	indexes := make(map[string]int, len(after))
	for i, name := range after {
		if _, isRepeated := indexes[name]; isRepeated {
			return nil, fmt.Errorf("the model has %s %q twice", subject, name)
		}
		indexes[name] = i
	}
	order := make([]int, len(before))
	for i, name := range before {
		index, found := indexes[name]
		if !found {
			return nil, fmt.Errorf("%s %q was removed", subject, name)
		}
		order[i] = index
		delete(indexes, name)
	}
	for _, name := range after {
		if _, isLeft := indexes[name]; isLeft {
			return nil, fmt.Errorf("%s %q was added", subject, name)
		}
	}
	return order, nil
}

// reorder returns a copy of rows in which element i of each row is element order[i] of the original row. A row has
// len(order) elements, and an element consists of size values.
func reorder[T any](rows []T, order []int, size int) []T {
	result := make([]T, 0, len(rows))
	for ; len(rows) > 0; rows = rows[len(order)*size:] {
		for _, index := range order {
			result = append(result, rows[index*size:][:size]...)
		}
	}
	return result
}

// WithLayout returns a Model that decodes to the same records as m, but presents the order of a layout to clients.
func (m *Model) WithLayout(layout *weirv1.Layout) (*Model, error) {
	public, err := Arrange(m.signature, layout)
	if err != nil {
		return nil, fmt.Errorf("the version does not fit the deployment's layout: %w", err)
	}
	arranged := *m
	arranged.public, arranged.packed, arranged.sole, arranged.groups = public, nil, nil, make(map[string]*group)
	for _, p := range m.signature.Inputs {
		arranged.groups[p.Name] = m.groups[p.Name]
	}
	arranged.dropped = make(map[string]bool)
	for _, d := range layout.Dropped {
		arranged.dropped[d.Name] = true
	}
	arranged.addGroups()
	if !slices.Equal(public.Classes, m.signature.Classes) {
		arranged.classOrder, _ = positions("class", public.Classes, m.signature.Classes) // Arrange has checked them.
	}
	return &arranged, nil
}

// publicGroup returns the group for a range of the public inputs.
func (m *Model) publicGroup(name string, first, width int) *group {
	if m.public == m.signature {
		return m.newGroup(name, first, width)
	}
	// isString bypasses the fast paths for numbers, so that every value reaches Query.add.
	return &group{name: name, columns: m.public.Inputs[first : first+width], width: width, isString: true, isSplit: true}
}

// replaceSplit replaces each tensor of a split group by the tensors of its columns.
func (q *Query) replaceSplit() {
	var inputs []*inputTensor
	for _, t := range q.inputs {
		if t.split == nil {
			inputs = append(inputs, t)
		}
		for _, part := range t.split {
			if part != nil {
				part.count, part.shape = t.count, []int64{int64(t.count)}
				inputs = append(inputs, part)
			}
		}
	}
	q.inputs = inputs
}

// reorderClasses puts an output with one value per class in the public order.
func (o *output) reorderClasses(order []int) {
	o.classes = reorder(o.classes, order, 1)
	if o.data != nil {
		o.data = reorder(o.data, order, datatypes[o.datatype].size)
	} else {
		o.floats = reorder(o.floats, order, 1)
	}
}
