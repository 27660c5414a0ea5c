package agent

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/agent/internal/workdir"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/python"
)

// userPool allocates a user id to each run on this machine (SB1). All of a run's processes share that user. When its
// last task has exited, the user's remaining processes and files are removed, and the id can be reused. A nil pool
// allocates no users.
type userPool struct {
	ids uid.Range
	// dir contains the home directories. All users can traverse it.
	dir string
	// lockDir is the directory through which the agents of one machine share the ids. Each locks one file per id in
	// use.
	lockDir string
	// noSandbox is why runs share the host's namespaces; nil if they get their own. See openSandboxes.
	noSandbox error

	mu    sync.Mutex // guards the fields below, and the fields of the leases
	next  uint32
	byRun map[string]*userLease
}

// userLease is a user id that is allocated to a run.
type userLease struct {
	user  *uid.User
	lock  *os.File
	tasks int
	// setUp creates the home directory on its first call. It may have much to delete, so it is called without
	// userPool.mu.
	setUp func() error
	// sandbox has its own lock.
	sandbox runSandbox
}

// openUserPool returns a pool whose home directories are below dir, or nil if ids is uid.None.
func openUserPool(ids uid.Range, dir string) (*userPool, error) {
	if ids == uid.None {
		return nil, nil
	}
	if !uid.CanSwitch() {
		return nil, errors.New("per-run user ids require an agent that runs as root; run it as root, or set --user-ids none")
	}
	u := &userPool{ids: ids, dir: filepath.Join(dir, "users"), lockDir: uid.LockDir, byRun: make(map[string]*userLease)}
	u.next = ids.First + rand.Uint32N(ids.Last-ids.First+1) // a random start makes early reuse unlikely
	// A coordinator on this machine looks up ids there, and need not be root.
	//nolint:gosec // other users must traverse them
	if err := errors.Join(os.MkdirAll(u.lockDir, 0o711), os.Chmod(u.lockDir, 0o711), os.Chmod(filepath.Dir(u.lockDir), 0o711)); err != nil {
		return nil, err
	}
	//nolint:gosec // other users must traverse them
	if err := errors.Join(os.MkdirAll(u.dir, 0o711), os.Chmod(dir, 0o711), os.Chmod(u.dir, 0o711)); err != nil {
		return nil, err
	}
	return u, u.checkReachable()
}

// checkReachable returns an error unless all users can traverse the path to the home directories. No command could run
// otherwise.
func (u *userPool) checkReachable() error {
	for dir := u.dir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		if err != nil {
			return err
		}
		if info.Mode().Perm()&0o001 == 0 {
			return fmt.Errorf("runs on this node use separate user ids, which cannot access the directory %s; "+
				"choose another --dir, run 'chmod o+x %s', or set --user-ids none", dir, shell.Quote(dir))
		}
	}
	return nil
}

// checkInterpreter logs a warning if per-run users cannot execute the agent's Python interpreter.
func (u *userPool) checkInterpreter(logger *slog.Logger) {
	if u == nil {
		return
	}
	found, err := exec.LookPath(plugin.Interpreter())
	if err == nil && !uid.IsPublic(found) {
		if resolved, err := filepath.EvalSymlinks(found); err == nil {
			found = resolved
		}
		logger.Warn("runs on this node use separate user ids, which cannot execute this Python interpreter; "+
			"install Python system-wide and point WEIR_PYTHON to it", "python", found)
	}
}

// acquire returns a run's user for one more of its tasks, until release is called.
func (u *userPool) acquire(run string) (user *uid.User, release func(), err error) {
	if u == nil {
		return nil, func() {}, nil
	}
	lease, err := u.lease(run, u.dir+"/")
	if err != nil {
		return nil, nil, fmt.Errorf("allocate a user id for the run: %w", err)
	}
	release = sync.OnceFunc(func() { u.release(run, lease) })
	if err := lease.setUp(); err != nil {
		release()
		return nil, nil, fmt.Errorf("create the run's home directory: %w", err)
	}
	return lease.user, release, nil
}

