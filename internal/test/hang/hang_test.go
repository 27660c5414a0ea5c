package hang

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/inputs"
)

// The linker silently ignores a variable that does not exist, so only a real build shows that the flag works.
func TestOnlyTestBuildsScaleTimeouts(t *testing.T) {
	root := inputs.Root(t)
	inputs.Declare(t, "testdata", filepath.Join(root, "internal", "wait", "timescale"))
	for flags, want := range map[string]string{"": "1s\n", scaleTimeouts: "3s\n"} {
		got, err := exec.CommandContext(t.Context(), "go", "run", "-ldflags", flags, "./testdata/scaled").CombinedOutput()
		if err != nil || string(got) != want {
			t.Errorf("with the flags %q: %q, %v; want %q", flags, got, err, want)
		}
	}
	makefile, err := os.ReadFile(filepath.Join(root, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(makefile), scaleTimeouts+`" -o bin/test/weir `) || strings.Count(string(makefile), "timescale.") != 1 {
		t.Errorf("the Makefile must pass %q to the build of bin/test/weir, and to no other", scaleTimeouts)
	}
}
