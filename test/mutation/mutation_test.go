package mutation

import (
	"encoding/json"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
)

// root is the module root.
const root = "../.."

// mutant is a bug that a test must catch.
type mutant struct {
	name string
	// file is relative to root, and must contain original exactly once.
	file, original, replacement string
	// test is the name of a test in the package of file, or "dir.TestName" for a test in another package.
	test string
}

// target returns the package directory, relative to root, and the name of the test that must catch the mutant.
func (m mutant) target() (dir, test string) {
	if dir, test, ok := strings.Cut(m.test, "."); ok {
		return dir, test
	}
	return filepath.Dir(m.file), m.test
}

// source returns the content of the file with the mutation applied.
func (m mutant) source(t *testing.T) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(root, m.file))
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(content), m.original); n != 1 {
		t.Fatalf("%s: contains %q %d times, want once; update the mutant", m.file, m.original, n)
	}
	return edit.First(string(content), m.original, m.replacement)
}

func forEachMutant(t *testing.T, byArea map[string][]mutant, f func(*testing.T, mutant)) {
	for _, area := range slices.Sorted(maps.Keys(byArea)) {
		t.Run(area, func(t *testing.T) {
			for _, m := range byArea[area] {
				t.Run(m.name, func(t *testing.T) { f(t, m) })
			}
		})
	}
}

func TestMutantsApply(t *testing.T) {
	all := maps.Clone(mutants)
	maps.Copy(all, libraryMutants)
	forEachMutant(t, all, func(t *testing.T, m mutant) {
		if _, err := parser.ParseFile(token.NewFileSet(), m.file, m.source(t), parser.SkipObjectResolution); err != nil {
			t.Error(err)
		}
		dir, test := m.target()
		entries, err := os.ReadDir(filepath.Join(root, dir))
		if err != nil {
			t.Fatal(err)
		}
		declaresTest := func(entry os.DirEntry) bool {
			if !strings.HasSuffix(entry.Name(), "_test.go") {
				return false
			}
			content, err := os.ReadFile(filepath.Join(root, dir, entry.Name()))
			return err == nil && strings.Contains(string(content), "\nfunc "+test+"(")
		}
		if !slices.ContainsFunc(entries, declaresTest) {
			t.Errorf("%s: has no test %s; update the mutant", dir, test)
		}
	})
}

func TestMutantsAreCaught(t *testing.T)        { checkCaught(t, mutants) }
func TestLibraryMutantsAreCaught(t *testing.T) { checkCaught(t, libraryMutants) }

func checkCaught(t *testing.T, byArea map[string][]mutant) {
	soak.Only(t)
	controlDir := t.TempDir()
	controls := make(map[string]string) // Paths of unmutated test binaries, by package directory.
	forEachMutant(t, byArea, func(t *testing.T, m mutant) {
		dir, test := m.target()
		if controls[dir] == "" {
			controls[dir] = build(t, dir, filepath.Join(controlDir, dir))
		}
		control := controls[dir]
		t.Parallel()
		if output, err := runTest(t, m, control); err != nil || !strings.Contains(output, "--- PASS: "+test+" ") {
			t.Fatalf("%s does not pass without the mutant: %v\n%s", test, err, output)
		}
		scratch := t.TempDir()
		// Require a FAIL line: a timeout, or a crash outside the test, does not count as catching the mutant.
		if output, _ := runTest(t, m, build(t, dir, scratch, "-overlay", writeOverlay(t, m, scratch))); !strings.Contains(output, "--- FAIL: "+test+" ") {
			t.Errorf("the mutant survives %s:\n%s", test, output)
		}
	})
}

// writeOverlay stores the mutated file in outDir, and returns the path of the overlay that refers to it.
func writeOverlay(t *testing.T, m mutant, outDir string) string {
	t.Helper()
	original, err := filepath.Abs(filepath.Join(root, m.file))
	if err != nil {
		t.Fatal(err)
	}
	mutated, overlay := filepath.Join(outDir, "mutant.go"), filepath.Join(outDir, "overlay.json")
	overlayJSON, err := json.Marshal(map[string]any{"Replace": map[string]string{original: mutated}})
	if err == nil {
		err = os.WriteFile(overlay, overlayJSON, 0o600)
	}
	if err == nil {
		err = os.WriteFile(mutated, []byte(m.source(t)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return overlay
}

// build compiles the tests of the package in dir into outDir, and returns the path of the binary. Building separately
// from running means that a compile error is never mistaken for a caught mutant. Optimization and symbols are
// disabled to save time.
func build(t *testing.T, dir, outDir string, flags ...string) string {
	t.Helper()
	binary := filepath.Join(outDir, "package.test")
	args := append([]string{"test", "-c", "-vet=off", "-gcflags=-N -l -dwarf=false", "-ldflags=-s -w", "-o", binary}, flags...)
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Env = append(os.Environ(), "GOGC=400") // The compiler otherwise spends much of its time collecting garbage.
	cmd.Dir = filepath.Join(root, dir)
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, output)
	}
	return binary
}

// runTest runs the mutant's test in the given test binary.
func runTest(t *testing.T, m mutant, binary string) (output string, err error) {
	dir, test := m.target()
	cmd := exec.CommandContext(t.Context(), binary, "-test.v", "-test.timeout=2m", "-test.run=^"+test+"$")
	cmd.Dir = filepath.Join(root, dir)
	combined, err := cmd.CombinedOutput()
	return string(combined), err
}
