package dispatch

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

// Tasks on an engine write each status to the blob store as a numbered object:
//
//	engine/NODE/TASK/00000001.json
//
// Only the latest counts, and the writer deletes its predecessor. The agent deletes the last one once the leader has
// recorded the exit.

// maxStatusBytes bounds a stored status. It exceeds the limit on a command's inline outputs.
const maxStatusBytes = 4 << 20

// StatusRoot returns the blob key prefix for the statuses of a node's tasks.
func StatusRoot(node string) string { return "engine/" + safeName(node) + "/" }

// StatusPrefix returns the blob key prefix for the statuses of one task.
func StatusPrefix(root, taskID string) string { return root + taskID + "/" }

// taskOfKey returns the id of the task that stored the status at key, or "".
func taskOfKey(root, key string) string {
	id, ok := strings.CutPrefix(key, root)
	if last := strings.LastIndexByte(id, '/'); ok && last > 0 {
		return id[:last]
	}
	return ""
}

// safeName replaces all characters but letters and digits by dashes, for use in blob keys and job names.
func safeName(name string) string {
	return strings.Map(func(t rune) rune {
		if ('a' <= t && t <= 'z') || ('A' <= t && t <= 'Z') || ('0' <= t && t <= '9') || t == '-' {
			return t
		}
		return '-'
	}, name)
}

// StatusWriter stores the statuses of one task in order. It is safe for concurrent use.
type StatusWriter struct {
	store  blob.Store
	prefix string
	logger *slog.Logger

	mu         sync.Mutex // guards the fields below, and is held during an upload
	seq        int
	status     *weirv1.TaskStatus
	checkpoint *weirv1.Checkpoint
}

// NewStatusWriter returns a writer for a task's statuses below the key prefix root.
func NewStatusWriter(store blob.Store, root, taskID string, logger *slog.Logger) *StatusWriter {
	return &StatusWriter{store: store, prefix: StatusPrefix(root, taskID), logger: logger}
}

// SetStatus stores a status. It blocks until that succeeds or retryTimeout has passed.
func (w *StatusWriter) SetStatus(status *weirv1.TaskStatus) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.status = proto.CloneOf(status)
	w.put()
}

// SetCheckpoint adds a command's latest checkpoint to its stored status.
func (w *StatusWriter) SetCheckpoint(checkpoint *weirv1.Checkpoint) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.checkpoint = checkpoint
	if w.status != nil {
		w.put()
	}
}

const (
	// retryTimeout is how long a status is retried. After that, only the engine reports that the task is gone.
	retryTimeout        = 5 * time.Minute
	statusRetryInterval = time.Second
)

// put stores the current status and checkpoint. The caller holds w.mu.
func (w *StatusWriter) put() {
	w.status.Saved = w.checkpoint
	content, err := protojson.Marshal(w.status)
	if err != nil {
		panic(fmt.Sprintf("agent: marshal a status: %v", err)) // this process built it
	}
	ctx, cancel := context.WithTimeout(context.Background(), retryTimeout)
	defer cancel()
	for warned := false; ; {
		attempt, end := context.WithTimeout(ctx, attemptTimeout)
		err := w.store.Put(attempt, w.key(w.seq+1), content)
		end()
		if err == nil {
			break
		}
		if !warned {
			warned = true
			w.logger.Warn("cannot store the task status; retrying", "error", err)
		}
		if !wait.Sleep(ctx, statusRetryInterval) {
			return
		}
	}
	w.seq++
	if w.seq > 1 {
		_ = w.store.Delete(ctx, w.key(w.seq-1)) // a stale status is harmless
	}
}

func (w *StatusWriter) key(seq int) string { return fmt.Sprintf("%s%08d.json", w.prefix, seq) }

// attemptTimeout bounds one upload of a status.
const attemptTimeout = 10 * time.Second
