package fsm

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/state"
)

// Coordinators hold snapshots of different ages, so they replay different suffixes of one log. The log in this test was
// written by the first release.
func TestReplayFromAnySnapshotYieldsSameState(t *testing.T) {
	name := filepath.Join(t.TempDir(), "log.db")
	copyFile(t, "../../../../test/cluster/testdata/format-1/coordinator/log.db", name)
	bolt, err := raftboltdb.NewBoltStore(name)
	if err != nil {
		t.Fatal(err)
	}
	defer bolt.Close()
	last, err := bolt.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	var entries []*raft.Log
	for index := uint64(1); index <= last; index++ {
		entry := new(raft.Log)
		if err := bolt.GetLog(index, entry); err != nil {
			t.Fatal(err)
		}
		if entry.Type == raft.LogCommand {
			entries = append(entries, entry)
		}
	}
	if len(entries) < 10 {
		t.Fatalf("the log has only %d entries", len(entries))
	}
	full := New(changefeed.New(), nil)
	var snapshots [][]byte
	for _, entry := range entries {
		snapshots = append(snapshots, encoded(t, full))
		full.Apply(entry)
	}
	want := encoded(t, full)
	for cut, content := range snapshots {
		s := New(changefeed.New(), nil)
		if err := s.Restore(io.NopCloser(bytes.NewReader(content))); err != nil {
			t.Fatal(err)
		}
		for _, entry := range entries[cut:] {
			s.Apply(entry)
		}
		if !bytes.Equal(encoded(t, s), want) {
			t.Errorf("restoring a snapshot taken before entry %d yields a different state", entries[cut].Index)
		}
	}
}

func encoded(t *testing.T, s *Store) []byte {
	t.Helper()
	content, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var encoded bytes.Buffer
	if _, err := content.(Snapshot).WriteTo(&encoded); err != nil {
		t.Fatal(err)
	}
	return encoded.Bytes()
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	if err == nil {
		err = os.WriteFile(to, content, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A watcher of one run must not wake up for the others.
func TestWatchersWakeForTheirRun(t *testing.T) {
	s := New(changefeed.New(), nil)
	index := uint64(0)
	apply := func(entry *weirv1.Entry) {
		t.Helper()
		entry.Format = state.Format
		content, err := proto.Marshal(entry)
		if err != nil {
			t.Fatal(err)
		}
		index++
		if result, ok := s.Apply(&raft.Log{Index: index, Data: content}).(state.Result); !ok || result.Err != nil {
			t.Fatalf("%v: %v", entry, result.Err)
		}
	}
	for _, id := range []string{"A", "B"} {
		apply(&weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: &weirv1.Run{
			Id: id, State: weirv1.RunState_RUN_STATE_PENDING, Steps: []*weirv1.Step{{
				Name: "x", State: weirv1.StepState_STEP_STATE_WAITING, Config: "{}", MaxAttempts: 1,
				Groups: []*weirv1.TaskGroup{{Role: weirv1.Role_ROLE_WORKER, Count: 1}},
			}},
		}}})
	}
	a, b := s.Watch(RunTopic("A"), func(*state.Machine) {}), s.Watch(RunTopic("B"), func(*state.Machine) {})
	apply(&weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: "B"}})
	select {
	case <-b:
	default:
		t.Error("the watcher of B did not wake up")
	}
	select {
	case <-a:
		t.Error("the watcher of A woke up")
	default:
	}
}

func TestAbandonedTopicsAreForgotten(t *testing.T) {
	s := New(changefeed.New(), nil)
	changed := s.Watch(RunTopic("archived"), func(*state.Machine) {})
	s.Apply(&raft.Log{Index: wakeAllEvery})
	if len(s.watchers) != 0 {
		t.Errorf("topics = %v, want none", s.watchers)
	}
	select {
	case <-changed:
	default:
		t.Error("the watcher did not wake up, so it cannot register again")
	}
}