// lease increments a run's task count, and allocates the next free user id if the run has no id yet. The path of the home
// directory is the prefix homes followed by the id.
func (u *userPool) lease(run, homes string) (*userLease, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if t := u.byRun[run]; t != nil {
		t.tasks++
		return t, nil
	}
	for range u.ids.Last - u.ids.First + 1 {
		id := u.next
		u.next++
		if u.next > u.ids.Last {
			u.next = u.ids.First
		}
		lock, err := u.lock(id)
		if err != nil {
			return nil, err
		} else if lock == nil {
			continue
		}
		user := userAt(homes, id)
		t := &userLease{user: user, lock: lock, tasks: 1, setUp: sync.OnceValue(func() error { return setUpUser(user) })}
		u.byRun[run] = t
		return t, nil
	}
	return nil, fmt.Errorf("all user ids in %s are in use; widen the range with --user-ids", u.ids)
}

// setUpUser removes the processes and files that a crashed agent left under a user id, and creates an empty home
// directory.
func setUpUser(user *uid.User) error {
	user.KillAll()
	user.RemoveTempFiles()
	err := os.RemoveAll(user.Home)
	if err == nil {
		err = os.Mkdir(user.Home, 0o700) // fails if another user has created it meanwhile
	}
	if err == nil {
		err = os.Mkdir(filepath.Join(user.Home, "tmp"), 0o700)
	}
	if err == nil {
		err = user.Chown(user.Home)
	}
	return err
}

func userAt(homes string, id uint32) *uid.User {
	return &uid.User{ID: id, Home: homes + strconv.FormatUint(uint64(id), 10)}
}

// lock locks a user id. It returns nil if this or another agent is using the id.
func (u *userPool) lock(id uint32) (*os.File, error) {
	lock, err := os.OpenFile(filepath.Join(u.lockDir, strconv.FormatUint(uint64(id), 10)), os.O_CREATE|os.O_RDWR, 0o600)
	if err == nil && unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		return nil, lock.Close()
	}
	return lock, err
}

// Serving processes outlive the agent, and so do the users of their programs. Their homes are therefore outside the
// agent's task directory, and a file in the process's state directory records the id.

// servingHomes returns the path prefix of the home directories for the users of serving processes.
func servingHomes() string { return filepath.Join(os.TempDir(), "weir-serving-") }

func (d processDir) user() string { return filepath.Join(d.path, "user") }

// acquireServing allocates a user for the programs of a serving process, and returns the variables that pass it to the
// process.
func (u *userPool) acquireServing(state processDir) (environment []string, err error) {
	if u == nil {
		return nil, nil
	}
	t, err := u.lease(state.path, servingHomes())
	if err == nil {
		err = t.setUp()
	}
	if err != nil {
		return nil, fmt.Errorf("allocate a user id for running model code: %w", err)
	}
	source := filepath.Join(t.user.Home, "python")
	userID := strconv.FormatUint(uint64(t.user.ID), 10)
	err = errors.Join(os.CopyFS(source, python.Weir), t.user.Chown(source), os.WriteFile(state.user(), []byte(userID), 0o600))
	environment = []string{uid.EnvVar + "=" + t.user.String(), plugin.PackageVariable + "=" + source}
	return append(environment, u.sandboxPerProgram()...), err
}

// adoptServing reserves the user of a serving process that an earlier agent started.
func (u *userPool) adoptServing(state processDir) {
	content, err := os.ReadFile(state.user())
	id, parseErr := strconv.ParseUint(string(content), 10, 32)
	if u == nil || err != nil || parseErr != nil {
		return // the process has no user
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if lock, err := u.lock(uint32(id)); err == nil && lock != nil {
		u.byRun[state.path] = &userLease{user: userAt(servingHomes(), uint32(id)), lock: lock, tasks: 1}
	}
}

// releaseServing releases the user of a serving process that has exited.
func (u *userPool) releaseServing(state processDir) {
	if u == nil {
		return
	}
	u.mu.Lock()
	t := u.byRun[state.path]
	u.mu.Unlock()
	if t != nil {
		u.release(state.path, t)
	}
}

// release decrements a run's task count. After the run's last task, it kills the user's processes, deletes the user's
// files and unlocks the id.
func (u *userPool) release(run string, t *userLease) {
	u.mu.Lock()
	t.tasks--
	last := t.tasks == 0
	if last {
		delete(u.byRun, run)
	}
	u.mu.Unlock()
	if !last {
		return
	}
	// This needs no mutex, because the file lock keeps the id from being reused.
	t.sandbox.close()
	t.user.KillAll()
	t.user.RemoveTempFiles()
	workdir.MakeDeletable(t.user.Home)
	_ = errors.Join(os.RemoveAll(t.user.Home), t.lock.Close()) // leftovers are removed when the id is reused
}
