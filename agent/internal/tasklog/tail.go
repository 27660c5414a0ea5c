package tasklog

import (
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

const (
	// tailInterval is the time between polls of a detached process's output file.
	tailInterval = 250 * time.Millisecond
	// punchBytes is how much uploaded output accumulates before its disk space is freed.
	punchBytes = 1 << 20
)

// position records how much of an output file has been uploaded.
type position struct {
	// Chunk is the number of the last stored chunk, and Offset is the file offset that follows it.
	Chunk  int   `json:"chunk"`
	Offset int64 `json:"offset"`
}

// tailer copies the output file of a detached process to its task log. It saves its position, so the next agent does
// not upload the same lines again.
type tailer struct {
	path        string
	shipper     *Shipper
	freedOffset int64 // disk space has been freed up to this offset
}

// Tail starts copying the output file at path to the log below prefix. It resumes at the position that an earlier
// agent saved. stop copies the remaining output and uploads it. An unterminated last line is included only if the
// process has exited; otherwise the next agent reads it again.
func Tail(store blob.Store, prefix, path string, logger *slog.Logger) (stop func(exited bool)) {
	t := &tailer{path: path}
	var from position
	if content, err := os.ReadFile(path + ".mark"); err == nil {
		_ = json.Unmarshal(content, &from) // a corrupt file counts as absent, and lines are repeated
	}
	t.shipper = Open(store, prefix, logger, 0, from.Chunk, t.commit)
	lines := t.shipper.newLineWriter("stderr")
	stopCh := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { t.follow(lines, from.Offset, stopCh) })
	return func(exited bool) {
		close(stopCh)
		wg.Wait()
		if exited {
			lines.finish()
		}
		t.shipper.Close()
	}
}

// commit saves the position after a chunk was stored, and frees the disk space before it.
func (t *tailer) commit(chunk int, offset int64) {
	if content, err := json.Marshal(position{chunk, offset}); err == nil {
		_ = os.WriteFile(t.path+".mark", content, 0o600) // on failure, the next agent repeats lines
	}
	if offset-t.freedOffset >= punchBytes {
		punchHole(t.path, offset)
		t.freedOffset = offset
	}
}

// follow copies new output until stop is closed, and then the remainder.
func (t *tailer) follow(to *lineWriter, offset int64, stop <-chan struct{}) {
	for last := false; ; {
		offset = t.copyNew(to, offset)
		if last {
			return
		}
		select {
		case <-stop:
			last = true
		case <-time.After(tailInterval):
		}
	}
}

// copyNew copies the output after offset, and returns the new offset.
func (t *tailer) copyNew(to *lineWriter, offset int64) int64 {
	file, err := os.Open(t.path)
	if err != nil {
		return offset // nothing has been written
	}
	defer file.Close()
	buffer := make([]byte, 64<<10)
	for {
		n, err := file.ReadAt(buffer, offset)
		offset += int64(n)
		_, _ = to.Write(buffer[:n]) // never fails
		t.shipper.setOffset(offset - int64(len(to.rest)))
		if err != nil || n == 0 {
			if err != nil && !errors.Is(err, io.EOF) {
				t.shipper.logger.Warn("cannot read task output", "error", err)
			}
			return offset
		}
	}
}
