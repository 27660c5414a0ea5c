package state_test

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wal"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow/wording"
)

var record = flag.Bool("record", false, "record a history with this release")

// recordedEntry is an entry of a history, with the digest of the state that the recording release computed from it.
type recordedEntry struct {
	entry  *weirv1.Entry
	digest [sha256.Size]byte
}

// Each file in testdata holds a history, with the states that the first release of a format computed. This release must
// compute the same states, so that both can run in one cluster. A history is random, or the log of a cluster, which has
// the entries that only a leader can compose, such as those of searches and large loops.
//
// To add a release, record its data directory in test/cluster, copy the tests of this package to its worktree and run:
//
//	go test ./state -run TestReleasesAgree -record
func TestReleasesAgree(t *testing.T) {
	if *record {
		writeHistory(t, fmt.Sprintf("testdata/format-%d.history.gz", state.Format), randomHistory(t))
		writeHistory(t, fmt.Sprintf("testdata/format-%d-cluster.history.gz", state.Format), clusterHistory(t))
	}
	files, err := filepath.Glob("testdata/*.history.gz")
	if err != nil || len(files) == 0 {
		t.Fatalf("no history: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			m := state.New()
			for i, r := range readHistory(t, file) {
				result := m.Apply(uint64(i+1), r.entry)
				if digest := digestOf(t, m); digest != r.digest {
					t.Fatalf("the state differs after entry %d, %v: %v", i+1, r.entry, result.Err)
				}
			}
		})
	}
}

// From format 7 on, events are stored as codes, and users read the same text as before.
func TestEventsAreCoded(t *testing.T) {
	m, coded := state.New(), 0
	for i, r := range readHistory(t, "testdata/format-6.history.gz") {
		r.entry.Format = state.Format
		for _, e := range m.Apply(uint64(i+1), r.entry).Events {
			stored, sentence := e.Event.Message, wording.Sentence(e.Event.Message)
			if wording.Display(stored) != wording.Display(sentence) || strings.Contains(sentence, "\x1e") {
				t.Fatalf("%q is displayed as %q, but its sentence as %q", stored, wording.Display(stored), wording.Display(sentence))
			}
			if stored != sentence {
				coded++
			} else if e.Event.Kind != weirv1.EventKind_EVENT_KIND_PREEMPTED { // The leader composes this message.
				t.Fatalf("%q is stored as a sentence", stored)
			}
		}
	}
	if coded == 0 {
		t.Error("the history has no events")
	}
}

func digestOf(t testing.TB, m *state.Machine) [sha256.Size]byte {
	t.Helper()
	content, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	return sha256.Sum256(content)
}

func readHistory(t testing.TB, name string) (history []recordedEntry) {
	t.Helper()
	file, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	unzipped, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	reader := bufio.NewReader(unzipped)
	for {
		r := recordedEntry{entry: new(weirv1.Entry)}
		if err := protodelim.UnmarshalFrom(reader, r.entry); errors.Is(err, io.EOF) {
			return history
		} else if err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(reader, r.digest[:]); err != nil {
			t.Fatal(err)
		}
		history = append(history, r)
	}
}

func randomHistory(t *testing.T) (history []recordedEntry) {
	w := newWorkload(1)
	w.skipChecks, w.lagging = true, true // The leader's follow-up entries are applied here, so that they are recorded too.
	for len(history) < 1000 {
		entry := w.next()
		if checks := w.DeployChecks(); len(checks) > 0 {
			entry = approveChecks(checks)
		} else if steps := w.Switching(); len(steps) > 0 {
			entry = deployEntry("", steps...)
		}
		_ = w.apply(entry) // This also sets its time. Rejected entries are part of the history.
		history = append(history, recordedEntry{proto.CloneOf(entry), digestOf(t, w.Machine)})
	}
	return history
}

// clusterHistory replays the log of the data directory that test/cluster has recorded for the newest format.
func clusterHistory(t *testing.T) (history []recordedEntry) {
	directory := t.TempDir() // Opening a log may modify it.
	if err := os.CopyFS(directory, os.DirFS(fmt.Sprintf("../../test/cluster/testdata/format-%d/coordinator/entries", state.Format))); err != nil {
		t.Fatal(err)
	}
	entries, err := wal.Open(directory)
	if err != nil {
		t.Fatal(err)
	}
	defer entries.Close()
	for m, index := state.New(), uint64(1); ; index++ {
		var stored raft.Log
		entry := new(weirv1.Entry) // It stays empty for Raft's own entries, so that the others keep their indexes.
		err := entries.GetLog(index, &stored)
		if errors.Is(err, raft.ErrLogNotFound) && index > 1 {
			return history
		} else if err == nil && stored.Type == raft.LogCommand {
			err = proto.Unmarshal(stored.Data, entry)
		}
		if err != nil {
			t.Fatal(err)
		}
		m.Apply(index, proto.CloneOf(entry))
		history = append(history, recordedEntry{entry, digestOf(t, m)})
	}
}

func writeHistory(t *testing.T, name string, history []recordedEntry) {
	var content bytes.Buffer
	zipped := gzip.NewWriter(&content)
	for _, r := range history {
		if _, err := protodelim.MarshalTo(zipped, r.entry); err != nil {
			t.Fatal(err)
		}
		if _, err := zipped.Write(r.digest[:]); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(zipped.Close(), os.MkdirAll(filepath.Dir(name), 0o750), os.WriteFile(name, content.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// The format is raised while all kinds of work are in progress. A coordinator that restores a snapshot of the old
// format at that moment computes the same state as the others, and every run finishes.
func TestFormatUpgradeWithWorkInProgress(t *testing.T) {
	for seed := range uint64(5) {
		w := newWorkload(seed)
		w.format = 1
		restored := state.New()
		for i := range 300 {
			if i == 150 {
				w.format = state.Format
				content, err := w.Snapshot()
				if err == nil {
					err = restored.Restore(bytes.NewReader(content))
				}
				if err != nil {
					t.Fatal(err)
				}
				w.follower = restored
			}
			_ = w.apply(w.next()) // Rejected entries are part of the history.
		}
		if digestOf(t, w.Machine) != digestOf(t, restored) {
			t.Fatalf("seed %d: the states differ", seed)
		}
		w.settle(t)
		for _, run := range stateview.Runs(w.Machine, 100) {
			if run.EndedAt == nil {
				t.Errorf("seed %d: run %s never finishes: %v", seed, run.Id, run.Steps)
			}
		}
	}
}

// A snapshot plus the rest of the log yields the same state as the whole log, at any cut point and across a format
// upgrade.
func TestSnapshotAtAnyIndexGivesSameState(t *testing.T) {
	history := readHistory(t, "testdata/format-1.history.gz")[:200]
	for i := range history[100:] {
		history[100+i].entry.Format = state.Format
	}
	reference := state.New()
	var snapshots [][]byte
	for i, r := range history {
		content, err := reference.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		snapshots = append(snapshots, content)
		reference.Apply(uint64(i+1), proto.CloneOf(r.entry))
	}
	want := digestOf(t, reference)
	for cut, content := range snapshots {
		m := state.New()
		if err := m.Restore(bytes.NewReader(content)); err != nil {
			t.Fatal(err)
		}
		for i, r := range history[cut:] {
			m.Apply(uint64(cut+i+1), proto.CloneOf(r.entry))
		}
		if digestOf(t, m) != want {
			t.Fatalf("a snapshot after entry %d leads to a different state", cut)
		}
	}
}
