package onnx

import (
	"slices"

	"github.com/weir-ml/weir/internal/model/onnxpb"
	"github.com/weir-ml/weir/model"
)

// maxCombinations bounds the table of a cross: one entry for each combination of its values.
const maxCombinations = 1 << 22

// written has what the categories of a model add to its graph: for each one a value with the weights of every record, and one with the
// factors.
type written struct {
	weights, factors []string
	pairs            bool
}

// categories adds an input for each column that categories read, and finds their rows by the texts that the training has seen.
func (w *writer) categories() (all written) {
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
	places := w.columns(categories)
	for _, c := range categories {
		rows := w.rowsOf(c, places, outputs+factors)
		if factors == 0 {
			all.weights = append(all.weights, rows)
			continue
		}
		parts := &onnxpb.NodeProto{OpType: "Split", Attribute: integer("axis", 1), Input: []string{rows, w.ints(int64(outputs), int64(factors))}, Output: []string{w.name(), w.name()}}
		w.graph.Node = append(w.graph.Node, parts)
		all.weights, all.factors = append(all.weights, parts.Output[0]), append(all.factors, parts.Output[1])
	}
	return all
}

// columns adds an input for each column that categories read. It returns the names of the places that their texts have among those that the
// training has seen.
func (w *writer) columns(categories []model.Category) map[string]string {
	places := make(map[string]string)
	for _, column := range model.Columns(categories) {
		texts := w.textsOf(column)
		w.graph.Input = append(w.graph.Input, portOf(column, onnxpb.TensorProto_STRING))
		encoder := &onnxpb.NodeProto{OpType: "LabelEncoder", Domain: "ai.onnx.ml", Input: []string{column}, Output: []string{w.name()}}
		keys := &onnxpb.AttributeProto{Name: "keys_strings", Type: onnxpb.AttributeProto_STRINGS}
		numbers := &onnxpb.AttributeProto{Name: "values_int64s", Type: onnxpb.AttributeProto_INTS}
		for i, text := range texts {
			keys.Strings, numbers.Ints = append(keys.Strings, []byte(text)), append(numbers.Ints, int64(i))
		}
		encoder.Attribute = append([]*onnxpb.AttributeProto{keys, numbers}, integer("default_int64", len(texts))...)
		w.graph.Node = append(w.graph.Node, encoder)
		places[column] = encoder.Output[0]
	}
	return places
}

// textsOf returns the texts that a column may have: those that the training has seen, and those that stand for a missing value.
func (w *writer) textsOf(column string) []string {
	texts, known := w.bundle.Schema.Vocabulary[column]
	if !known {
		fail("the model has only hashes for the values of column %q; the original strings are stored only for columns with up to %d distinct values, and older releases did not store them", column, model.MaxVocabulary)
	}
	markers := w.bundle.Schema.Markers()
	texts = append(slices.Clone(texts), "")
	for _, marker := range markers.InNumbers() {
		if markers.Missing(marker, slices.Contains(w.bundle.Schema.Quantities, column)) {
			texts = append(texts, marker)
		}
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}

// unseen is a text that no training had.
const unseen = "\x00unseen"

// rowsOf adds what finds the row of a category: its columns give a place in a table of all combinations, and that the row.
func (w *writer) rowsOf(c model.Category, places map[string]string, dimension int) string {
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
	texts, count := make([][]string, len(columns)), 1
	for i, column := range columns {
		texts[i] = append(w.textsOf(column), unseen)
		if count *= len(texts[i]); count > maxCombinations {
			fail("the category %q has more than %d combinations of values", c.String(), maxCombinations)
		}
	}
	// The first row is that of a value without one.
	rows, known, table := make([]float32, dimension), make(map[uint64]int64), make([]int64, count)
	fields, row := make([]string, len(columns)), make([]float32, dimension)
	for i := range table {
		rest := i
		for j := len(columns) - 1; j >= 0; j-- {
			fields[j], rest = texts[j][rest%len(texts[j])], rest/len(texts[j])
		}
		key, _, err := keys.Read(nil, fields)
		if err != nil || len(key) != 1 {
			fail("the category %q cannot read %q: %w", c.String(), fields, err)
		}
		place, seen := known[key[0]]
		if !seen {
			isKnown := true
			w.bundle.Rows.Read(row, key, func(int) { isKnown = false })
			if isKnown {
				place = int64(len(rows) / dimension)
				rows = append(rows, row...)
			}
			known[key[0]] = place
		}
		table[i] = place
	}
	at := places[columns[0]]
	for i, column := range columns[1:] {
		at = w.node("Add", nil, w.node("Mul", nil, at, w.ints(int64(len(texts[i+1])))), places[column])
	}
	at = w.node("Gather", nil, w.ints(table...), at)
	return w.node("Gather", nil, w.floats([]int{len(rows) / dimension, dimension}, rows), at)
}

// add adds weights, and the products of the factors of all pairs, to the outputs of the last layer.
func (c written) add(w *writer, x string) string {
	if x == "" {
		x = w.weight("output/bias")
	}
	for _, weights := range c.weights {
		x = w.node("Add", nil, x, weights)
	}
	if !c.pairs {
		return x
	}
	// The sum over all pairs is half of what the square of the sum has more than the sum of the squares.
	sum := w.node("Sum", nil, c.factors...)
	var squares []string
	for _, factors := range c.factors {
		squares = append(squares, w.node("Mul", nil, factors, factors))
	}
	more := w.node("Sub", nil, w.node("Mul", nil, sum, sum), w.node("Sum", nil, squares...))
	pairs := w.node("ReduceSum", integer("keepdims", 1), more, w.ints(1))
	return w.node("Add", nil, x, w.node("Mul", nil, pairs, w.floats(nil, []float32{0.5})))
}
