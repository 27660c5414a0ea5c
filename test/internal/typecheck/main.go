// Command typecheck checks the types of all packages and their tests for darwin/arm64 with the build tag "clouds". CI
// compiles the lean build for linux/amd64, so this one target adds the files for macOS, for arm64 and for the other
// clouds. Run it in the root of the module.
//
// 'go build' and 'go vet' would compile every dependency again, which takes minutes. This command only reads their
// declarations. It does not assemble or link; 'make package' does, for every combination.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

type target struct{ system, architecture, tags string }

func main() {
	debug.SetGCPercent(200) // Most of the heap is live until the end.
	t := target{"darwin", "arm64", "clouds"}
	if problems := newChecker(".").check(t); len(problems) > 0 {
		fmt.Fprintf(os.Stderr, "typecheck: errors for %s/%s with the tag %s:\n%s\n", t.system, t.architecture, t.tags, strings.Join(problems, "\n"))
		os.Exit(1)
	}
}

// checker checks the module in dir. It parses each file once, although tests add variants of packages.
type checker struct {
	dir       string
	positions *token.FileSet
	files     map[string]*ast.File // by path
}

func newChecker(dir string) *checker {
	return &checker{dir: dir, positions: token.NewFileSet(), files: make(map[string]*ast.File)}
}

// check returns the errors that the module has for a target.
func (c *checker) check(t target) (problems []string) {
	roots, err := packages.Load(&packages.Config{
		Mode:       packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps | packages.NeedModule,
		Dir:        c.dir,
		Env:        append(os.Environ(), "CGO_ENABLED=0", "GOOS="+t.system, "GOARCH="+t.architecture),
		BuildFlags: []string{"-tags=" + t.tags},
		Tests:      true,
	}, "./...")
	if err != nil {
		return []string{err.Error()}
	}
	if len(roots) == 0 {
		return []string{"no packages found; run this command in the root of the module"}
	}
	report := func(err error) { problems = append(problems, err.Error()) }
	for p := range packages.Postorder(roots) {
		for _, err := range p.Errors {
			report(err)
		}
		config := types.Config{
			Importer:         importer(p.Imports),
			Sizes:            types.SizesFor("gc", t.architecture),
			IgnoreFuncBodies: !slices.Contains(roots, p),
			Error:            report,
		}
		p.Types, _ = config.Check(p.PkgPath, c.positions, c.parse(p, report), nil) // It has reported each error.
	}
	slices.Sort(problems)
	return slices.Compact(problems) // A package is checked both with and without its tests.
}

func (c *checker) parse(p *packages.Package, report func(error)) (files []*ast.File) {
	if p.PkgPath == "unsafe" {
		return nil // Its source is only documentation.
	}
	for _, path := range p.GoFiles {
		if c.files[path] == nil {
			file, err := parser.ParseFile(c.positions, path, nil, parser.SkipObjectResolution)
			if err != nil {
				report(err)
				continue
			}
			if p.Module == nil || !p.Module.Main {
				dropBodies(file)
			}
			c.files[path] = file
		}
		files = append(files, c.files[path])
	}
	return files
}

// dropBodies frees the statements of a dependency's functions, which are never checked.
func dropBodies(file *ast.File) {
	for _, declaration := range file.Decls {
		if function, ok := declaration.(*ast.FuncDecl); ok && function.Body != nil {
			function.Body.List = nil
		}
	}
}

// importer resolves the imports of one package, which must have been checked already.
type importer map[string]*packages.Package

func (i importer) Import(path string) (*types.Package, error) {
	if path == "unsafe" {
		return types.Unsafe, nil
	}
	if p := i[path]; p != nil {
		return p.Types, nil
	}
	return nil, fmt.Errorf("package %s was not loaded", path)
}
