package job

import (
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/agent/internal/process"
)

// After a process exits, its pipe is drained completely, however slow the destination is. If another process keeps the
// pipe open, each read waits at most drainReadTimeout, and at most maxDrainBytes are read.
const (
	drainReadTimeout = 200 * time.Millisecond
	maxDrainBytes    = 4 << 20
)

// pipeTo returns the write end of a pipe whose contents are copied to a writer. The caller closes it once the child
// process has inherited it. wait must be called after the process exits, and returns after the last write.
func pipeTo(to io.Writer) (end *os.File, wait func(), err error) {
	from, end, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	return end, copyFrom(from, to), nil
}

// copyFrom is like pipeTo for a file that is already open. wait closes the file.
func copyFrom(from *os.File, to io.Writer) (wait func()) {
	var ended atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		buffer := make([]byte, 32<<10)
		for remaining := maxDrainBytes; remaining > 0; {
			last := ended.Load()
			if last {
				_ = from.SetReadDeadline(time.Now().Add(drainReadTimeout)) // pipes and terminals support deadlines
			}
			n, err := from.Read(buffer)
			if n > 0 {
				_, _ = to.Write(buffer[:n]) // a failed destination must not block the process
			}
			if last {
				remaining -= n
			}
			if err != nil && (last || !os.IsTimeout(err)) {
				return
			}
		}
	})
	return func() {
		ended.Store(true)
		_ = from.SetReadDeadline(time.Now().Add(drainReadTimeout)) // pipes and terminals support deadlines
		wg.Wait()
		closeAll(from)
	}
}

// closeAll closes the files that are not nil.
func closeAll(files ...*os.File) {
	for _, file := range files {
		if file != nil {
			_ = file.Close() // nothing is buffered, so no data can be lost
		}
	}
}

// outputFile is an output file of a job. A full pipe or a hung mount blocks the job's writes, but cannot keep a killed
// job from exiting.
type outputFile struct {
	file *os.File
	// Once killed is closed, operations time out after process.OutputDelay. stuck is set after the first timeout.
	killed <-chan struct{}
	stuck  atomic.Bool
}

func (f *outputFile) Write(p []byte) (int, error) {
	if f.stuck.Load() {
		return 0, os.ErrDeadlineExceeded
	}
	chunk := slices.Clone(p) // the write may outlast this call
	err := f.await(func() error {
		_, err := f.file.Write(chunk)
		return err
	})
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// close closes the file. f may be nil.
func (f *outputFile) close() {
	if f != nil {
		_ = f.await(f.file.Close) // nothing is buffered
	}
}

// await runs a blocking system call in a goroutine, which it abandons if the call hangs after the job was killed.
func (f *outputFile) await(call func() error) error {
	done := make(chan error, 1)
	go func() { done <- call() }() // exits when the call returns; close unblocks a pipe
	select {
	case err := <-done:
		return err
	case <-f.killed:
	}
	select {
	case err := <-done:
		return err
	case <-time.After(process.OutputDelay):
		f.stuck.Store(true)
		return os.ErrDeadlineExceeded
	}
}

// tee writes to a file and to the task log. The first write error of the file is noted in the log.
type tee struct {
	file   io.Writer
	log    io.Writer
	failed atomic.Bool
}

func (t *tee) Write(p []byte) (int, error) {
	if _, err := t.file.Write(p); err != nil && !t.failed.Swap(true) {
		fmt.Fprintf(t.log, "weir: the output file is incomplete: %v\n", err)
	}
	return t.log.Write(p)
}
