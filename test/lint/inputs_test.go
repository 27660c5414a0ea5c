package lint

import (
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Go reuses a cached test result although a script that the test passes to another process has changed.
func TestTestsDeclareTheInputsOfChildProcesses(t *testing.T) {
	loaded := loadAll(t)
	for _, path := range slices.Sorted(maps.Keys(loaded)) {
		dir := filepath.Join("..", "..", path)
		if len(glob(t, dir, "testdata")) == 0 {
			continue
		}
		var starts, declares bool
		for _, file := range glob(t, dir, "*_test.go") {
			source := readProjectFile(t, filepath.Join(path, filepath.Base(file)))
			// Benchmarks are not cached, and package python declares the inputs of the tests that call it.
			exempt := !strings.Contains(source, "\nfunc Test") || strings.Contains(source, module+`test/python"`)
			starts = starts || (strings.Contains(source, "exec.Command") && !exempt)
			declares = declares || strings.Contains(source, "inputs.Declare")
		}
		if starts && !declares {
			t.Errorf("%s: its tests start processes that may read its files; call inputs.Declare, so that a change runs them again", path)
		}
	}
}

// A test that derives its input by replacing text keeps passing when that text is gone, but checks something else.
func TestTestsEditTheirInputsWithACheck(t *testing.T) {
	unchecked := regexp.MustCompile(`\b(strings|bytes)\.Replace\(`)
	for name, text := range sourceFiles(t, ".go") {
		if strings.HasSuffix(name, "_test.go") && unchecked.MatchString(text) {
			t.Errorf("%s calls Replace; call edit.First, or ReplaceAll if the text may be absent", name)
		}
	}
}

func glob(t *testing.T, dir, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil {
		t.Fatal(err)
	}
	return paths
}
