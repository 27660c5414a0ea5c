package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// addCategoricalJob writes the workflow w.yaml, and records with a label and 8 categories of the given number of digits.
func (s smallSite) addCategoricalJob(records, digits, epochs int) {
	random := rand.New(rand.NewPCG(1, 1))
	var text strings.Builder
	text.WriteString("y,a,b,c,d,e,f,g,h\n")
	for i := range records {
		fmt.Fprint(&text, i%2)
		for range 8 {
			fmt.Fprintf(&text, ",k%0*d", digits, random.IntN(50))
		}
		text.WriteString("\n")
	}
	writeTestFile(s.t, s.path("data.csv"), text.String())
	writeTestFile(s.t, s.path("w.yaml"), fmt.Sprintf(`{apiVersion: weir/v1, kind: Workflow, name: w, inputs: {data: {type: file, default: data.csv}}, steps: {
  split: {operator: split, with: {data: "${inputs.data}", label: y, categories: [a, b, c, d, e, f, g, h], holdout: 0}},
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: adagrad, learning_rate: 0.1}, epochs: %d, batch: 64}}}}`, epochs))
}

func TestBlockCacheGivesWay(t *testing.T) {
	weirBinary(t)
	t.Parallel()
	s := newSmallSite(t, func(s smallSite) {
		s.check(os.Mkdir(s.path("store"), 0o700))
		if err := syscall.Mount("weir-test", s.path("store"), "tmpfs", 0, "size=40m,mode=700"); err != nil {
			t.Skipf("SKIPPED: cannot mount a file system: %v", err)
		}
		t.Cleanup(func() { s.check(syscall.Unmount(s.path("store"), syscall.MNT_DETACH)) })
	})
	resize := func(size string) {
		s.check(syscall.Mount("weir-test", s.path("store"), "tmpfs", syscall.MS_REMOUNT, "size="+size))
	}
	wantBlocks := func(when string, want bool) {
		t.Helper()
		if indexes, _ := filepath.Glob(s.path("store/decoded/default/*/index")); (len(indexes) > 0) != want {
			t.Fatalf("%s, the store has the blocks of %d files", when, len(indexes))
		}
	}
	train := func() { s.mustRun("submit", s.path("w.yaml"), "--fresh", "--watch") }
	s.addCategoricalJob(300_000, 28, 1) // The file is too large to be uploaded.
	train()
	wantBlocks("with 35 MiB free", false)

	resize("1g")
	s.mustRun("store", "quota", "default", "2MiB") // The blocks alone exceed it.
	train()
	wantBlocks("with enough space", true)
	s.awaitMatch("delete it with 'weir store prune'", "store") // It also measures the team's usage.
	train()
	s.mustRun("store", "prune")
	wantBlocks("after prune", false)

	train()
	resize("40m")
	if err := os.WriteFile(s.path("store/~filler"), make([]byte, 40<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("got %v, want a full disk", err)
	}
	train()
	wantBlocks("after the store was full", false)
}

// HP4: the server of a hosted job writes its rows back after the worker has unmapped the dataset.
func TestHostedJobWithMappedDatasetStopsCleanly(t *testing.T) {
	weirBinary(t)
	t.Parallel()
	s := newSmallSite(t, func(smallSite) {})
	s.addCategoricalJob(150_000, 1, 10_000)
	s.mustRun("submit", s.path("w.yaml"))
	s.awaitMatch("was productive", "run", "show", "1")
	s.mustRun("run", "cancel", "1")
	if logs := s.weir("run", "logs", "1", "--follow").stdout; logs == "" || strings.Contains(logs, "SIGSEGV") {
		t.Errorf("the log is empty, or the worker has crashed:\n%.3000s", logs)
	}
}
