package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/agent/internal/procfs"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

// maxThreads is the highest value that the kernel accepts for pids.max.
const maxThreads = 1 << 22

// threadLimits returns how many threads all tasks together may have, and how many one task may have. allTasks leaves a
// quarter of the available threads to the agent, because a Go program dies when it cannot start a thread. oneTask leaves
// a quarter of allTasks to the other tasks.
func threadLimits(available uint64) (allTasks, oneTask uint64) {
	allTasks = available - available/4
	return allTasks, allTasks - allTasks/4
}

// availableThreads returns the lowest limit on the threads of this process and its descendants. The limit may come from the
// kernel, from the process's user or from an enclosing cgroup, such as systemd's TasksMax.
func availableThreads(root fs.FS) uint64 {
	files := []string{"proc/sys/kernel/pid_max", "proc/sys/kernel/threads-max"}
	for _, dir := range slices.Concat(Ancestry(root, ""), Ancestry(root, "pids")) {
		files = append(files, path.Join(dir, "pids.max"))
	}
	available := uint64(maxThreads)
	for _, file := range files {
		if limit, err := procfs.Number(file, procfs.Read(root, file)); err == nil { // Otherwise it is missing or "max".
			available = min(available, limit)
		}
	}
	var user unix.Rlimit
	if os.Getuid() != 0 && unix.Getrlimit(unix.RLIMIT_NPROC, &user) == nil { // Root is exempt.
		available = min(available, user.Cur)
	}
	return available
}

// writeThreadLimit sets pids.max of the cgroup in dir. The pids controller is optional, so the file may be missing.
func writeThreadLimit(dir string, threads uint64) error {
	file, err := os.OpenFile(filepath.Join(dir, "pids.max"), os.O_WRONLY|os.O_TRUNC, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	_, err = file.WriteString(strconv.FormatUint(threads, 10))
	return errors.Join(err, file.Close())
}

// limitThreads enables the pids controller first, which fails if it was not delegated to the agent.
func (g groupV2) limitThreads(threads uint64) error {
	_ = os.WriteFile(filepath.Join(filepath.Dir(g.dir), "cgroup.subtree_control"), []byte("+pids"), 0) // It is optional.
	return writeThreadLimit(g.dir, threads)
}

func (g groupV1) limitThreads(threads uint64) error {
	if g.pids == "" {
		return nil
	}
	if err := os.MkdirAll(string(g.pids), groupMode); err != nil {
		return err
	}
	return errors.Join(makeReadable(string(g.pids)), writeThreadLimit(string(g.pids), threads))
}

// pidsDir is the directory of a cgroup in the pids tree of cgroup v1. It is empty if the agent cannot use that tree.
type pidsDir string

func ownPIDsDir() pidsDir {
	ancestry := Ancestry(os.DirFS("/"), "pids")
	if len(ancestry) == 0 {
		return ""
	}
	dir := "/" + slices.Max(ancestry) // A path sorts after its ancestors.
	if unix.Access(dir, unix.W_OK) != nil {
		return ""
	}
	return pidsDir(dir)
}

func (d pidsDir) child(name string) pidsDir {
	if d == "" {
		return ""
	}
	return pidsDir(filepath.Join(string(d), name))
}

// join moves the calling thread into the cgroup.
func (d pidsDir) join() error {
	if d == "" {
		return nil
	}
	return os.WriteFile(filepath.Join(string(d), "tasks"), []byte("0"), 0)
}

// remove deletes the cgroup and its descendants, if it exists.
func (d pidsDir) remove() error {
	if d == "" {
		return nil
	}
	// The kernel can list an exiting process as gone shortly before it releases the cgroup.
	retry := backoff.Exponential{Initial: time.Millisecond, Max: 100 * time.Millisecond}
	var err error
	for attempt := 1; attempt <= 10; attempt++ {
		err = os.RemoveAll(string(d))
		if err == nil {
			return nil
		}
		time.Sleep(retry.Delay(attempt))
	}
	return fmt.Errorf("remove a cgroup: %w", err)
}
