package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// The kinds of file are divided between two tests, because one would outlast a soak job.
func TestPythonEveryKindOfObjectIsDamaged(t *testing.T) { damageInEveryWay(t, inStore) }
func TestPythonEveryKindOfFileIsDamaged(t *testing.T)   { damageInEveryWay(t, outsideStore) }

func inStore(kind string) bool      { return strings.HasPrefix(kind, "store/") }
func outsideStore(kind string) bool { return !inStore(kind) }

// damageInEveryWay gives each way a site. They mostly wait for processes to start and stop, so all run at once, whatever -parallel is.
func damageInEveryWay(t *testing.T, isSelected func(kind string) bool) {
	soak.Only(t)
	var sites sync.WaitGroup
	for name, damage := range map[string]func(path string) error{"flipped": flipBit, "truncated": truncateToHalf, "deleted": os.Remove} {
		sites.Go(func() { t.Run(name, func(t *testing.T) { damageEveryKind(t, isSelected, damage) }) })
	}
	sites.Wait()
}

// flipBit prefers a digit, because a text file then stays well-formed.
func flipBit(path string) error {
	return rewriteSilently(path, func(content []byte) []byte {
		middle := len(bytes.TrimRight(content, "\x00")) / 2
		content[middle+max(bytes.IndexAny(content[middle:], "0123456789"), 0)] ^= 1
		return content
	})
}

func truncateToHalf(path string) error {
	return rewriteSilently(path, func(content []byte) []byte { return content[:len(bytes.TrimRight(content, "\x00"))/2] })
}

// rewriteSilently keeps a file's metadata, as a failing disk does.
func rewriteSilently(path string, change func([]byte) []byte) error {
	info, statErr := os.Stat(path)
	content, err := os.ReadFile(path)
	if err = errors.Join(err, statErr); err != nil || len(content) == 0 {
		return err
	}
	return errors.Join(os.WriteFile(path, change(content), 0), os.Chtimes(path, time.Time{}, info.ModTime()))
}

// damageEveryKind finds the kinds of file that a workload leaves, and damages all files of one kind at a time. Each probe must
// then give its earlier result, or an error whose remedy leads to that result.
func damageEveryKind(t *testing.T, isSelected func(kind string) bool, damage func(path string) error) {
	s := newSmallSite(t, func(smallSite) {})
	s.runWorkload()
	var want []string
	for _, probe := range s.probes() {
		got, err := probe()
		s.check(err)
		want = append(want, got)
	}
	s.mustRun("store", "check")
	s.shutDown()
	for _, disk := range diskNames {
		s.copyWithChecksums(s.path(disk), s.path("backup/"+disk))
	}
	kinds := s.filesByKind()
	maps.DeleteFunc(kinds, func(kind string, _ []string) bool { return !isSelected(kind) })
	if len(kinds) == 0 {
		t.Fatal("the workload has left no file to damage")
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		t.Run(kind, func(sub *testing.T) {
			s.t = sub
			defer func() { s.shutDown(); s.t = t }()
			for _, disk := range diskNames {
				s.copyWithChecksums(s.path("backup/"+disk), s.path(disk))
			}
			for _, name := range kinds[kind] {
				s.check(damage(s.path(name)))
			}
			damagedSite{s, kinds[kind]}.examine(want)
		})
	}
}

// runWorkload uses each feature that stores something.
func (s smallSite) runWorkload() {
	s.addPoints(700_000) // The file has several chunks, and the node caches its table.
	_, err := s.submit()
	s.check(err)
	s.mustRun("deploy", "line@1", "--log", "1")
	s.mustRun("predict", "line", "5")
	s.pushImported()
	s.mustRun("submit", absPath(s.t, "testdata", "damage", "script.py"), "--reproducible", "--watch", "--set", "script.mlflow=true",
		"--set", `script.environment={"WEIR_CHECKPOINT_EVERY": "2", "MLFLOW_DISABLE_TELEMETRY": "true"}`,
		"--set", fmt.Sprintf(`script.command=[%q, "script.py"]`, python.With(s.t, "torch", "mlflow")))
	_, err = s.submit()
	s.check(err)
	s.mustRun("model", "rm", "line@2")
	s.mustRun("run", "rm", "3")
	awaitSuccess(s.t, func() error { _, err := os.Stat(s.path("store/requests")); return err })
}

func (s smallSite) pushImported() {
	s.mustRun("model", "push", "imported", absPath(s.t, "..", "..", "model", "onnx", "testdata", "scikit-boosted-number.onnx"))
}

func (s smallSite) probes() []func() (string, error) {
	command := func(arguments ...string) func() (string, error) {
		return func() (string, error) { return s.output(arguments...) }
	}
	return []func() (string, error){
		command("predict", "line", "5"),
		command("predict", "line@1.1.50", "5"),
		func() (string, error) { return s.pull("line@1") },
		func() (string, error) { return s.pull("imported@1") },
		func() (string, error) { return s.outputsOf("1") },
		command("run", "ls", "metrics.script.loss > 0", "-o", "name"),
		command("run", "fetch", "1", "copy.file", "-"),
		func() (string, error) { return s.submit() },
		func() (string, error) { return s.submit("--fresh") },
	}
}

// variablePart matches the ids, digests and numbers in a path, and uniformDir the directories in which names do not distinguish kinds.
var (
	variablePart = regexp.MustCompile(`[0-9A-Z]{26}|[0-9a-f]{16,}|[0-9]+`)
	uniformDir   = regexp.MustCompile(`^(agent/data|store/(?:logs|usage|raft/\w+))/.*`)
)

