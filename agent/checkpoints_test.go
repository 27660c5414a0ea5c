package agent

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// startWithStore runs an agent with real processes and a complete in-memory blob store.
func startWithStore(t *testing.T) *fakeLeader {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	l := newFakeLeader()
	a, err := New(Config{Node: "n1", Host: "127.0.0.1", Resources: &weirv1.Resources{CpuMillis: 2000, MemoryBytes: 1 << 30}, Environment: []string{"PATH=" + os.Getenv("PATH")}, Directory: filepath.Join(t.TempDir(), "tasks")}, l, store, process.Local{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return l
}

func TestCommandResumesFromLatestCheckpoint(t *testing.T) {
	t.Parallel()
	l := startWithStore(t)
	s, _ := l.accept(t)
	first := commandTask("r/count/1/command/0/1", "sh", "-c", `
		mkdir "$WEIR_CHECKPOINTS/.new" && echo 1 > "$WEIR_CHECKPOINTS/.new/n" && mv "$WEIR_CHECKPOINTS/.new" "$WEIR_CHECKPOINTS/one"
		while [ -e "$WEIR_CHECKPOINTS/one" ] && [ ! -e "$WEIR_CHECKPOINTS/two" ]; do
			echo 2 > "$WEIR_CHECKPOINTS/.two" && mv "$WEIR_CHECKPOINTS/.two" "$WEIR_CHECKPOINTS/two"
		done
		while [ -e "$WEIR_CHECKPOINTS/one" ]; do sleep 0.05; done  # goes when a newer one is stored
		echo 3 > "$WEIR_CHECKPOINTS/.three" && touch -t 202001010000 "$WEIR_CHECKPOINTS/.three" && mv "$WEIR_CHECKPOINTS/.three" "$WEIR_CHECKPOINTS/three"
		echo half > "$WEIR_CHECKPOINTS/.four"
		kill -9 $$`)
	s.sendOrder(t, nil, first)
	exit := s.exit(t, first.TaskId)
	if exit.GetState() != weirv1.TaskState_TASK_STATE_LOST || exit.GetSaved().GetFile() != "three" {
		t.Fatalf("exit = %v", exit)
	}
	next := commandTask("r/count/1/command/0/2", "sh", "-c", `echo "{\"found\": \"$(ls -A "$WEIR_CHECKPOINTS") $(cat "$WEIR_CHECKPOINTS/three")\"}" > "$WEIR_OUTPUTS"`)
	next.Saved = []*weirv1.Checkpoint{exit.Saved}
	s.sendOrder(t, nil, next)
	exit = s.exit(t, next.TaskId)
	if found := exit.GetOutputs()["found"]; found != `"three 3"` || exit.GetSaved() != nil {
		t.Errorf("the next process found %s, and saved %v", found, exit.GetSaved())
	}
}

func TestInPlaceCheckpointIsUploadedOnceStable(t *testing.T) {
	dir := t.TempDir()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	var stored []string
	s := &checkpointUploader{store: store, dir: dir, log: os.Stderr, onCheckpoint: func(c *weirv1.Checkpoint) { stored = append(stored, c.File) }}
	s.location.Step, s.location.Version = "r/s", 1
	s.creationOf = func(string) creationKind { return creationUnknown }
	writeInput(t, filepath.Join(dir, "model.pt"), "half")
	s.scan(t.Context(), false)
	writeInput(t, filepath.Join(dir, "model.pt"), "half and the rest")
	if err := os.Chtimes(filepath.Join(dir, "model.pt"), time.Time{}, time.Now().Add(time.Minute)); err != nil { // as if written later
		t.Fatal(err)
	}
	s.scan(t.Context(), false)
	if len(stored) > 0 {
		t.Errorf("%v was stored while it was being written", stored)
	}
	s.scan(t.Context(), false)
	if strings.Join(stored, " ") != "model.pt" {
		t.Errorf("stored checkpoints = %v", stored)
	}
	s.scan(t.Context(), false)
	if len(stored) != 1 {
		t.Errorf("the checkpoint was stored twice: %v", stored)
	}
}

func TestLostFilesAreNoted(t *testing.T) {
	t.Parallel()
	l := startWithStore(t)
	s, _ := l.accept(t)
	run := func(id string, gang *weirv1.GangPlace, script string) *weirv1.TaskStatus {
		task := commandTask(id, "sh", "-c", `cd "$WEIR_CHECKPOINTS"; `+script)
		task.Gang = gang
		s.sendOrder(t, nil, task)
		return s.exit(t, id)
	}
	exit := run("r/prunes/1/command/0/1", nil, `touch best .new; mv .new last; while [ -e best ]; do sleep 0.05; done`)
	if notes := exit.GetOutputs()["notes"]; !strings.Contains(notes, "best was deleted") {
		t.Errorf("notes after a deletion = %s", notes)
	}

	run("r/shards/1/command/0/1", &weirv1.GangPlace{Size: 2}, "exit 1")
	run("r/shards/1/command/1/1", &weirv1.GangPlace{Rank: 1, Size: 2}, "touch shard-1; exit 1")
	exit = run("r/shards/1/command/0/2", &weirv1.GangPlace{Size: 2}, "true")
	if notes := exit.GetOutputs()["notes"]; !strings.Contains(notes, "ranks other than 0") {
		t.Errorf("notes after losing a shard = %s", notes)
	}
}
