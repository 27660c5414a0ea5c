package sandbox

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

func TestPathsOfCommand(t *testing.T) {
	command := &exec.Cmd{
		Path: "/tmp/venv/bin/python", Dir: "/work",
		Args: []string{"python", "/tmp/train.py", "--data=/tmp/d.csv", "-c", "x=/tmp/script; cat /tmp/other", "relative"},
		Env:  []string{"PATH=/bin:/tmp/bin", "LANG=C"},
	}
	got := PathsOf(command)
	slices.Sort(got)
	want := []string{"/bin", "/bin:/tmp/bin", "/tmp/bin", "/tmp/d.csv", "/tmp/train.py", "/tmp/venv/bin/python", "/work"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEntriesOnPaths(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	tmp := root + "/tmp"
	if err := errors.Join(
		os.MkdirAll(tmp+"/venv/bin", 0o755), os.MkdirAll(tmp+"/python/bin", 0o755), os.Mkdir(root+"/srv", 0o755),
		os.Symlink("../../python/bin", tmp+"/venv/bin/python"), os.Symlink(tmp+"/venv", root+"/srv/link"),
		os.Symlink("loop", tmp+"/loop"),
	); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string][]entry{
		"/tmp":                 nil,
		"/tmp/.":               nil,
		"/tmp/../srv":          nil,
		"/tmp/missing/file":    nil,
		"/tmp/venv/new/*.csv":  {{0, "venv"}},
		"/tmp/venv/bin/python": {{0, "venv"}, {0, "python"}},
		"/srv/link/bin":        {{0, "venv"}},
		"/tmp/loop":            {{0, "loop"}},
	} {
		if got := entriesOn([]string{tmp}, []string{root + path}); !slices.Equal(got, want) {
			t.Errorf("%s passes through %v, want %v", path, got, want)
		}
	}
}

func TestReservedNamesAreNotExposed(t *testing.T) {
	tmp, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(tmp, ReservedPrefix+"r-train", "checkpoints")
	if err := os.MkdirAll(path, 0o700); err != nil {
		t.Fatal(err)
	}
	if got := entriesOn([]string{tmp}, []string{path}); len(got) > 0 {
		t.Errorf("%v would be exposed", got)
	}
}