func (s smallSite) filesByKind() map[string][]string {
	kinds := make(map[string][]string)
	s.check(fs.WalkDir(os.DirFS(s.path("backup")), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			kind := variablePart.ReplaceAllString(uniformDir.ReplaceAllString(name, "$1"), "N")
			kinds[kind] = append(kinds[kind], name)
		}
		return err
	}))
	return kinds
}

// damagedSite is a stopped site in which some files are damaged.
type damagedSite struct {
	smallSite
	names []string
}

func (s damagedSite) examine(want []string) {
	s.persist(s.bootCoordinator)
	s.persist(s.checkStore)
	if err := s.bootAgent(); err != nil {
		if !strings.Contains(err.Error(), "join") {
			s.t.Fatalf("no remedy: %v", err)
		}
		s.t.Logf("refused: %v", err)
		s.check(os.RemoveAll(s.path("agent/identity")))
		s.check(s.bootAgent("--join", s.joinToken()))
	}
	for i, probe := range s.probes() {
		s.persist(func() error {
			got, err := probe()
			if err == nil && got != want[i] {
				s.t.Errorf("probe %d: got %s, want %s", i, got, want[i])
			}
			return err
		})
	}
}

// checkStore requires the check to name every object with changed content, whether or not a probe reads it.
func (s damagedSite) checkStore() error {
	r := s.weir("store", "check", "-o", "json")
	if r.stdout == "" {
		return errors.New(r.stderr)
	}
	for _, name := range s.names {
		now, err := os.Stat(s.path(name))
		before, _ := os.Stat(s.path("backup/" + name))
		key, isObject := strings.CutPrefix(name, "store/")
		if isObject && key[0] != '~' && err == nil && before.Size() > 0 && now.ModTime().Equal(before.ModTime()) && !strings.Contains(r.stdout, key) {
			s.t.Errorf("the check does not name %s: %s", key, r.stdout)
		}
	}
	return nil
}

// persist repeats an action until it succeeds, and applies the remedy of its first error.
func (s damagedSite) persist(action func() error) {
	if err := action(); err != nil {
		s.t.Logf("refused: %.600v", err)
		s.applyRemedy(strings.Join(strings.Fields(err.Error()), " "))
		awaitSuccess(s.t, action)
	}
}

func (s damagedSite) applyRemedy(message string) {
	mentions := func(pattern string) bool { return regexp.MustCompile(pattern).MatchString(message) }
	switch {
	case mentions("upload the file again|export or push the model again"):
		s.mustRun("data", "add", "points", s.path("points.csv"))
		s.pushImported()
		_, err := s.submit()
		s.check(err)
	case mentions("restore it from a copy|restore the file from a backup|weir store adopt"):
		for _, name := range s.names {
			s.copyWithChecksums(s.path("backup/"+name), s.path(name))
		}
	case mentions("weir admin restore"):
		s.check(os.RemoveAll(s.coordinator.dir()))
		storage := "--storage=file://" + s.path("store")
		s.mustRun("admin", "restore", storage, "--dir", s.coordinator.dir(), "--secret-file", s.path("backup/coordinator/data/secret"))
		s.start(s.coordinator, storage)
		s.awaitFirstSteps(s.coordinator)
		s.coordinator.stop(os.Interrupt)
	default:
		s.t.Fatalf("no remedy: %s", message)
	}
}

// The soak damages every kind of file. This is the way through the commands, for a model, a dataset and the caches.
func TestDamageIsFoundAndRepaired(t *testing.T) {
	weirBinary(t)
	t.Parallel()
	s := newSmallSite(t, func(smallSite) {})
	s.addPoints(400)
	want, err := s.submit()
	s.check(err)
	damage := func(how func(string) error, pattern string) {
		paths, _ := filepath.Glob(s.path(pattern))
		if len(paths) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		for _, path := range paths {
			s.check(how(path))
		}
	}
	repeat := func() {
		if got, err := s.submit(); got != want {
			t.Fatalf("got %s (%v), want %s", got, err, want)
		}
	}
	damage(flipBit, "store/models/line/*/model.json")
	damage(flipBit, "store/objects/*")
	s.awaitMatch(`model.json: object is damaged.*export or push`, "model", "pull", "line", s.path("pulled"))
	s.awaitMatch(`(?s)points@1: add the same.*model line@1: export.*run 1: upload`, "store", "check")
	s.mustRun("data", "add", "points", s.path("points.csv"))
	repeat()
	s.awaitMatch(`no problems`, "store", "check")

	damage(flipBit, "store/checkpoints/*/train/chunks/*/*")
	if _, err := s.submit(); err == nil || !strings.Contains(err.Error(), "Train again") {
		t.Errorf("the export of a damaged checkpoint: got %v, want the advice to train again", err)
	}
	repeat()

	s.check(os.Rename(s.path("store/models"), s.path("models"))) // The copy has no checksums, like a model of 1.1.0.
	s.check(os.CopyFS(s.path("store/models"), os.DirFS(s.path("models"))))
	_, err = s.pull("line")
	s.check(err)
	damage(truncateToHalf, "store/models/line/*/weights.safetensors")
	s.awaitMatch(`weights.safetensors: object is damaged`, "model", "pull", "line", s.path("pulled"))

	damage(os.RemoveAll, "store/models/line")
	s.awaitMatch(`model.json: object not found`, "model", "pull", "line", s.path("pulled"))
	s.awaitMatch(`outdated copy.*model line@1`, "doctor", "--cluster")
	s.awaitMatch(`outdated copy.*model line@1`, "doctor")
	damage(flipBit, "store/results/*")
	damage(flipBit, "agent/cache/files/*/points.csv")
	repeat()
}
