package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// printSlices shows how well a model does on parts of the records, if its evaluation has any. A metric that no part has gets no
// column.
func printSlices(w io.Writer, step *weirv1.Step) {
	var parts []map[string]any
	if json.Unmarshal([]byte(step.GetOutputs()["slices"]), &parts) != nil || len(parts) == 0 {
		return
	}
	columns := slices.DeleteFunc([]string{"slice", "value", "records", "accuracy", "log_loss", "auc", "group_auc", "calibration", "rmse"}, func(column string) bool {
		return !slices.ContainsFunc(parts, func(part map[string]any) bool { return part[column] != nil })
	})
	rows := [][]string{strings.Split(strings.ToUpper(strings.ReplaceAll(strings.Join(columns, " "), "_", "-")), " ")}
	for _, part := range parts {
		row := make([]string, len(columns))
		for i, column := range columns {
			switch value := part[column].(type) {
			case string:
				row[i] = value
			case float64:
				row[i] = fmt.Sprintf("%.4f", value)
				if column == "records" {
					row[i] = fmt.Sprintf("%.0f", value)
				}
			}
		}
		rows = append(rows, row)
	}
	fmt.Fprintf(w, "\nslices of %s\n", step.GetName())
	// The writer's error comes back from the last print of the caller.
	_ = table(w, rows)
}
