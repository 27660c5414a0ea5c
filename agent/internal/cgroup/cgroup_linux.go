package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/containerd/cgroups/v3"
	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

// Manager creates a cgroup for each task of an agent. The cgroup limits the total resources of the task's processes,
// and keeps them from outliving the task.
//
// The tasks' cgroups share a parent named "weir-*", which is below the agent's own cgroup, so limits on the agent also
// apply to its tasks. The agent holds a flock on that parent, so that the next agent can detect an abandoned parent.
//
// A nil Manager creates no cgroups.
type Manager struct {
	hierarchy    hierarchy
	name         string
	parent       Group
	lock         *os.File
	enforceQuota bool
	root         fs.FS // the file system from which the agent's own limits are read
}

// hierarchy abstracts over cgroup v1 and v2.
type hierarchy interface {
	// baseDir returns the directory of the cgroup below which new ones are created.
	baseDir() string
	// open returns the named cgroup below baseDir, and creates it if necessary.
	open(name string, lim limits) (Group, error)
	// detached returns the hierarchy for cgroups that must outlive the agent's.
	detached() hierarchy
	// groupOf returns the cgroup of a process, and its name.
	groupOf(pid int) (Group, string, error)
}

// limits are the resource limits of a cgroup. A zero field keeps the kernel's default.
type limits struct {
	cpuMillis    uint64
	enforceQuota bool   // enforce cpuMillis even if CPUs are idle
	memoryBytes  uint64 // swapping is disabled too
}

// Group is the cgroup of one task.
type Group interface {
	// Start starts a command inside the cgroup, so that it never runs outside it. The calling goroutine must be locked
	// to a thread other than the main thread.
	Start(command *exec.Cmd) error
	PIDs() ([]int, error)
	// Resize changes the limits.
	Resize(b limits) error
	// OutOfMemory reports whether the OOM killer has killed a process of the cgroup, and whether the cgroup has ever
	// reached its memory limit.
	OutOfMemory() (killed, limited bool)
	// SharedBytes returns the shared memory that counts toward the limit: the pages that the cgroup touched first.
	SharedBytes() uint64
	// Remove deletes an empty cgroup and its descendants.
	Remove() error

	// limitThreads limits the number of processes and threads, if the pids controller is available.
	limitThreads(threads uint64) error
}

// groupMode lets a task that runs as another user read its own limits, which runtimes such as the JVM use to size
// themselves. The task cannot list the other tasks, or take the lock that marks its agent as alive.
const groupMode = 0o711

// makeReadable sets the mode of a cgroup's directories to groupMode, regardless of the umask.
func makeReadable(dirs ...string) error {
	for _, dir := range dirs {
		if err := os.Chmod(dir, groupMode); err != nil {
			return err
		}
	}
	return nil
}

const groupPrefix = "weir-"

// detachedPrefix starts the names of the cgroups of tasks that outlive the agent. The agent's random suffix and the
// task id follow.
const detachedPrefix = "serving-"

// Open creates the parent cgroup for an agent's tasks, and kills the tasks that crashed agents left behind. It fails if
// cgroups are unusable. With enforceQuota, a task's CPU request is a hard limit; otherwise it is a weight that applies
// under contention.
func Open(enforceQuota bool) (*Manager, error) {
	h, err := detectHierarchy()
	if err != nil {
		return nil, err
	}
	base, err := killAbandoned(h)
	if err != nil {
		return nil, err
	}
	defer base.Close() // only releases the lock

	dir, err := os.MkdirTemp(h.baseDir(), groupPrefix)
	if err != nil {
		return nil, fmt.Errorf("create a cgroup: %w", err)
	}
	g := &Manager{hierarchy: h, name: filepath.Base(dir), enforceQuota: enforceQuota, root: os.DirFS("/")}
	if g.lock, err = lockDir(dir, 0); err == nil {
		// Together, the tasks have the weight of one ordinary thread per CPU, so that no number of tasks can starve a
		// coordinator on the same machine.
		g.parent, err = h.open(g.name, limits{cpuMillis: uint64(runtime.NumCPU()) * 1000})
	}
	if err != nil {
		_ = g.lock.Close() // only releases the lock
		return nil, errors.Join(err, os.Remove(dir))
	}
	return g, nil
}

func detectHierarchy() (hierarchy, error) {
	switch cgroups.Mode() {
	case cgroups.Unified:
		return openV2()
	case cgroups.Legacy, cgroups.Hybrid:
		return openV1()
	default:
		return nil, errors.New("cgroups are not mounted")
	}
}

// lockDir opens a directory and takes an exclusive flock on it, waiting at most timeout. The lock is released when the
// file is closed or the process dies.
func lockDir(dir string, timeout time.Duration) (*os.File, error) {
	file, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("open a cgroup: %w", err)
	}
	if err := wait.Flock(file, timeout); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", dir, err), file.Close())
	}
	return file, nil
}

// startupLockTimeout is how long an agent waits for others that are starting on the same machine. Each may have
// abandoned tasks to kill, but one that hangs must not block the others indefinitely.
const startupLockTimeout = 30 * time.Second

// KillAbandoned kills the tasks of crashed agents on this machine, as the next agent would.
func KillAbandoned() {
	if h, err := detectHierarchy(); err == nil {
		if base, err := killAbandoned(h); err == nil {
			_ = base.Close() // only releases the lock
		}
	}
}

