package agent

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"time"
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
	path     string
	shipper  *Shipper
	position position // changed only by the shipper's callback once that has started
	freed    int64
}

// newTailer returns a tailer that resumes at the position that an earlier agent saved.
func newTailer(state processDir) *tailer {
	o := &tailer{path: state.output()}
	if content, err := os.ReadFile(o.path + ".mark"); err == nil {
		_ = json.Unmarshal(content, &o.position) // a corrupt file counts as absent, and lines are repeated
	}
	return o
}

// commit saves the position after a chunk was stored, and frees the disk space before it.
func (o *tailer) commit(chunk int, offset int64) {
	o.position = position{chunk, offset}
	if content, err := json.Marshal(o.position); err == nil {
		_ = os.WriteFile(o.path+".mark", content, 0o600) // on failure, the next agent repeats lines
	}
	if offset-o.freed >= punchBytes {
		punchHole(o.path, offset)
		o.freed = offset
	}
}

// follow copies new output until stop is closed, and then the remainder.
func (o *tailer) follow(to *lineWriter, offset int64, stop <-chan struct{}) {
	for last := false; ; {
		offset = o.copyNew(to, offset)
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
func (o *tailer) copyNew(to *lineWriter, offset int64) int64 {
	file, err := os.Open(o.path)
	if err != nil {
		return offset // nothing has been written
	}
	defer file.Close()
	buffer := make([]byte, 64<<10)
	for {
		n, err := file.ReadAt(buffer, offset)
		offset += int64(n)
		_, _ = to.Write(buffer[:n]) // never fails
		o.shipper.setOffset(offset - int64(len(to.rest)))
		if err != nil || n == 0 {
			if err != nil && !errors.Is(err, io.EOF) {
				o.shipper.logger.Warn("cannot read task output", "error", err)
			}
			return offset
		}
	}
}
