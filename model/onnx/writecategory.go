package onnx

import (
	"slices"

	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnxpb"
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
		rows := w.lookupRows(c, positions, 0)
		if factors == 0 {
			all.weights = append(all.weights, rows)
			continue
		}
		parts := &onnxpb.NodeProto{
			OpType: "Split", Attribute: intAttribute("axis", 1),
			Input: []string{rows, w.ints(int64(outputs), int64(factors))}, Output: []string{w.name(), w.name()},
		}
		w.graph.Node = append(w.graph.Node, parts)
		all.weights = append(all.weights, parts.Output[0])
		all.factors = append(all.factors, parts.Output[1])
	}
	return all
}

// columns adds an input for each categorical column. It returns, by column, the name of the value that holds the
// vocabulary indexes.
func (w *writer) columns(categories []model.Category) map[string]string {
	terms := make(map[string][]model.Term) // by column
	for _, c := range categories {
		if c.Shares != "" { // A column's vocabulary lacks the values that got their rows from the other column.
			fail("the category %s shares embedding rows, which the ONNX export does not support; serve the model with Weir, or train it without 'as'", c)
		}
		for _, term := range c.Terms {
			if term.IsList() || !slices.Contains([]string{"", exactFunction, "vocabulary"}, term.Function) {
				fail("the term %s needs string operations that ONNX lacks; compute it as a column in a transform step, and train on that column", term)
			}
			terms[term.Column] = append(terms[term.Column], term)
		}
	}
	positions := make(map[string]string)
	w.vocabularies = make(map[string][]string)
	for _, column := range model.Columns(categories) {
		strs := w.vocabulary(column, terms[column])
		keys, indexes := lookupKeys(strs, w.bundle.Schema.Edition.Has(encoding.EqualValues))
		if slices.ContainsFunc(terms[column], isExact) { // The term tells spellings apart, so each needs its own index.
			for i := len(strs); i < len(keys); i++ {
				strs, indexes[i] = append(strs, string(keys[i])), int64(i)
			}
		}
		w.graph.Input = append(w.graph.Input, portOf(column, onnxpb.TensorProto_STRING))
		w.vocabularies[column], positions[column] = strs, w.mlNode("LabelEncoder", slices.Concat(
			[]*onnxpb.AttributeProto{{Name: "keys_strings", Type: onnxpb.AttributeProto_STRINGS, Strings: keys}},
			intsAttribute("values_int64s", indexes...), intAttribute("default_int64", len(strs)),
		), column)
	}
	return positions
}

const exactFunction = "exact"

func isExact(t model.Term) bool { return t.Function == exactFunction }

// vocabulary returns a column's known values: those seen in training, those that its terms list, and the missing-value
// markers.
func (w *writer) vocabulary(column string, terms []model.Term) []string {
	strs, known := w.bundle.Schema.Vocabulary[column]
	switch {
	case known:
	case slices.ContainsFunc(terms, func(t model.Term) bool { return t.Function == "" }):
		fail("the model has only hashes for the values of column %q; "+
			"a model stores 1 to %d distinct values per column and 256 KiB in total, or none if an older release trained it; "+
			"list the values that matter with vocabulary(), and train again", column, model.MaxVocabulary)
	case slices.ContainsFunc(terms, isExact):
		fail("the model has only hashes for the term exact(%s); train on the plain column instead", column)
	}
	strs = append(slices.Clone(strs), "")
	for _, term := range terms {
		strs = append(strs, term.Vocabulary...)
	}
	markers := w.bundle.Schema.Markers()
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
func (w *writer) lookupRows(c model.Category, positions map[string]string, tableIndex int) string {
	schema := w.bundle.Schema
	stored, dimension := w.bundle.AllRows()[tableIndex], w.model.Tables()[tableIndex].Dimension
	columns := model.Columns([]model.Category{c})
	keys, err := model.BindCategories([]model.Category{c}, func(name string) (int, error) { return slices.Index(columns, name), nil })
	if err != nil {
		fail("%w", err)
	}
	keys.UseMarkers(schema.Markers(), schema.Quantities)
	strs, count := make([][]string, len(columns)), 1
	for i, column := range columns {
		strs[i] = append(slices.Clip(w.vocabularies[column]), unseen)
		count *= len(strs[i])
		if count > maxCombinations {
			fail("the category %q has more than %d combinations of values", c.String(), maxCombinations)
		}
	}
	// Row 0 is the zero vector, for values that have no embedding.
	rows := make([]float32, dimension)
	known := make(map[uint64]int64)
	table := make([]int64, count)
	fields := make([]string, len(columns))
	row := make([]float32, dimension)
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
			stored.Read(row, key, func(int) { isKnown = false })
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
