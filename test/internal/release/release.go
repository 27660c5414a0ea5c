// Package release lists and builds the earlier releases of Weir for the upgrade tests.
package release

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Build builds the binary of an earlier commit and keeps it in the user's cache directory. It skips the test if
// the clone is too shallow to have the commit. -trimpath lets the build reuse cached packages, although the source is in
// a new directory. The caller is a package directly below "test".
func Build(t testing.TB, commit string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	source := t.TempDir()
	binary := filepath.Join(cache, "weir", "releases", "weir-"+commit)
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	if err := os.MkdirAll(filepath.Dir(binary), 0o755); err != nil {
		t.Fatal(err)
	}
	archive := exec.CommandContext(t.Context(), "git", "archive", "--output", filepath.Join(source, "source.tar"), commit)
	archive.Dir = filepath.Join("..", "..")
	if output, err := archive.CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: the history does not reach back to %s: %s", commit, output)
	}
	unfinished := fmt.Sprint(binary, ".", os.Getpid()) // Another soak job may be building the same release.
	for _, command := range [][]string{{"tar", "-xf", "source.tar"}, {"go", "build", "-trimpath", "-ldflags", "-s -w", "-o", unfinished, "./cmd/weir"}} {
		c := exec.CommandContext(t.Context(), command[0], command[1:]...)
		c.Dir, c.Env = source, append(os.Environ(), "CGO_ENABLED=0")
		if output, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", command, err, output)
		}
	}
	if err := os.Rename(unfinished, binary); err != nil {
		t.Fatal(err)
	}
	return binary
}
