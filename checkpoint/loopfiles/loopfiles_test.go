package loopfiles_test

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/checkpoint/loopfiles"
	"github.com/weir-ml/weir/internal/blob"
)

const training = "RUN/train"

// worker has a script's directory, whose outputs are "out" and "deep/last.txt".
type worker struct {
	*loopfiles.Tracker
	t       *testing.T
	store   blob.Store
	dir     string
	lineage uint32
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newWorker(t *testing.T, store blob.Store, training string, paths ...string) *worker {
	t.Helper()
	w := &worker{t: t, store: store, dir: t.TempDir()}
	w.Tracker = loopfiles.New(loopfiles.Config{Training: training, Dir: w.dir, Paths: append(paths, "out/", "deep/last.txt")}, store)
	t.Cleanup(w.Close)
	return w
}

// begin returns the first worker of a job.
func begin(t *testing.T, paths ...string) *worker {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	must(t, err)
	w := newWorker(t, store, training, paths...)
	w.restore(0, loopfiles.Request{}, "")
	return w
}

func (w *worker) write(name, content string, flag int) {
	w.t.Helper()
	path := filepath.Join(w.dir, name)
	must(w.t, os.MkdirAll(filepath.Dir(path), 0o755))
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|flag, 0o644)
	must(w.t, err)
	_, err = file.WriteString(content)
	must(w.t, errors.Join(err, file.Close()))
}

func (w *worker) save(version uint64, exact bool) {
	w.t.Helper()
	must(w.t, w.Save(w.t.Context(), loopfiles.Point{Lineage: w.lineage, Version: version}, exact))
}

// restore expects one warning that contains a text, or none if that is empty.
func (w *worker) restore(version uint64, request loopfiles.Request, warning string) {
	w.t.Helper()
	request.At = loopfiles.Point{Lineage: w.lineage, Version: version}
	warnings, err := w.Restore(w.t.Context(), request)
	must(w.t, err)
	if len(warnings) != min(len(warning), 1) || !strings.Contains(strings.Join(warnings, ""), warning) {
		w.t.Errorf("step %d: got the warnings %q, want %q", version, warnings, warning)
	}
}

// files returns the content of each file, and the target of each link.
func (w *worker) files() map[string]string {
	w.t.Helper()
	found := make(map[string]string)
	must(w.t, fs.WalkDir(os.DirFS(w.dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if target, err := os.Readlink(filepath.Join(w.dir, name)); err == nil {
			found[name] = "-> " + target
			return nil
		}
		content, err := os.ReadFile(filepath.Join(w.dir, name))
		found[name] = string(content)
		return err
	}))
	return found
}

func (w *worker) expect(want map[string]string) {
	w.t.Helper()
	if got := w.files(); !maps.Equal(got, want) {
		w.t.Errorf("got the files %q, want %q", got, want)
	}
}

func (w *worker) count(dir string) int {
	w.t.Helper()
	objects, err := w.store.List(w.t.Context(), loopfiles.Prefix(training)+dir)
	must(w.t, err)
	return len(objects)
}

// train runs 12 steps, and returns the files at each version.
func (w *worker) train() []map[string]string {
	history := []map[string]string{{}}
	for version := uint64(1); version <= 12; version++ {
		name := fmt.Sprintf("out/epochs/%d.pt", version/3)
		switch version % 3 {
		case 0:
			w.write(name, name, os.O_TRUNC)
			_ = os.Remove(filepath.Join(w.dir, "out/latest")) // It is missing at first.
			must(w.t, os.Symlink(name[len("out/"):], filepath.Join(w.dir, "out/latest")))
			must(w.t, os.RemoveAll(filepath.Join(w.dir, fmt.Sprintf("out/epochs/%d.pt", version/3-2))))
		case 1:
			w.write("deep/last.txt", fmt.Sprintf("%02d", version), os.O_TRUNC)
		}
		w.save(version, false)
		history = append(history, w.files())
	}
	return history
}

func TestEveryVersionIsRestored(t *testing.T) {
	first := begin(t)
	history := first.train()
	if got := first.count("snapshots/"); got != 9 {
		t.Errorf("got %d snapshots, want one at the start and one for each of 8 changes", got)
	}
	for version := len(history) - 1; version >= 0; version-- {
		first.restore(uint64(version), loopfiles.Request{RollsBack: true}, "")
		first.expect(history[version])
		if version > 0 {
			replacement := newWorker(t, first.store, training)
			replacement.write("deep/last.txt", "the script begins again", os.O_TRUNC)
			replacement.restore(uint64(version), loopfiles.Request{}, "")
			replacement.expect(history[version])
		}
	}
}

