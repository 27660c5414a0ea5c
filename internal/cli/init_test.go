package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestInitTellsNumbersFromClasses looks at the workflow for labels of several kinds. writeWorkflow compiles what it writes.
func TestInitTellsNumbersFromClasses(t *testing.T) {
	for name, test := range map[string]struct {
		label func(i int) string
		want  string
	}{
		"prices":       {func(i int) string { return fmt.Sprintf("%.2f", 100000+float64(i)*99.5) }, "steps.evaluate.rmse < 11500 #"},
		"whole prices": {func(i int) string { return fmt.Sprint(i * i) }, "predict: number"},
		"words":        {func(i int) string { return []string{"ham", "spam"}[i%2] }, "steps.evaluate.log_loss < 0.693 #"},
		"digits":       {func(i int) string { return fmt.Sprint(i % 10) }, "steps.evaluate.log_loss < 2.3 #"},
		"half stars":   {func(i int) string { return fmt.Sprint(float64(i%8) / 2) }, "predict: number"},
	} {
		directory := t.TempDir()
		var text strings.Builder
		text.WriteString("size,what\n")
		for i := range 400 {
			fmt.Fprintf(&text, "%d,%s\n", i, test.label(i))
		}
		if err := os.WriteFile(filepath.Join(directory, "data.csv"), []byte(text.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := writeWorkflow(t.Context(), directory, column{}, io.Discard, io.Discard); err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		written, err := os.ReadFile(filepath.Join(directory, "workflow.yaml"))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(written), test.want) {
			t.Errorf("%s: %q is missing in\n%s", name, test.want, written)
		}
	}
}
