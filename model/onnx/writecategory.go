package onnx

import (
	"slices"

	"github.com/weir-ml/weir/internal/model/onnxpb"
	"github.com/weir-ml/weir/model"
)

// maxCombinations bounds the lookup table of a feature cross, which has one entry per combination of values.
const maxCombinations = 1 << 22

// categoryValues names the graph values that hold each category's per-record weights and factors.
type categoryValues struct {
	weights, factors []string
	pairs            bool
}

// categories adds the categorical inputs and looks up their embedding rows by the strings seen in training.
func (w *writer) categories() (all categoryValues) {
	schema := w.bundle.Schema
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		fail("%w", err)
	}
	if len(categories) == 0 {
		return all
	}
	_, bias := w.parameter("output/bias")
	outputs, factors := bias[0], w.bundle.Spec.Factors
	all.pairs = factors > 0 && outputs == 1 && (w.bundle.Spec.Pairs == nil || *w.bundle.Spec.Pairs)
	positions := w.columns(categories)
	for _, c := range categories {
		rows := w.lookupRows(c, positions, outputs+factors)
		if factors == 0 {
			all.weights = append(all.weights, rows)
			continue
		}
		parts := &onnxpb.NodeProto{OpType: "Split", Attribute: intAttribute("axis", 1), Input: []string{rows, w.ints(int64(outputs), int64(factors))}, Output: []string{w.name(), w.name()}}
		w.graph.Node = append(w.graph.Node, parts)
		all.weights, all.factors = append(all.weights, parts.Output[0]), append(all.factors, parts.Output[1])
	}
	return all
}

// columns adds an input for each categorical column. It returns, by column, the name of the value that holds the
// vocabulary indexes.
func (w *writer) columns(categories []model.Category) map[string]string {
	positions := make(map[string]string)
	for _, column := range model.Columns(categories) {
		strs := w.vocabulary(column)
		w.graph.Input = append(w.graph.Input, portOf(column, onnxpb.TensorProto_STRING))
		encoder := &onnxpb.NodeProto{OpType: "LabelEncoder", Domain: "ai.onnx.ml", Input: []string{column}, Output: []string{w.name()}}
		keys := &onnxpb.AttributeProto{Name: "keys_strings", Type: onnxpb.AttributeProto_STRINGS}
		numbers := &onnxpb.AttributeProto{Name: "values_int64s", Type: onnxpb.AttributeProto_INTS}
		for i, text := range strs {
			keys.Strings, numbers.Ints = append(keys.Strings, []byte(text)), append(numbers.Ints, int64(i))
		}
		encoder.Attribute = append([]*onnxpb.AttributeProto{keys, numbers}, intAttribute("default_int64", len(strs))...)
		w.graph.Node = append(w.graph.Node, encoder)
		positions[column] = encoder.Output[0]
	}
	return positions
}

// vocabulary returns a column's known values: those seen in training, and the missing-value markers.
func (w *writer) vocabulary(column string) []string {
	strs, known := w.bundle.Schema.Vocabulary[column]
	if !known {
		fail("the model has only hashes for the values of column %q; the original strings are stored only for columns with up to %d distinct values, and older releases did not store them", column, model.MaxVocabulary)
	}
	markers := w.bundle.Schema.Markers()
	strs = append(slices.Clone(strs), "")
	for _, marker := range markers.InNumbers() {
		if markers.Missing(marker, slices.Contains(w.bundle.Schema.Quantities, column)) {
			strs = append(strs, marker)
		}
	}
	slices.Sort(strs)
	return slices.Compact(strs)
}

// unseen is a placeholder for out-of-vocabulary values.
const unseen = "\x00unseen"

// lookupRows adds the embedding lookup for a category. The columns' vocabulary indexes select an entry in a table of
// all combinations, which gives the row.
func (w *writer) lookupRows(c model.Category, positions map[string]string, dimension int) string {
	schema := w.bundle.Schema
	columns := model.Columns([]model.Category{c})
	for _, term := range c.Terms {
		if term.IsList() || !slices.Contains([]string{"", "exact", "vocabulary"}, term.Function) {
			fail("category %q needs string operations that ONNX lacks; only plain columns, exact(), vocabulary() and their crosses can be exported", c.String())
		}
	}
	keys, err := model.BindCategories([]model.Category{c}, func(name string) (int, error) { return slices.Index(columns, name), nil })
	if err != nil {
		fail("%w", err)
	}
	keys.UseMarkers(schema.Markers(), schema.Quantities)
	strs, count := make([][]string, len(columns)), 1
	for i, column := range columns {
		strs[i] = append(w.vocabulary(column), unseen)
		if count *= len(strs[i]); count > maxCombinations {
			fail("the category %q has more than %d combinations of values", c.String(), maxCombinations)
		}
	}
	// Row 0 is the zero vector, for values that have no embedding.
	rows, known, table := make([]float32, dimension), make(map[uint64]int64), make([]int64, count)
	fields, row := make([]string, len(columns)), make([]float32, dimension)
	for i := range table {
		rest := i
		for j := len(columns) - 1; j >= 0; j-- {
			fields[j], rest = strs[j][rest%len(strs[j])], rest/len(strs[j])
		}
		key, _, err := keys.Read(nil, fields)
		if err != nil || len(key) != 1 {
			fail("the category %q cannot read %q: %w", c.String(), fields, err)
		}
		pos, seen := known[key[0]]
		if !seen {
			isKnown := true
			w.bundle.Rows.Read(row, key, func(int) { isKnown = false })
			if isKnown {
				pos = int64(len(rows) / dimension)
				rows = append(rows, row...)
			}
			known[key[0]] = pos
		}
		table[i] = pos
	}
	at := positions[columns[0]]
	for i, column := range columns[1:] {
		at = w.node("Add", nil, w.node("Mul", nil, at, w.ints(int64(len(strs[i+1])))), positions[column])
	}
	at = w.node("Gather", nil, w.ints(table...), at)
	return w.node("Gather", nil, w.floats([]int{len(rows) / dimension, dimension}, rows), at)
}

// add adds the category weights and the pairwise factor interactions to x, the output of the last layer.
func (c categoryValues) add(w *writer, x string) string {
	if x == "" {
		x = w.weight("output/bias")
	}
	for _, weights := range c.weights {
		x = w.node("Add", nil, x, weights)
	}
	if !c.pairs {
		return x
	}
	// The sum of all pairwise products is ((Σv)² − Σv²) / 2.
	sum := w.node("Sum", nil, c.factors...)
	var squares []string
	for _, factors := range c.factors {
		squares = append(squares, w.node("Mul", nil, factors, factors))
	}
	interactions := w.node("Sub", nil, w.node("Mul", nil, sum, sum), w.node("Sum", nil, squares...))
	pairs := w.node("ReduceSum", intAttribute("keepdims", 1), interactions, w.ints(1))
	return w.node("Add", nil, x, w.node("Mul", nil, pairs, w.floats(nil, []float32{0.5})))
}
