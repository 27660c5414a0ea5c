// Command affected prints the packages whose tests a change can affect. The change is everything in the working tree that
// differs from the merge base of HEAD and the commit that is its argument. It runs in the root of the repository.
//
// It follows imports and embedded files. It does not know which files a test opens outside its package's directory.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
)

const module = "github.com/weir-ml/weir/"

// always lists the packages whose tests read the whole repository.
var always = []string{module + "test/lint", module + "test/internal/soaker"}

// goPackage is the output of 'go list' for one package.
type goPackage struct {
	ImportPath                         string
	EmbedPatterns                      []string
	Imports, TestImports, XTestImports []string
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: affected COMMIT")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "affected:", err)
		os.Exit(1)
	}
}

func run(base string) error {
	changed, err := output("git", "diff", "-z", "--name-only", "--no-renames", "--merge-base", base, "--")
	if err != nil {
		return err
	}
	untracked, err := output("git", "ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return err
	}
	listing, err := output("go", "list", "-e", "-json=ImportPath,EmbedPatterns,Imports,TestImports,XTestImports", "./...")
	if err != nil {
		return err
	}
	packages := make(map[string]goPackage)
	for decoder := json.NewDecoder(bytes.NewReader(listing)); decoder.More(); {
		var p goPackage
		if err := decoder.Decode(&p); err != nil {
			return fmt.Errorf("go list: %w", err)
		}
		packages[p.ImportPath] = p
	}
	files := strings.FieldsFunc(string(changed)+string(untracked), func(r rune) bool { return r == 0 })
	for _, name := range affected(packages, files) {
		fmt.Println(name)
	}
	return nil
}

func output(program string, arguments ...string) ([]byte, error) {
	command := exec.Command(program, arguments...)
	command.Stderr = os.Stderr
	content, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", program, arguments[0], err)
	}
	return content, nil
}

// affected returns the sorted import paths of the packages to test after a change to files.
func affected(packages map[string]goPackage, files []string) (selected []string) {
	if len(files) == 0 {
		return nil
	}
	importers := make(map[string][]string)
	for name, p := range packages {
		for _, imported := range p.Imports {
			importers[imported] = append(importers[imported], name)
		}
	}
	rebuilt := make(map[string]bool)
	var rebuild func(name string)
	rebuild = func(name string) {
		if !rebuilt[name] {
			rebuilt[name] = true
			for _, importer := range importers[name] {
				rebuild(importer)
			}
		}
	}
	for _, file := range files {
		if slices.Contains([]string{".go", ".s", ".h"}, path.Ext(file)) && !strings.HasSuffix(file, "_test.go") {
			rebuild(module + path.Dir(file)) // The package may have been deleted.
		}
		for name, p := range packages {
			if file == "go.mod" || file == "go.sum" || p.embeds(module+file) {
				rebuild(name)
			}
		}
		for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
			if _, found := packages[module+dir]; found {
				selected = append(selected, module+dir)
				break
			}
		}
	}
	for name, p := range packages {
		if rebuilt[name] || slices.ContainsFunc(slices.Concat(p.TestImports, p.XTestImports), func(i string) bool { return rebuilt[i] }) {
			selected = append(selected, name)
		}
	}
	if rebuilt[module+"cmd/weir"] { // These tests build the program instead of importing it.
		selected = append(selected, module+"test/e2e")
	}
	selected = append(selected, always...)
	slices.Sort(selected)
	return slices.Compact(selected)
}

// embeds reports whether the package embeds a file, or a directory above it. Patterns match a deleted file too.
func (p goPackage) embeds(file string) bool {
	for _, pattern := range p.EmbedPatterns {
		for name := file; name != "."; name = path.Dir(name) {
			// The compiler reports a malformed pattern.
			if matches, _ := path.Match(p.ImportPath+"/"+strings.TrimPrefix(pattern, "all:"), name); matches {
				return true
			}
		}
	}
	return false
}
