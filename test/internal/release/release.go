// Package release lists and builds the earlier releases of Weir for the upgrade tests.
package release

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Build builds the binary of an earlier commit and keeps it in the user's cache directory. It skips the test as Source does.
func Build(t testing.TB, commit string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(cache, "weir", "releases", "weir-"+commit)
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	if err := os.MkdirAll(filepath.Dir(binary), 0o755); err != nil {
		t.Fatal(err)
	}
	unfinished := fmt.Sprint(binary, ".", os.Getpid()) // Another soak job may be building the same release.
	Compile(t, Source(t, commit), "./cmd/weir", unfinished)
	if err := os.Rename(unfinished, binary); err != nil {
		t.Fatal(err)
	}
	return binary
}

// Source returns a temporary directory with the files of an earlier commit. It skips the test if the clone is too shallow
// to have the commit. The caller is a package directly below "test".
func Source(t testing.TB, commit string) string {
	t.Helper()
	source := t.TempDir()
	archive := exec.CommandContext(t.Context(), "git", "archive", "--output", filepath.Join(source, "source.tar"), commit)
	archive.Dir = filepath.Join("..", "..")
	if output, err := archive.CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: the history does not reach back to %s: %s", commit, output)
	}
	run(t, source, "tar", "-xf", "source.tar")
	return source
}

// Compile builds a main package of a Source. -trimpath lets the build reuse cached packages, although the source is in a
// new directory.
func Compile(t testing.TB, source, mainPackage, binary string) {
	t.Helper()
	run(t, source, "go", "build", "-trimpath", "-ldflags", "-s -w", "-o", binary, mainPackage)
}

func run(t testing.TB, dir string, command ...string) {
	t.Helper()
	c := exec.CommandContext(t.Context(), command[0], command[1:]...)
	c.Dir, c.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	if output, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", command, err, output)
	}
}
