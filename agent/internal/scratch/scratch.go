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
	"os"
	"path/filepath"
	"strings"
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
	// PID is the task's main process. The files that it has deleted but keeps open count as part of Dir.
	PID int
	// LimitBytes bounds the total size of the directories above; 0 means no limit.
	LimitBytes uint64
	// HasNodeFiles exempts the files directly in Dir from the limit, because the node's workers share them (package
	// nodefile). They still count for an eviction.
	HasNodeFiles bool
	// Kill ends the task. It may be called after the task has exited.
	Kill func()
}

// Tracker tracks the scratch space of a node's running tasks. The zero value is ready for concurrent use.
type Tracker struct {
	mu    sync.Mutex // guards tasks and their mutable fields
	tasks map[*trackedTask]bool
}

type trackedTask struct {
	Task
	// sharesHome is set once another task has had the same home, which then no longer counts toward the limit.
	sharesHome bool
	// reason is why the task was killed.
	reason string
}

// Track watches a task until finish is called, after its exit. finish takes a last sample, and returns why the task
// must count as failed, or "".
func (t *Tracker) Track(task Task) (finish func() (reason string)) {
	entry := &trackedTask{Task: task}
	t.mu.Lock()
	if t.tasks == nil {
		t.tasks = make(map[*trackedTask]bool)
	}
	for other := range t.tasks {
		if task.Home != "" && other.Home == task.Home {
			entry.sharesHome, other.sharesHome = true, true
		}
	}
	t.tasks[entry] = true
	t.mu.Unlock()

	stop := make(chan struct{})
	var wg sync.WaitGroup
	if task.LimitBytes > 0 {
		wg.Go(func() { t.enforce(entry, stop) })
	}
	return func() string {
		close(stop)
		wg.Wait()
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.tasks, entry)
		return entry.reason
	}
}

// enforce samples a task until it exceeds its limit or stop is closed. In the latter case, it takes one last sample.
func (t *Tracker) enforce(task *trackedTask, stop <-chan struct{}) {
	for interval, last := minInterval, false; !last; {
		select {
		case <-stop:
			last = true
		case <-time.After(interval):
		}
		start := time.Now()
		t.mu.Lock()
		home, runTmp := task.Home, task.RunTmp
		if task.sharesHome {
			home, runTmp = "", ""
		}
		t.mu.Unlock()
		if used := task.limitedUsage() + usage(home) + usage(runTmp); used > task.LimitBytes {
			t.kill(task, fmt.Sprintf("exceeded its disk limit: it used %s of %s; raise resources.disk", formatMiB(used), formatMiB(task.LimitBytes)))
			return
		}
		interval = max(minInterval, pauseFactor*time.Since(start))
	}
}

func (t *Tracker) kill(task *trackedTask, reason string) {
	t.mu.Lock()
	task.reason = cmp.Or(task.reason, reason)
	t.mu.Unlock()
	task.Kill()
}

// Evict kills the task with the most scratch data on a full disk. diskUsedBytes is the used space of that disk. Evict
// kills nothing unless tasks hold at least half of the used space: otherwise something else has filled the disk, and
// would fill it again.
func (t *Tracker) Evict(diskUsedBytes uint64) (evicted bool) {
	var tasks []*trackedTask
	t.mu.Lock()
	for task := range t.tasks {
		if task.reason != "" { // Its space is about to be freed.
			t.mu.Unlock()
			return false
		}
		tasks = append(tasks, task)
	}
	t.mu.Unlock()

	var victim *trackedTask
	var largest, total uint64
	homes := make(map[string]uint64)
	for _, task := range tasks {
		if _, known := homes[task.Home]; !known {
			homes[task.Home] = usage(task.Home) + usage(task.RunTmp)
			total += homes[task.Home]
		}
		taskBytes := task.ownUsage()
		total += taskBytes
		if used := taskBytes + homes[task.Home]; used > largest {
			victim, largest = task, used
		}
	}
	if victim == nil || total < diskUsedBytes/2 {
		return false
	}
	t.kill(victim, fmt.Sprintf("was evicted: its node's disk stayed full, and this task used the most scratch space (%s); "+
		"write less data, or use a node with a larger disk", formatMiB(largest)))
	return true
}

func (t Task) ownUsage() uint64 { return usage(t.Dir) + usage(t.Tmp) + unlinkedUsage(t.PID) }

// limitedUsage returns the part of ownUsage that counts toward the limit.
func (t Task) limitedUsage() uint64 {
	if !t.HasNodeFiles {
		return t.ownUsage()
	}
	bytes := usage(t.Tmp) + unlinkedUsage(t.PID)
	entries, _ := os.ReadDir(t.Dir) // Not every worker has a directory.
	for _, entry := range entries {
		if entry.IsDir() {
			bytes += usage(filepath.Join(t.Dir, entry.Name()))
		}
	}
	return bytes
}

// unlinkedUsage returns the disk space used by deleted files that a process still has open, such as SQLite's sort files.
// It returns 0 on systems without /proc.
func unlinkedUsage(pid int) (bytes uint64) {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	entries, _ := os.ReadDir(dir) // The process may have exited.
	seenInodes := make(map[uint64]bool)
	for _, entry := range entries {
		descriptor := filepath.Join(dir, entry.Name())
		target, _ := os.Readlink(descriptor) // A descriptor that has been closed fails below too.
		info, err := os.Stat(descriptor)
		if err != nil || !info.Mode().IsRegular() || strings.HasPrefix(target, "/memfd:") || strings.HasPrefix(target, "/dev/shm/") {
			continue
		}
		if stat := info.Sys().(*syscall.Stat_t); stat.Nlink == 0 && !seenInodes[stat.Ino] {
			seenInodes[stat.Ino], bytes = true, bytes+uint64(stat.Blocks)*512
		}
	}
	return bytes
}

// usage returns the bytes that are allocated below a directory. It follows no symbolic link, counts hard links once and
// holes not at all, and skips what it cannot read.
func usage(dir string) (bytes uint64) {
	if dir == "" {
		return 0
	}
	seenInodes := make(map[uint64]bool)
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
			if seenInodes[stat.Ino] {
				return nil
			}
			seenInodes[stat.Ino] = true
		}
		bytes += uint64(stat.Blocks) * 512
		return nil
	})
	return bytes
}

func formatMiB(bytes uint64) string { return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20)) }
