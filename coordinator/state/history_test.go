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
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"
)

var record = flag.Bool("record", false, "record a history with this program")

// recorded is an entry of a history, and the digest of the state that the release which recorded it had then.
type recorded struct {
	entry  *weirv1.Entry
	digest [sha256.Size]byte
}

// Each file below testdata has a random history with the states that the first release of a format came to. This program must
// come to the same ones, so that it can stand beside that release.
//
// To add a release, copy the tests of this package to its worktree and run there
//
//	go test ./coordinator/state -run TestReleasesAgree -record
func TestReleasesAgree(t *testing.T) {
	if *record {
		recordHistory(t, fmt.Sprintf("testdata/format-%d.history.gz", state.Format))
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

func digestOf(t testing.TB, m *state.Machine) [sha256.Size]byte {
	t.Helper()
	content, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	return sha256.Sum256(content)
}

func readHistory(t testing.TB, name string) (history []recorded) {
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
		r := recorded{entry: new(weirv1.Entry)}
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

func recordHistory(t *testing.T, name string) {
	life := newLife(1)
	life.silent = true // The leader's follow-up entries are applied here, so that they are recorded too.
	var history []recorded
	for len(history) < 1000 {
		entry := life.next()
		if checks := life.Questions(); len(checks) > 0 {
			entry = answers(checks)
		}
		_ = life.apply(entry) // This also sets its time. Rejected entries are part of the history.
		history = append(history, recorded{proto.CloneOf(entry), digestOf(t, life.Machine)})
	}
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

// New rules come into force in the middle of all kinds of work. A coordinator that starts just then, from a snapshot of the old
// ones, comes to the same state as the others, and every run goes on: none stands still with all nodes free.
func TestNewRulesTakeOverWorkUnderWay(t *testing.T) {
	for seed := range uint64(5) {
		life := newLife(seed)
		life.format = 1
		restored := state.New()
		for i := range 300 {
			if i == 150 {
				life.format = state.Format
				content, err := life.Snapshot()
				if err == nil {
					err = restored.Restore(bytes.NewReader(content))
				}
				if err != nil {
					t.Fatal(err)
				}
				life.follower = restored
			}
			_ = life.apply(life.next()) // what is refused is part of the history
		}
		if digestOf(t, life.Machine) != digestOf(t, restored) {
			t.Fatalf("seed %d: the states differ", seed)
		}
		life.settle(t)
		for _, run := range life.Runs(100) {
			if run.EndedAt == nil {
				t.Errorf("seed %d: run %s never ends: %v", seed, run.Id, run.Steps)
			}
		}
	}
}

// One snapshot and the rest of the log give what the whole log gives, wherever it is cut, also where the format is raised in
// the middle.
func TestLogMayBeCutAnywhere(t *testing.T) {
	history := readHistory(t, "testdata/format-1.history.gz")[:200]
	for i := range history[100:] {
		history[100+i].entry.Format = state.Format
	}
	whole := state.New()
	var snapshots [][]byte
	for i, r := range history {
		content, err := whole.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		snapshots = append(snapshots, content)
		whole.Apply(uint64(i+1), proto.CloneOf(r.entry))
	}
	want := digestOf(t, whole)
	for cut, content := range snapshots {
		m := state.New()
		if err := m.Restore(bytes.NewReader(content)); err != nil {
			t.Fatal(err)
		}
		for i, r := range history[cut:] {
			m.Apply(uint64(cut+i+1), proto.CloneOf(r.entry))
		}
		if digestOf(t, m) != want {
			t.Fatalf("cut after entry %d, the log gives another state", cut)
		}
	}
}
