package workflow

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
)

// MaxOutlierWarnings is the maximum number of features for which outliers are reported.
const MaxOutlierWarnings = 5

// OutlierWarning describes an outlier and its effect on a split with the given value of "normalize".
func OutlierWarning(column string, o dataloader.Outlier, isLabel bool, normalize string) string {
	effect := "this outlier distorts feature scaling and predictions; correct it, or set 'normalize: robust' in the split step"
	switch {
	case isLabel:
		effect = "labels are never clipped, so this outlier distorts the model and its RMSE; correct it, or filter it out with a transform step"
	case normalize == "robust":
		effect = "'normalize: robust' clips such outliers; correct the value if it is an error, or take the logarithm of the column if it has a long tail"
	}
	return fmt.Sprintf("column %s: %s; %s", column, DescribeOutlier(o), effect)
}

// DescribeOutlier describes an outlier and the usual range of its column.
func DescribeOutlier(o dataloader.Outlier) string {
	text := func(x float32) string {
		if plain := strconv.FormatFloat(float64(x), 'f', -1, 32); len(plain) <= 16 {
			return plain
		}
		return strconv.FormatFloat(float64(x), 'g', -1, 32)
	}
	if o.Low == o.High {
		return fmt.Sprintf("%s is far from the usual values, such as %s", text(o.Value), text(o.Low))
	}
	return fmt.Sprintf("%s is far outside the usual range of %s to %s", text(o.Value), text(o.Low), text(o.High))
}

// CodeWarning returns a warning that NA in a string column is read as a missing value, although it may be a code.
// markers are the table's missing value markers; the suggested fix keeps the others.
func CodeWarning(column string, markers []string) string {
	others := slices.DeleteFunc(append([]string{}, markers...), func(text string) bool { return text == model.AmbiguousMarker })
	list, _ := json.Marshal(others) // Strings always encode.
	return fmt.Sprintf(`column %s: %q is treated as a missing value; if it is a real value, `+
		`set missing_values: %s in the split, or settings={"split.missing_values": %[3]s} in Python`,
		column, model.AmbiguousMarker, list)
}
