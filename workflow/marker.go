package workflow

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/model"
)

// CodeWarning returns a warning that NA in a string column is read as a missing value, although it may be a code.
// markers are the table's missing value markers; the suggested fix keeps the others.
func CodeWarning(column string, markers []string) string {
	others := slices.DeleteFunc(append([]string{}, markers...), func(text string) bool { return text == model.AmbiguousMarker })
	list, _ := json.Marshal(others) // Strings always encode.
	return fmt.Sprintf(`column %s: %q is treated as a missing value; if it is a real value, `+
		`set missing_values: %s in the split, or settings={"split.missing_values": %[3]s} in Python`,
		column, model.AmbiguousMarker, list)
}
