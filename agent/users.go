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

	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/shell"
	"github.com/weir-ml/weir/python"
)

// users gives each run a user of its own on this machine. All its processes here are that user, so that they can work together; when the last
// one has ended, what is left of them goes, and the id can belong to another run. A nil one has none to give.
type users struct {
	ids uid.Range
	// folder has the homes. Everybody may pass through it.
	folder string
	// locks is the folder by which agents of one machine share the ids: each locks the file of an id that it uses.
	locks string
	// noSandbox is why runs share the host's namespaces; nil if they get their own. See openSandboxes.
	noSandbox error

	mu    sync.Mutex // guards what follows, and the fields of tenants
	next  uint32
	byRun map[string]*tenant
}

// tenant is a run that has a user.
type tenant struct {
	user  *uid.User
	lock  *os.File
	tasks int
	// settle makes the home when it is first called. It may have much to delete, so it is called without users.mu.
	settle func() error
	// sandbox has its own lock.
	sandbox runSandbox
}

// openUsers makes room for users whose homes lie below a folder.
func openUsers(ids uid.Range, folder string) (*users, error) {
	if ids == uid.None {
		return nil, nil
	}
	if !uid.Possible() {
		return nil, errors.New("per-run user ids require an agent that runs as root; run it as root, or set --user-ids none")
	}
	u := &users{ids: ids, folder: filepath.Join(folder, "users"), locks: uid.LockDir, byRun: make(map[string]*tenant)}
	u.next = ids.First + rand.Uint32N(ids.Last-ids.First+1) // so that an id is not used again soon
	// A coordinator on this machine looks ids up there, and may not be root.
	if err := errors.Join(os.MkdirAll(u.locks, 0o711), os.Chmod(u.locks, 0o711), os.Chmod(filepath.Dir(u.locks), 0o711)); err != nil { //nolint:gosec // see above
		return nil, err
	}
	if err := errors.Join(os.MkdirAll(u.folder, 0o711), os.Chmod(folder, 0o711), os.Chmod(u.folder, 0o711)); err != nil { //nolint:gosec // see above
		return nil, err
	}
	return u, u.reachable()
}

// reachable returns an error if others cannot pass through the folders above: then no command could run.
func (u *users) reachable() error {
	for folder := u.folder; folder != filepath.Dir(folder); folder = filepath.Dir(folder) {
		info, err := os.Stat(folder)
		if err != nil {
			return err
		}
		if info.Mode().Perm()&0o001 == 0 {
			return fmt.Errorf("runs on this node use separate user ids, which cannot access the directory %s; choose another --dir, run 'chmod o+x %s', or set --user-ids none", folder, shell.Quote(folder))
		}
	}
	return nil
}

// warn says what runs cannot use although the agent can.
func (u *users) warn(logger *slog.Logger) {
	if u == nil {
		return
	}
	found, err := exec.LookPath(plugin.Interpreter())
	if err == nil && !uid.IsPublic(found) {
		if real, err := filepath.EvalSymlinks(found); err == nil {
			found = real
		}
		logger.Warn("runs on this node use separate user ids, which cannot execute this Python interpreter; install Python system-wide and point WEIR_PYTHON to it", "python", found)
	}
}

// enter returns the user of a run for one more of its tasks, until leave is called.
func (u *users) enter(run string) (user *uid.User, leave func(), err error) {
	if u == nil {
		return nil, func() {}, nil
	}
	t, err := u.admit(run, u.folder+"/")
	if err != nil {
		return nil, nil, fmt.Errorf("allocate a user id for the run: %w", err)
	}
	leave = sync.OnceFunc(func() { u.leave(run, t) })
	if err := t.settle(); err != nil {
		leave()
		return nil, nil, fmt.Errorf("create the run's home directory: %w", err)
	}
	return t.user, leave, nil
}

