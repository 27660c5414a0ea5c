// Package scratch measures the disk space that tasks use, enforces their limits, and picks the task to evict from a
// full disk.
//
// Usage is sampled by walking directories, as the kubelet does for ephemeral storage, which needs no privileges and no
// file system support. A fast writer can therefore overshoot its limit until the next sample. Start with Tracker.
package scratch

import (
	"cmp"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

const (
	// minInterval is the shortest pause between two samples of a task. After a slow walk the pause is pauseFactor times
	// as long as the walk, which bounds the cost of large trees.
	minInterval = 250 * time.Millisecond
	pauseFactor = 20
)

// Task describes the scratch space of one running task.
type Task struct {
	// Dir and Tmp belong to the task alone. Home may be shared with other tasks of its run. Each may be empty.
	Dir, Tmp, Home string
	// RunTmp stores the private /tmp of the task's run. It counts as part of Home, and may be empty.
	RunTmp string
	// LimitBytes bounds their sum; 0 means no limit.
	LimitBytes uint64
	// Kill ends the task. It may be called after the task has exited.
	Kill func()
}

// Tracker tracks the scratch space of a node's running tasks. The zero value is ready for concurrent use.
type Tracker struct {
	mu    sync.Mutex // guards tasks and their mutable fields
	tasks map[*tracked]bool
}

type tracked struct {
	Task
	// shared is set once another task has had the same home, which then no longer counts toward the limit.
	shared bool
	// reason is why the task was killed.
	reason string
}

// Track watches a task until finish is called, after its exit. finish takes a last sample, and returns why the task
// must count as failed, or "".
func (t *Tracker) Track(task Task) (finish func() (reason string)) {
	own := &tracked{Task: task}
	t.mu.Lock()
	if t.tasks == nil {
		t.tasks = make(map[*tracked]bool)
	}
	for other := range t.tasks {
		if task.Home != "" && other.Home == task.Home {
			own.shared, other.shared = true, true
		}
	}
	t.tasks[own] = true
	t.mu.Unlock()

	stop := make(chan struct{})
	var sampling sync.WaitGroup
	if task.LimitBytes > 0 {
		sampling.Go(func() { t.enforce(own, stop) })
	}
	return func() string {
		close(stop)
		sampling.Wait()
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.tasks, own)
		return own.reason
	}
}

// enforce samples a task until it exceeds its limit, or until one sample after stop is closed.
func (t *Tracker) enforce(task *tracked, stop <-chan struct{}) {
	for pause, last := minInterval, false; !last; {
		select {
		case <-stop:
			last = true
		case <-time.After(pause):
		}
		began := time.Now()
		t.mu.Lock()
		home, runTmp := task.Home, task.RunTmp
		if task.shared {
			home, runTmp = "", ""
		}
		t.mu.Unlock()
		if used := usage(task.Dir) + usage(task.Tmp) + usage(home) + usage(runTmp); used > task.LimitBytes {
			t.kill(task, fmt.Sprintf("exceeded its disk limit: it used %s of %s; raise resources.disk", mebibytes(used), mebibytes(task.LimitBytes)))
			return
		}
		pause = max(minInterval, pauseFactor*time.Since(began))
	}
}

func (t *Tracker) kill(task *tracked, reason string) {
	t.mu.Lock()
	task.reason = cmp.Or(task.reason, reason)
	t.mu.Unlock()
	task.Kill()
}

// Evict kills the task with the most scratch data on a full disk of which diskUsedBytes are in use. It kills nothing
// unless tasks hold at least half of that: otherwise something else has filled the disk, and would fill it again.
func (t *Tracker) Evict(diskUsedBytes uint64) (evicted bool) {
	var tasks []*tracked
	t.mu.Lock()
	for task := range t.tasks {
		if task.reason != "" { // Its space is about to be freed.
			t.mu.Unlock()
			return false
		}
		tasks = append(tasks, task)
	}
	t.mu.Unlock()

	var victim *tracked
	var most, total uint64
	homes := make(map[string]uint64)
	for _, task := range tasks {
		if _, known := homes[task.Home]; !known {
			homes[task.Home] = usage(task.Home) + usage(task.RunTmp)
			total += homes[task.Home]
		}
		own := usage(task.Dir) + usage(task.Tmp)
		total += own
		if used := own + homes[task.Home]; used > most {
			victim, most = task, used
		}
	}
	if victim == nil || total < diskUsedBytes/2 {
		return false
	}
	t.kill(victim, fmt.Sprintf("was evicted: its node's disk stayed full, and this task used the most scratch space (%s); write less data, or use a node with a larger disk", mebibytes(most)))
	return true
}

// usage returns the bytes that are allocated below a directory. It follows no symbolic link, counts hard links once and
// holes not at all, and skips what it cannot read.
func usage(dir string) (bytes uint64) {
	if dir == "" {
		return 0
	}
	linked := make(map[uint64]bool)
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error { // The callback returns no error.
		if err != nil {
			return nil
		}
		info, err := entry.Info()
		if err != nil {
			return nil // The task has just deleted it.
		}
		stat := info.Sys().(*syscall.Stat_t)
		if stat.Nlink > 1 && !entry.IsDir() {
			if linked[stat.Ino] {
				return nil
			}
			linked[stat.Ino] = true
		}
		bytes += uint64(stat.Blocks) * 512
		return nil
	})
	return bytes
}

func mebibytes(bytes uint64) string { return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20)) }
