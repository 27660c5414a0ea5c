package runs

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestSlicesArePrinted(t *testing.T) {
	var text strings.Builder
	printSlices(&text, &weirv1.Step{Name: "train", Outputs: map[string]string{"loss": "0.3"}})
	printSlices(&text, &weirv1.Step{Name: "evaluate", Outputs: map[string]string{
		"slices": `[{"slice":"city","value":"Bern","records":1200,"accuracy":0.75,"auc":0.8},{"slice":"city","value":"Rome","records":7,"accuracy":1}]`,
	}})
	want := `
slices of evaluate
SLICE  VALUE  RECORDS  ACCURACY  AUC
city   Bern   1200     0.7500    0.8000
city   Rome   7        1.0000    
`
	if text.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &text, want)
	}
}
