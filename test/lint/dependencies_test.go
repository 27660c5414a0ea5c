package lint

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

const dependenciesPage = "docs/internals/dependencies.md"

func readProjectFile(t *testing.T, name string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("..", "..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// documented returns the license column of a section's tables, by each name in backticks in the first column.
func documented(t *testing.T, heading string) map[string]string {
	t.Helper()
	_, section, ok := strings.Cut(readProjectFile(t, dependenciesPage), "\n## "+heading+"\n")
	if !ok {
		t.Fatalf("%s has no section %q", dependenciesPage, heading)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	licenses, quoted := make(map[string]string), regexp.MustCompile("`([^`]+)`")
	for line := range strings.Lines(section) {
		if cells := strings.Split(line, "|"); cells[0] == "" && len(cells) > 4 {
			for _, name := range quoted.FindAllStringSubmatch(cells[1], -1) {
				licenses[name[1]] = cells[3]
			}
		}
	}
	return licenses
}

// requirements returns whether each module of a go.mod file is a direct dependency, by the name that the page uses.
func requirements(t *testing.T, name string) map[string]bool {
	t.Helper()
	direct := make(map[string]bool)
	for _, match := range regexp.MustCompile(`(?m)^\t(\S+) v\S+( // indirect)?$`).FindAllStringSubmatch(readProjectFile(t, name), -1) {
		direct[shortName(match[1])] = match[2] == ""
	}
	return direct
}

func shortName(path string) string { return strings.TrimPrefix(path, "github.com/") }

// licenseOf identifies the main license of a module.
func licenseOf(t *testing.T, dir string) string {
	t.Helper()
	for _, name := range []string{"LICENSE", "LICENSE.txt", "LICENSE.md", "LICENCE", "COPYING"} {
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			continue
		}
		// A file with several licenses starts with the module's own.
		first := regexp.MustCompile(`Mozilla Public License|Apache License|Permission is hereby granted|Redistribution and use`)
		return map[string]string{
			"Mozilla Public License": "MPL-2.0", "Apache License": "Apache-2.0", "Permission is hereby granted": "MIT",
			"Redistribution and use": "BSD", "": "an unknown license",
		}[first.FindString(string(content))]
	}
	return "no license file"
}

// TestDependenciesAreDocumented compares docs/internals/dependencies.md with the binary's imports, go.mod and package.json.
func TestDependenciesAreDocumented(t *testing.T) {
	roots, err := packages.Load(&packages.Config{
		Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedModule,
		Dir:  "../..", Env: append(os.Environ(), "GOOS=linux"), BuildFlags: []string{"-tags", "clouds"},
	}, "./cmd/weir")
	if err != nil {
		t.Fatal(err)
	}
	linked := make(map[string]string) // the license, by module
	imported := make(map[string]bool) // by Weir's own packages
	packages.Visit(roots, nil, func(p *packages.Package) {
		for _, dep := range p.Imports {
			if dep.Module == nil || dep.Module.Main {
				continue
			}
			name := shortName(dep.Module.Path)
			if linked[name] == "" {
				linked[name] = licenseOf(t, dep.Module.Dir)
			}
			imported[name] = imported[name] || p.Module.Main
		}
	})
	if len(linked) == 0 {
		t.Fatal("cmd/weir has no dependencies")
	}

	inBinary, inConsole, inTools := documented(t, "In the binary"), documented(t, "In the console"), documented(t, "For building and testing")
	for name, license := range linked {
		if listed, ok := inBinary[name]; !ok && (imported[name] || license == "MPL-2.0") {
			t.Errorf("%s: %s (%s) is in the binary but not listed there", dependenciesPage, name, license)
		} else if ok && !strings.Contains(listed, license) {
			t.Errorf("%s: %s has %s, not%s", dependenciesPage, name, license, listed)
		}
	}
	for name := range inBinary {
		if linked[name] == "" {
			t.Errorf("%s: %s is not in the binary", dependenciesPage, name)
		}
	}

	var npm struct{ Dependencies, DevDependencies map[string]string }
	if err := json.Unmarshal([]byte(readProjectFile(t, "web/package.json")), &npm); err != nil {
		t.Fatal(err)
	}
	for name := range npm.Dependencies {
		if inConsole[name] == "" {
			t.Errorf("%s: %s is in the console but not listed there", dependenciesPage, name)
		}
	}

	known := make(map[string]bool)
	for _, file := range []string{"go.mod", "tools/go.mod", "tools/package/go.mod"} {
		for name, direct := range requirements(t, file) {
			known[name] = true
			if direct && inBinary[name] == "" && inTools[name] == "" {
				t.Errorf("%s: %s of %s is not listed", dependenciesPage, name, file)
			}
		}
	}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(inConsole)), slices.Collect(maps.Keys(inTools))) {
		if !known[name] && npm.Dependencies[name] == "" && npm.DevDependencies[name] == "" {
			t.Errorf("%s: %s is in no go.mod and not in web/package.json", dependenciesPage, name)
		}
	}
}
