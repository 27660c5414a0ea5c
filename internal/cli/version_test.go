package cli

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/kernel"
)

func TestVersionTellsTheKernelsOfTheEnvironment(t *testing.T) {
	before := kernel.Class()
	defer func() {
		if err := kernel.SetClass(before); err != nil {
			t.Error(err)
		}
	}()
	t.Setenv("WEIR_CPU", "portable")
	if text, err := run(t, "version"); err != nil || !strings.Contains(text, " on portable)") {
		t.Errorf("%v: %s", err, text)
	}
	t.Setenv("WEIR_CPU", "sse")
	if _, err := run(t, "version"); err == nil || !strings.Contains(err.Error(), "WEIR_CPU: ") {
		t.Errorf("kernels that do not exist: %v", err)
	}
}
