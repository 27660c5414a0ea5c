package main

import (
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/inputs"
)

func TestJobsFitTheirLimits(t *testing.T) {
	names := make(map[string]bool)
	for _, j := range jobs {
		if j.minutes < 1 || j.usualTime() > maxUsualTime {
			t.Errorf("job %s: takes %d minutes, want 1 to %v; split it", j.name, j.minutes, maxUsualTime.Minutes())
		}
		if names[j.name] {
			t.Errorf("job %s: is defined twice", j.name)
		}
		names[j.name] = true
	}
}

// A gated test that no job lists would never run, or never at its long size.
func TestEveryGatedTestHasAJob(t *testing.T) {
	listed := make(map[string]bool)
	for _, j := range jobs {
		for dir, names := range j.tests {
			for name := range strings.FieldsSeq(names) {
				listed[dir+"."+name] = true
			}
		}
	}
	for dir, files := range parseTests(t) {
		for _, name := range gatedTests(files) {
			if !listed[dir+"."+name] {
				t.Errorf("%s: no soak job runs %s; add it to jobs.go, or remove its gate if it takes under 30 seconds", dir, name)
			}
			delete(listed, dir+"."+name)
		}
	}
	for test := range listed {
		t.Errorf("jobs.go: %s does not exist or is not gated; remove it from its job", test)
	}
}

func TestGatedTests(t *testing.T) {
	const source = `package p
var size = soak.Size(1, 2)
func helper(t *testing.T) { soak.Only(t) }
func (c *cluster) method() { helper(c.t) }
func TestDirect(t *testing.T) { t.Run("", func(t *testing.T) { soak.Only(t) }) }
func TestByVariable(t *testing.T) { _ = size }
func TestByMethod(t *testing.T) { c.method() }
func TestByCondition(t *testing.T) { if soak.Enabled() {} }
func TestMain(m *testing.M) { soak.Enabled() }
func TestUngated(t *testing.T) { other.Size() }`
	var files []*ast.File
	for _, source := range []string{
		source, "//go:build special\n\npackage p\nfunc TestTagged(t *testing.T) {}", "//go:build !linux\n\npackage p\nfunc TestPlatform(t *testing.T) {}",
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	want := []string{"TestByCondition", "TestByMethod", "TestByVariable", "TestDirect", "TestTagged"}
	if got := gatedTests(files); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// otherVariables are the environment variables that tests may read besides the soak's. Any other could gate a test
// without the knowledge of TestEveryGatedTestHasAJob.
var otherVariables = []string{
	// Set by a target that CI or a soak job runs.
	"WEIR_TEST_BINARY", "WEIR_TEST_KUBERNETES", "WEIR_TEST_PYTHON", "WEIR_TEST_SKIP_SMOKE", "WEIR_TEST_SLURM",
	// Set by a test for its child process.
	"WEIR_TEST_CACHE", "WEIR_TEST_COLLECTOR", "WEIR_TEST_FAULT", "WEIR_TEST_INSIDE", "WEIR_TEST_JOIN_CHILD", "WEIR_TEST_PROBE",
	// Set by a developer, to find tests that depend on the speed of the machine.
	"WEIR_TEST_PAUSES",
	// Set by a developer, to debug a test or to run it against a service of their own.
	"WEIR_TEST_DIR", "WEIR_TEST_KEEP", "WEIR_TEST_LOG", "WEIR_TEST_S3", "WEIR_TEST_SCREENSHOTS", "WEIR_TEST_SLURM_CONF", "WEIR_TEST_URL",
}

func TestOnlyPackageSoakGatesTests(t *testing.T) {
	variable := regexp.MustCompile(`(?:["']|env\.)(WEIR_(?:SOAK|TEST_)\w*)`)
	walkSource(t, func(path string, content []byte) {
		for _, match := range variable.FindAllSubmatch(content, -1) {
			if name := string(match[1]); !slices.Contains(otherVariables, name) && path != "internal/test/soak/soak.go" {
				t.Errorf("%s: uses %s; gate the test with package internal/test/soak, or add the variable to otherVariables", path, name)
			}
		}
	})
}

// walkSource calls visit for each Go, Python and TypeScript file, with its path within the module.
func walkSource(t *testing.T, visit func(path string, content []byte)) {
	t.Helper()
	root := os.DirFS(inputs.Root(t))
	err := fs.WalkDir(root, ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && ((path != "." && strings.HasPrefix(entry.Name(), ".")) || entry.Name() == "node_modules"):
			return fs.SkipDir
		case !slices.Contains([]string{".go", ".py", ".ts"}, filepath.Ext(path)):
			return nil
		}
		content, err := fs.ReadFile(root, path)
		visit(path, content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// parseTests returns the test files by package directory.
func parseTests(t *testing.T) map[string][]*ast.File {
	t.Helper()
	files := make(map[string][]*ast.File)
	walkSource(t, func(path string, content []byte) {
		if !strings.HasSuffix(path, "_test.go") {
			return
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, content, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files[filepath.Dir(path)] = append(files[filepath.Dir(path)], file)
	})
	return files
}

// gatedTests returns the tests of a package that need a build tag, or that reach a gate of package soak through any
// functions, methods and variables. References are resolved by name alone, so it errs toward too many tests.
func gatedTests(files []*ast.File) (tests []string) {
	var gated []string
	users := make(map[string][]string) // the declarations that mention each name
	declare := func(name string, body ast.Node) {
		ast.Inspect(body, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok && isGate(s) {
				gated = append(gated, name)
			} else if id, ok := n.(*ast.Ident); ok {
				users[id.Name] = append(users[id.Name], name)
			}
			return true
		})
	}
	for _, file := range files {
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				declare(n.Name.Name, n)
				if needsTag(file) {
					gated = append(gated, n.Name.Name)
				}
				return false
			case *ast.ValueSpec:
				for _, name := range n.Names {
					declare(name.Name, n)
				}
			}
			return true
		})
	}
	for seen := map[string]bool{"TestMain": true, "_": true}; len(gated) > 0; gated = gated[1:] {
		if name := gated[0]; !seen[name] {
			seen[name], gated = true, append(gated, users[name]...)
			if strings.HasPrefix(name, "Test") {
				tests = append(tests, name)
			}
		}
	}
	slices.Sort(tests)
	return tests
}

func isGate(s *ast.SelectorExpr) bool {
	x, ok := s.X.(*ast.Ident)
	return ok && x.Name == "soak" && slices.Contains([]string{"Only", "Size", "Enabled"}, s.Sel.Name)
}

// needsTag reports whether a file is built on no supported platform without a build tag.
func needsTag(file *ast.File) bool {
	if len(file.Comments) == 0 {
		return false
	}
	condition, err := constraint.Parse(file.Comments[0].List[0].Text)
	if err != nil {
		return false // The comment is not a build constraint.
	}
	return !slices.ContainsFunc([]string{"linux amd64", "linux arm64", "darwin amd64", "darwin arm64"}, func(platform string) bool {
		return condition.Eval(func(tag string) bool { return tag == "unix" || slices.Contains(strings.Fields(platform), tag) })
	})
}
