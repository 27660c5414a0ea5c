package program_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

// The example program in docs/guides/plugins.md must work as written.
func TestPythonProtocolExampleWorks(t *testing.T) {
	interpreter := python.With(t)
	page, err := os.ReadFile("../../docs/guides/plugins.md")
	if err != nil {
		t.Fatal(err)
	}
	_, code, _ := strings.Cut(string(page), "```python\n# line.py")
	code, _, found := strings.Cut(code, "```")
	if !found {
		t.Fatal("there is no line.py on the page")
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "line.py"), []byte("#"+code), 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := program.Start(t.Context(), program.Config{
		Program: model.Program{Command: []string{interpreter, "line.py"}}, Dir: dir, Output: t.Output(),
		Schema: model.Schema{Features: []model.Feature{{Name: "x", Scale: 1}}, Label: "y", Target: &model.Feature{Name: "y", Scale: 1}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	d, err := p.Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	gradient := make([]float32, 2)
	loss, err := p.Gradient(d.Start, points(1, 2), gradient)
	if want := []float32{-6, -10}; err != nil || loss != 5 || !slices.Equal(gradient, want) {
		t.Errorf("loss %g, gradient %v, want 5 and %v; %v", loss, gradient, want, err)
	}
	out := make([]float32, 2)
	if err := p.Outputs([]float32{1, 2}, points(0, 0).Arrays, out); err != nil || !slices.Equal(out, []float32{3, 5}) {
		t.Errorf("outputs %v, %v", out, err)
	}
}