// killAbandoned kills the tasks of crashed agents and removes their cgroups. Failed cleanups are left for the next call.
// It returns the base directory, still locked, because another starting agent could mistake the caller's new cgroup for
// an abandoned one until the caller has locked that cgroup.
func killAbandoned(h hierarchy) (base *os.File, err error) {
	if base, err = lockDir(h.baseDir(), startupLockTimeout); err != nil {
		return nil, err
	}
	for _, dir := range glob.In(h.baseDir(), groupPrefix+"*") {
		file, err := lockDir(dir, 0)
		if err != nil {
			continue // its agent is alive
		}
		if group, err := h.open(filepath.Base(dir), limits{}); err == nil {
			_ = Destroy(group) // retried by the next agent
		}
		_ = file.Close() // only releases the lock
	}
	sweepDetached(h.detached())
	return base, nil
}

// CreateDetached creates the cgroup of a task that outlives the agent.
func (m *Manager) CreateDetached(spec *weirv1.TaskSpec) (Group, error) {
	if m == nil {
		return nil, nil
	}
	// Other agents on this machine may have tasks with the same ids.
	name := detachedPrefix + strings.TrimPrefix(m.name, groupPrefix) + "-" + strings.ReplaceAll(spec.GetTaskId(), "/", ":")
	return m.create(m.hierarchy.detached(), name, spec)
}

// FindDetached returns the cgroup of a process that outlived an earlier agent, or nil if it has none.
func (m *Manager) FindDetached(pid int) Group {
	if m == nil {
		return nil
	}
	found, name, err := m.hierarchy.groupOf(pid)
	if err != nil || !strings.HasPrefix(name, detachedPrefix) {
		return nil
	}
	return found
}

// Resize applies the resources of spec to a task's cgroup.
func (m *Manager) Resize(group Group, spec *weirv1.TaskSpec) error {
	return group.Resize(m.limitsOf(spec))
}

// sweepDetached removes the empty cgroups of tasks that exited while no agent was running.
func sweepDetached(h hierarchy) {
	const minAge = time.Minute // another agent may be about to start a process in a new cgroup
	for _, dir := range glob.In(h.baseDir(), detachedPrefix+"*") {
		if info, err := os.Stat(dir); err != nil || time.Since(info.ModTime()) < minAge {
			continue
		}
		if group, err := h.open(filepath.Base(dir), limits{}); err == nil {
			if processes, err := group.PIDs(); err == nil && len(processes) == 0 {
				_ = group.Remove() // retried by the next agent
			}
		}
	}
}

// Close removes the manager's cgroups. All tasks must have exited.
func (m *Manager) Close() error {
	defer m.lock.Close() // only releases the lock
	return Destroy(m.parent)
}

// String returns the directory of the parent cgroup.
func (m *Manager) String() string { return filepath.Join(m.hierarchy.baseDir(), m.name) }

// Create creates the cgroup of a task that exits with the agent.
func (m *Manager) Create(spec *weirv1.TaskSpec) (Group, error) {
	if m == nil {
		return nil, nil
	}
	return m.create(m.hierarchy, filepath.Join(m.name, strings.ReplaceAll(spec.GetTaskId(), "/", ":")), spec)
}

func (m *Manager) create(h hierarchy, name string, spec *weirv1.TaskSpec) (Group, error) {
	group, err := h.open(name, m.limitsOf(spec))
	if err != nil {
		return nil, fmt.Errorf("create the task's cgroup: %w", err)
	}
	// The agent's own limit can change while it runs, so it is read for every task.
	allTasks, oneTask := threadLimits(availableThreads(m.root))
	if err := errors.Join(m.parent.limitThreads(allTasks), group.limitThreads(oneTask)); err != nil {
		return nil, errors.Join(fmt.Errorf("limit the task's threads: %w", err), group.Remove())
	}
	return group, nil
}

func (m *Manager) limitsOf(spec *weirv1.TaskSpec) limits {
	return limits{cpuMillis: uint64(taskspec.CPUShare(spec)), enforceQuota: m.enforceQuota, memoryBytes: spec.GetResources().GetMemoryBytes()}
}

// RemoveIfEmpty removes a cgroup that has no processes.
func RemoveIfEmpty(g Group) { _ = g.Remove() } // otherwise a later agent removes it

// Destroy kills all processes of a cgroup, including any that they fork meanwhile, and removes the cgroup.
func Destroy(g Group) error {
	retry := backoff.Exponential{Initial: time.Millisecond, Max: 100 * time.Millisecond}
	deadline := time.Now().Add(10 * time.Second) // a process can be stuck in the kernel, for example on a dead disk
	for attempt := 1; ; attempt++ {
		processes, err := g.PIDs()
		if errors.Is(err, os.ErrNotExist) {
			return nil // already removed
		}
		if err != nil {
			return err
		}
		if len(processes) == 0 {
			return g.Remove()
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("processes %v did not exit", processes)
		}
		for _, pid := range processes {
			if pid != os.Getpid() {
				_ = unix.Kill(pid, unix.SIGKILL) // fails only if it has already exited
			}
		}
		time.Sleep(retry.Delay(attempt))
	}
}
