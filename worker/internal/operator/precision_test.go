package operator_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/worker/internal/operator"
)

func TestSplitRejectsACoarseLabel(t *testing.T) {
	tables, text := newTables(t), []byte("large,small\n")
	for i := range 100 {
		text = fmt.Appendf(text, "%.1f,%d\n", 1e8+float64(i)/5, i)
	}
	data := tables.write("a.csv", string(text))
	split := func(e edition.Edition, label string) error {
		step := newStep(t, tables.store, map[string]any{"data": data, "label": label, "predict": "number", "holdout": 0.2})
		step.Spec.Edition = uint32(e)
		_, err := operator.Run(t.Context(), operator.Split, step)
		return err
	}
	if err := split(edition.Newest, "large"); !operator.IsPermanent(err) || !strings.Contains(err.Error(), "round them to multiples of 8") {
		t.Errorf("as a label: got %v", err)
	}
	if err := split(edition.Newest, "small"); err != nil {
		t.Errorf("as a feature: got %v", err)
	}
	if err := split(edition.PreciseLabels-1, "large"); err != nil {
		t.Errorf("in an earlier edition: got %v", err)
	}
}
