package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestFindsMistakesOnlyInTheFilesOfATarget(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":           {Data: []byte("module example\ngo 1.26")},
		"p.go":             {Data: []byte("package p\nimport \"syscall\"\nfunc _() { syscall.Gettid() }")},
		"p_darwin_test.go": {Data: []byte("package p_test\nfunc _() { inTest() }")},
		"clouds.go":        {Data: []byte("//go:build clouds\n\npackage p\nfunc _() { inClouds() }")},
	})
	if err != nil {
		t.Fatal(err)
	}
	c := newChecker(dir)
	if problems := c.check(target{"linux", "amd64", ""}); len(problems) > 0 {
		t.Errorf("got %q for Linux, want no errors", problems)
	}
	problems := strings.Join(c.check(target{"darwin", "amd64", "clouds"}), "\n")
	for _, name := range []string{"syscall.Gettid", "inTest", "inClouds"} {
		if !strings.Contains(problems, "undefined: "+name) {
			t.Errorf("%s is not reported for macOS:\n%s", name, problems)
		}
	}
}