// admit counts one more task of a run, which gets the next free id if it has none. The id ends the path of the home.
func (u *users) admit(run, homes string) (*tenant, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if t := u.byRun[run]; t != nil {
		t.tasks++
		return t, nil
	}
	for range u.ids.Last - u.ids.First + 1 {
		id := u.next
		if u.next++; u.next > u.ids.Last {
			u.next = u.ids.First
		}
		lock, err := u.lock(id)
		if err != nil {
			return nil, err
		} else if lock == nil {
			continue
		}
		user := userAt(homes, id)
		t := &tenant{user: user, lock: lock, tasks: 1, settle: sync.OnceValue(func() error { return settle(user) })}
		u.byRun[run] = t
		return t, nil
	}
	return nil, fmt.Errorf("all user ids in %s are in use; widen the range with --user-ids", u.ids)
}

// settle makes an empty home, and ends what an agent that was killed has left of the user.
func settle(user *uid.User) error {
	user.End()
	user.Sweep()
	err := os.RemoveAll(user.Home)
	if err == nil {
		err = os.Mkdir(user.Home, 0o700) // Nobody else has made it.
	}
	if err == nil {
		err = os.Mkdir(filepath.Join(user.Home, "tmp"), 0o700)
	}
	if err == nil {
		err = user.Own(user.Home)
	}
	return err
}

func userAt(homes string, id uint32) *uid.User {
	return &uid.User{ID: id, Home: homes + strconv.FormatUint(uint64(id), 10)}
}

// lock returns nil for an id that is in use, by this agent or another one.
func (u *users) lock(id uint32) (*os.File, error) {
	lock, err := os.OpenFile(filepath.Join(u.locks, strconv.FormatUint(uint64(id), 10)), os.O_CREATE|os.O_RDWR, 0o600)
	if err == nil && unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		return nil, lock.Close()
	}
	return lock, err
}

// Serving processes outlive this agent, and with them the users of their programs. So their homes lie apart from its files, and a file in the
// folder of the process has the id.

// servingHomes begins the path of these homes.
func servingHomes() string { return filepath.Join(os.TempDir(), "weir-serving-") }

func (r residence) user() string { return filepath.Join(r.path, "user") }

// lodge gives a user to the programs of a serving process, and returns what that has to know.
func (u *users) lodge(home residence) (environment []string, err error) {
	if u == nil {
		return nil, nil
	}
	t, err := u.admit(home.path, servingHomes())
	if err == nil {
		err = t.settle()
	}
	if err != nil {
		return nil, fmt.Errorf("allocate a user id for running model code: %w", err)
	}
	source := filepath.Join(t.user.Home, "python")
	err = errors.Join(os.CopyFS(source, python.Weir), t.user.Own(source), os.WriteFile(home.user(), []byte(strconv.FormatUint(uint64(t.user.ID), 10)), 0o600))
	environment = []string{uid.Variable + "=" + t.user.String(), plugin.PackageVariable + "=" + source}
	return append(environment, u.sandboxPerProgram()...), err
}

// recall finds the user of a serving process that an earlier agent has started.
func (u *users) recall(home residence) {
	content, err := os.ReadFile(home.user())
	id, parseErr := strconv.ParseUint(string(content), 10, 32)
	if u == nil || err != nil || parseErr != nil {
		return // It has none.
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if lock, err := u.lock(uint32(id)); err == nil && lock != nil {
		u.byRun[home.path] = &tenant{user: userAt(servingHomes(), uint32(id)), lock: lock, tasks: 1}
	}
}

// vacate ends what is left of the programs of a serving process that has ended.
func (u *users) vacate(home residence) {
	if u == nil {
		return
	}
	u.mu.Lock()
	t := u.byRun[home.path]
	u.mu.Unlock()
	if t != nil {
		u.leave(home.path, t)
	}
}

// leave ends what is left of a run when its last task has gone.
func (u *users) leave(run string, t *tenant) {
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
	// Others need not wait for this: the lock on the id keeps it from them.
	t.sandbox.close()
	t.user.End()
	t.user.Sweep()
	makeDeletable(t.user.Home)
	_ = errors.Join(os.RemoveAll(t.user.Home), t.lock.Close()) // what is left goes when the id is used again
}
