package sample

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
)

// maxImportant is the number of features whose importance a summary lists.
const maxImportant = 10

// TreesSummary is like Summary for a tree model. It also lists the features with the largest share of the gain.
func TreesSummary(f *model.ForestSummary, schema model.Schema) string {
	if f == nil {
		return ""
	}
	if f.Trees == 0 {
		return "The model has no trees, and predicts a constant."
	}
	text := fmt.Sprintf("The model has %s with %s leaves in total.", humanize.Amount(f.Trees, "gradient-boosted tree"), humanize.Count(f.Leaves))
	names := schema.TreeFeatures()
	var order []int
	for i := range min(len(names), len(f.Importance)) {
		if f.Importance[i] > 0 {
			order = append(order, i)
		}
	}
	if len(order) == 0 {
		return text
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(f.Importance[b], f.Importance[a]) })
	var parts []string
	for _, i := range order[:min(len(order), maxImportant)] {
		parts = append(parts, fmt.Sprintf("%q %.1f%%", names[i], 100*f.Importance[i]))
	}
	return text + " Feature importance by gain: " + strings.Join(parts, ", ") + "."
}
