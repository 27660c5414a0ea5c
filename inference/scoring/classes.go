package scoring

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/model"
)

// WithClasses returns a model whose classes start with the given values of a label, in their order and spelling,
// followed by any other classes of m. It matches classes by value or by Info.HasClassIDs, and fails if m lacks one.
func WithClasses(m Model, classes []string) (Model, error) {
	own := m.Info().Classes
	ids := m.Info().ClassIDs()
	if m.Info().HasClassIDs && !slices.ContainsFunc(classes, func(class string) bool { return !slices.Contains(ids, class) }) {
		own = ids
	}
	r := &reordered{Model: m, info: m.Info(), positions: slices.Repeat([]int32{-1}, len(own))}
	// Each pass matches the remaining classes by a looser notion of equality.
	unmatched := slices.Clone(classes)
	for _, key := range []func(string) string{strings.TrimSpace, model.PlainValue, looseValue} {
		candidates := make(map[string][]int, len(own))
		for i, class := range own {
			if r.positions[i] < 0 {
				candidates[key(class)] = append(candidates[key(class)], i)
			}
		}
		for position, class := range unmatched {
			if found := candidates[key(class)]; class != "" && len(found) == 1 && r.positions[found[0]] < 0 {
				r.positions[found[0]], unmatched[position] = int32(position), ""
			}
		}
	}
	if i := slices.IndexFunc(unmatched, func(class string) bool { return class != "" }); i >= 0 {
		return nil, fmt.Errorf("the label has the value %q, but the model's classes are %.200s; specify 'classes', the values of the label "+
			"in that order, %s", unmatched[i], strings.Join(own, ", "), imported.NamingHint)
	}
	r.info.Classes = slices.Clone(classes)
	r.info.HasClassIDs = false // The positions have changed.
	for i, position := range r.positions {
		if position < 0 {
			r.positions[i], r.info.Classes = int32(len(r.info.Classes)), append(r.info.Classes, own[i])
		}
	}
	if d := r.info.Decision; d != nil {
		r.info.Decision = &model.Decision{Class: int(r.positions[d.Class]), Threshold: d.Threshold, Objective: d.Objective}
	}
	return r, nil
}

// ClassIDs returns the positions of the classes as strings.
func (info Info) ClassIDs() (ids []string) {
	for i := range info.Classes {
		ids = append(ids, strconv.Itoa(i))
	}
	return ids
}

// OwnClass returns the index that a class of m has in the model's file, before WithClasses.
func OwnClass(m Model, class int) int {
	if r, ok := m.(*reordered); ok {
		return slices.Index(r.positions, int32(class))
	}
	return class
}

// looseValue ignores case, and equates booleans with the integers to which libraries convert them.
func looseValue(class string) string {
	return model.BooleanAsInteger(strings.ToLower(model.PlainValue(class)))
}

type reordered struct {
	Model
	info      Info
	positions []int32 // the new index of each class
}

func (r *reordered) Info() Info { return r.info }

func (r *reordered) Predict(ctx context.Context, b Batch) (Predictions, error) {
	p, err := r.Model.Predict(ctx, b)
	width := len(r.positions)
	old := make([]float64, width)
	for row, class := range p.Classes {
		values := p.Values[row*width:][:width]
		copy(old, values)
		for i, position := range r.positions {
			values[position] = old[i]
		}
		p.Classes[row] = r.positions[class]
	}
	return p, err
}
