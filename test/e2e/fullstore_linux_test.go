package e2e

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestFullDisksHaveAWayOut(t *testing.T) {
	weirBinary(t)
	t.Parallel()
	s := newSmallSite(t, func(s smallSite) {
		for _, dir := range []string{s.path("store"), s.path("agent/serving")} {
			s.check(os.Mkdir(dir, 0o700))
			if err := syscall.Mount("weir-test", dir, "tmpfs", 0, "size=32m,mode=700"); err != nil {
				t.Skipf("SKIPPED: cannot mount a file system: %v", err)
			}
			t.Cleanup(func() { s.check(syscall.Unmount(dir, syscall.MNT_DETACH)) })
		}
	})
	fill := func(dir string) {
		if err := os.WriteFile(s.path(dir+"/~filler"), make([]byte, 32<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("got %v, want a full disk", err)
		}
	}
	submit := func(settings string) {
		writeTestFile(t, s.path("w.yaml"), "{apiVersion: weir/v1, kind: Workflow, name: w, steps: {a: {operator: command, with: {code: none, "+settings+"}}}}")
		s.mustRun("submit", s.path("w.yaml"), "--watch")
	}
	const large = `command: [sh, -c, "head -c 10000000 /dev/urandom >out"], files: {out: out}`
	submit(large)
	fill("store")
	submit("command: [echo, precious]")
	s.awaitMatch("its log is incomplete", "run", "show", "2")
	s.awaitMatch("store: it is full", "doctor", "--cluster")
	s.mustRun("run", "rm", "1")
	s.check(filepath.WalkDir(s.path("store/objects"), func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Chtimes(path, time.Time{}, time.Now().Add(-2*time.Minute)))
	}))
	s.awaitMatch(`objects deleted, (9|10)\b`, "store", "prune")

	s.addPoints(400)
	_, err := s.submit()
	s.check(err)
	s.mustRun("deploy", "line")
	fill("agent/serving")
	s.weir("deploy", "line", "--name", "second")
	s.awaitMatch("outdated", "deployment", "ls")
	s.awaitMatch("has outdated routes", "doctor")
	s.check(os.Remove(s.path("agent/serving/~filler")))
	s.awaitMatch("served by version 1", "predict", "second", "5")
}