func TestAbandonedStepsAreHiddenAndSwept(t *testing.T) {
	w := begin(t)
	history := w.train()
	w.lineage = 1
	w.restore(5, loopfiles.Request{RollsBack: true}, "")
	w.save(6, false)
	w.save(7, true)
	w.write("deep/last.txt", "newer than the checkpoints", os.O_TRUNC)
	w.save(8, false)
	newest := w.files()

	_, err := loopfiles.Sweep(t.Context(), w.store, training, []loopfiles.Point{{Version: 2}, {Lineage: 1, Version: 7}})
	must(t, err)
	if snapshots, contents := w.count("snapshots/"), w.count("contents/"); snapshots != 4 || contents != 4 {
		t.Errorf("got %d snapshots and %d contents, want 4 of each", snapshots, contents)
	}
	for version, want := range map[uint64]map[string]string{2: history[2], 7: history[5], 12: newest} {
		other := newWorker(t, w.store, training)
		other.lineage = 1
		other.restore(version, loopfiles.Request{}, "")
		other.expect(want)
	}
}

func TestForkKeepsItsFilesWithoutTheParent(t *testing.T) {
	parent := begin(t)
	history := parent.train()
	request := loopfiles.Request{Parent: training, ParentAt: loopfiles.Point{Version: 7}}
	fork := newWorker(t, parent.store, "FORK/train")
	fork.restore(7, request, "")
	fork.save(8, false)
	must(t, blob.DeleteAll(t.Context(), parent.store, loopfiles.Prefix(training)))
	replacement := newWorker(t, parent.store, "FORK/train")
	replacement.restore(7, request, "output files deep/last.txt, out: not restored")
	replacement.restore(8, request, "")
	replacement.expect(history[7])
}

func TestLogsAreNotStoredWithEveryStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := begin(t)
		var checkpointed map[string]string
		for version := uint64(1); version <= 200; version++ {
			w.write("out/log.txt", fmt.Sprintln(version), os.O_APPEND)
			w.write("out/status.txt", fmt.Sprint(version), os.O_TRUNC)
			if version == 150 {
				w.write("out/best.pt", "best", os.O_TRUNC)
			}
			w.save(version, version == 100)
			if version == 100 {
				checkpointed = w.files()
			}
		}
		if got := w.count("snapshots/"); got > 25 {
			t.Errorf("got %d snapshots in 200 steps", got)
		}
		other := newWorker(t, w.store, training)
		other.restore(100, loopfiles.Request{}, "")
		other.expect(checkpointed)
		other.restore(200, loopfiles.Request{}, "output files out/log.txt, out/status.txt: not restored to their state at step 200")
		if files := other.files(); files["out/best.pt"] != "best" || files["out/status.txt"] != "150" {
			t.Errorf("got %q, want the files of step 150", files)
		}

		// If only the script is killed, its worker still has the log.
		want := w.files()
		w.write("out/log.txt", "of an unfinished step", os.O_APPEND)
		w.write("out/partial.pt", "of an unfinished step", os.O_TRUNC)
		must(t, w.BeforeStart(t.Context()))
		w.write("out/log.txt", "", os.O_TRUNC)
		w.write("out/started-later.txt", "new", os.O_TRUNC)
		want["out/started-later.txt"] = "new"
		w.restore(200, loopfiles.Request{}, "")
		w.expect(want)
	})
}

func TestFilesThatMustNotChangeAreReported(t *testing.T) {
	outside := filepath.Join(t.TempDir(), "shared.txt")
	w := begin(t, outside)
	must(t, os.WriteFile(outside, []byte("first"), 0o600))
	w.write("out/data.gz", "first", os.O_TRUNC)
	w.save(1, false)

	w.write("out/data.gz", "second", os.O_TRUNC)
	busy := []string{filepath.Join(w.dir, "out/data.gz")}
	w.restore(1, loopfiles.Request{RollsBack: true, Open: busy, Busy: busy}, "output files out/data.gz: not restored")
	w.restore(1, loopfiles.Request{RollsBack: true, OnlyMissing: true}, "output files out/data.gz: not restored")
	w.expect(map[string]string{"out/data.gz": "second"})

	must(t, os.WriteFile(outside, []byte("second"), 0o600))
	w.restore(1, loopfiles.Request{RollsBack: true}, "outside the script's directory")
	if content, err := os.ReadFile(outside); err != nil || string(content) != "second" {
		t.Errorf("the file outside has %q, %v", content, err)
	}

	must(t, blob.DeleteAll(t.Context(), w.store, loopfiles.Prefix(training)+"contents/"))
	newWorker(t, w.store, training).restore(1, loopfiles.Request{}, "output files out/data.gz: not restored")
}

func TestRestoreDoesNotWriteThroughLinks(t *testing.T) {
	w := begin(t)
	w.write("out/a", "a", os.O_TRUNC)
	w.write("out/b", "b", os.O_TRUNC)
	w.save(1, false)
	w.write("private", "private", os.O_TRUNC)
	a, b, private := filepath.Join(w.dir, "out/a"), filepath.Join(w.dir, "out/b"), filepath.Join(w.dir, "private")
	must(t, errors.Join(os.Remove(a), os.Remove(b), os.Symlink(private, a), os.Link(private, b)))
	w.restore(1, loopfiles.Request{RollsBack: true}, "")
	w.expect(map[string]string{"out/a": "a", "out/b": "b", "private": "private"})
}
