package mutation

import (
	"encoding/json"
	"fmt"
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
	// These fields are those of a patch.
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

func (m mutant) String() string { return m.name }

func (m mutant) patches() []patch { return []patch{{m.file, m.original, m.replacement}} }

// patch replaces a piece of source text. file is relative to root, and must contain original exactly once.
type patch struct{ file, original, replacement string }

// apply returns the content of the patched files, by name. It fails the test if a patch no longer applies.
func apply(t *testing.T, patches []patch) map[string]string {
	t.Helper()
	sources := make(map[string]string)
	for _, p := range patches {
		source, ok := sources[p.file]
		if !ok {
			content, err := os.ReadFile(filepath.Join(root, p.file))
			if err != nil {
				t.Fatal(err)
			}
			source = string(content)
		}
		if n := strings.Count(source, p.original); n != 1 {
			t.Fatalf("%s: contains %q %d times, want once; update the mutant", p.file, p.original, n)
		}
		sources[p.file] = edit.First(source, p.original, p.replacement)
		if _, err := parser.ParseFile(token.NewFileSet(), p.file, sources[p.file], parser.SkipObjectResolution); err != nil {
			t.Fatal(err)
		}
	}
	return sources
}

func forEachMutant[M fmt.Stringer](t *testing.T, byArea map[string][]M, f func(*testing.T, M)) {
	for _, area := range slices.Sorted(maps.Keys(byArea)) {
		t.Run(area, func(t *testing.T) {
			for _, m := range byArea[area] {
				t.Run(m.String(), func(t *testing.T) { f(t, m) })
			}
		})
	}
}

func TestMutantsApply(t *testing.T) {
	all := maps.Clone(mutants)
	maps.Copy(all, accessMutants)
	maps.Copy(all, libraryMutants)
	maps.Copy(all, hangMutants)
	maps.Copy(all, regressionMutants)
	forEachMutant(t, all, func(t *testing.T, m mutant) {
		apply(t, m.patches())
		dir, test := m.target()
		checkDeclared(t, dir, test)
	})
}

// checkDeclared fails unless the package in dir has a test of that name.
func checkDeclared(t *testing.T, dir, test string) {
	t.Helper()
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
}

func TestMutantsAreCaught(t *testing.T)        { checkCaught(t, mutants) }
func TestAccessMutantsAreCaught(t *testing.T)  { checkCaught(t, accessMutants) }
func TestLibraryMutantsAreCaught(t *testing.T) { checkCaught(t, libraryMutants) }

func checkCaught(t *testing.T, byArea map[string][]mutant) {
	soak.Only(t)
	controlDir := t.TempDir()
	controls := make(map[string]string) // Paths of unmutated test binaries, by package directory.
	forEachMutant(t, byArea, func(t *testing.T, m mutant) {
		dir, test := m.target()
		if controls[dir] == "" {
			controls[dir] = build(t, dir, filepath.Join(controlDir, dir), nil, unoptimized)
		}
		control := controls[dir]
		t.Parallel()
		if output, err := runTest(t, control, dir, test); err != nil || !strings.Contains(output, "--- PASS: "+test+" ") {
			t.Fatalf("%s does not pass without the mutant: %v\n%s", test, err, output)
		}
		binary := build(t, dir, t.TempDir(), m.patches(), unoptimized)
		// Require a FAIL line: a timeout, or a crash outside the test, does not count as catching the mutant.
		if output, _ := runTest(t, binary, dir, test); !strings.Contains(output, "--- FAIL: "+test+" ") {
			t.Errorf("the mutant survives %s:\n%s", test, output)
		}
	})
}

// writeOverlay stores the patched files, and returns the path of the overlay that refers to them.
func writeOverlay(t *testing.T, patches []patch) string {
	t.Helper()
	dir := t.TempDir()
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	replace := make(map[string]string)
	for file, source := range apply(t, patches) {
		original, err := filepath.Abs(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		replace[original] = write(fmt.Sprintf("mutant%d.go", len(replace)), []byte(source))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	return write("overlay.json", overlay)
}

// unoptimized is a flag for build that saves time if the test is short.
const unoptimized = "-gcflags=-N -l -dwarf=false"

// build compiles the tests of the package in dir, with the patches, into outDir, and returns the path of the binary.
// Building separately from running means that a compile error is never mistaken for a caught mutant.
func build(t *testing.T, dir, outDir string, patches []patch, flags ...string) string {
	t.Helper()
	binary := filepath.Join(outDir, "package.test")
	args := append([]string{"test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", writeOverlay(t, patches), "-o", binary}, flags...)
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Env = append(os.Environ(), "GOGC=400") // The compiler otherwise spends much of its time collecting garbage.
	cmd.Dir = filepath.Join(root, dir)
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, output)
	}
	return binary
}

// runTest runs one test in a test binary of the package in dir.
func runTest(t *testing.T, binary, dir, test string, flags ...string) (output string, err error) {
	args := append([]string{"-test.v", "-test.timeout=2m", "-test.run=^" + test + "$"}, flags...)
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Dir = filepath.Join(root, dir)
	combined, err := cmd.CombinedOutput()
	return string(combined), err
}
