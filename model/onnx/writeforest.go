package onnx

import (
	"math"

	"github.com/weir-ml/weir/model/forest"
)

// nativeTrees adds the categorical inputs, the forest and the outputs of a model of trees that Weir has trained. x holds
// the numeric features, or is empty if there are none.
func (w *writer) nativeTrees(f *forest.Forest, x string) {
	schema := w.bundle.Schema
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		fail("%w", err)
	}
	columns, positions := nonEmpty(x), w.columns(categories)
	for _, c := range categories {
		// A row holds the code plus 1. A value without a row is treated as missing.
		code := w.node("Sub", nil, w.lookupRows(c, positions, 0), w.floats(nil, []float32{1}))
		isUnknown := w.node("Less", nil, code, w.floats(nil, []float32{0}))
		columns = append(columns, w.node("Where", nil, isUnknown, w.floats(nil, []float32{float32(math.NaN())}), code))
	}
	w.treePredictions(f, w.toDouble(w.node("Concat", intAttribute("axis", 1), columns...)), schema.Classes)
}
