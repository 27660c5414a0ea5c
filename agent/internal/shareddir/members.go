package shareddir

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/agent/internal/workdir"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/internal/wait"
)

// The entries of a base directory. The directory itself is locked while a rank joins or leaves.
const (
	checkpointsDir = "checkpoints"
	commitsDir     = "commits"
	membersFile    = "members"   // see Dir.members; holds an encoded start struct
	publisherFile  = "publisher" // locked by the rank that publishes
	stateFile      = "state"     // a publisherState; exists while no rank publishes
)

const (
	basePrefix = sandbox.ReservedPrefix
	// predecessorTimeout is how long a rank waits for the processes from before the gang's restart to leave the
	// directory. They are still there only if their agent has lost contact with the leader.
	predecessorTimeout = time.Minute
)

func basePath(root, step string) string {
	return filepath.Join(root, basePrefix+url.PathEscape(strings.Replace(step, "/", "-", 1)))
}

// start identifies the launch of a gang that is using a directory, and the checkpoint version that was restored for that
// launch.
type start struct {
	Try, Started uint32
	Restored     uint64
}

var (
	errLocked      = errors.New("another rank has locked the directory")
	errPredecessor = errors.New("processes of an earlier start still use it")
)

func (d *Dir) join(ctx context.Context) error {
	for deadline := time.Now().Add(predecessorTimeout); ; {
		err := d.tryJoin(ctx)
		if errors.Is(err, errPredecessor) && time.Now().After(deadline) {
			return fmt.Errorf("%s: %w; check the other agents on this machine", d.base, err)
		}
		if !errors.Is(err, errLocked) && !errors.Is(err, errPredecessor) {
			return err
		}
		if !wait.Sleep(ctx, pollInterval) {
			return context.Cause(ctx)
		}
	}
}

func (d *Dir) tryJoin(ctx context.Context) error {
	if err := d.cfg.User.Do(func() error { return os.Mkdir(d.base, 0o700) }); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w; make %s writable for commands", err, d.cfg.Root)
	}
	guard, members, err := d.lock(d.base)
	if err != nil {
		return err
	}
	defer unlock(guard)
	if tryLock(members, unix.LOCK_EX) {
		if err = d.create(ctx); err != nil {
			d.remove(d.base)
		}
	} else {
		var current start
		if err = d.readJSON(d.path(membersFile), maxRequestBytes, &current); err == nil {
			err = errPredecessor
			if current.Try == d.cfg.Location.Try && current.Started == d.cfg.Location.Started {
				err = d.adopt(current.Restored)
			}
		}
	}
	if err == nil && !tryLock(members, unix.LOCK_SH) {
		err = errLocked
	}
	if err != nil {
		unlock(members)
		return err
	}
	d.members = members
	return nil
}

// lock locks a base directory and opens its membersFile. It returns errLocked if it should be retried.
func (d *Dir) lock(base string) (guard, members *os.File, err error) {
	owner := uint32(os.Geteuid())
	if d.cfg.User != nil {
		owner = d.cfg.User.ID
	}
	err = d.cfg.User.Do(func() error {
		info, err := os.Lstat(base)
		if err != nil {
			return err
		}
		// Anyone can create names in the root, or move a directory there that they may write to.
		if ownerOf(info) != owner {
			return fmt.Errorf("%s belongs to another user; delete it or, if several agents with --user-ids run on this machine, enable their sandboxes", base)
		}
		if !info.IsDir() || info.Mode().Perm()&0o022 != 0 {
			return fmt.Errorf("%s is not a private directory; delete it", base)
		}
		if guard, err = os.OpenFile(base, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0); err != nil {
			return err
		}
		if !tryLock(guard, unix.LOCK_EX) || !isAt(guard, base) || !os.SameFile(info, statOf(guard)) {
			return errLocked
		}
		members, err = openLockFile(filepath.Join(base, membersFile))
		return err
	})
	if err != nil {
		unlock(guard)
	}
	if errors.Is(err, fs.ErrNotExist) { // The last member has just removed it.
		err = errLocked
	}
	return guard, members, err
}

func ownerOf(info fs.FileInfo) uint32 { return info.Sys().(*syscall.Stat_t).Uid }

func statOf(file *os.File) fs.FileInfo {
	info, _ := file.Stat() // nil is the same as no file
	return info
}

// isAt reports whether an open file still has the given path.
func isAt(file *os.File, path string) bool {
	info, err := os.Lstat(path)
	return err == nil && os.SameFile(info, statOf(file))
}

func openLockFile(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0o600)
}

func tryLock(file *os.File, how int) bool { return unix.Flock(int(file.Fd()), how|unix.LOCK_NB) == nil }

// unlock unlocks and closes a file, which may be nil. Closing alone would leave it locked while a forked child has it.
func unlock(file *os.File) {
	if file != nil {
		tryLock(file, unix.LOCK_UN)
		_ = file.Close() // nothing was written through it
	}
}

// create sets up the directory for this launch of the gang, replacing anything that a crashed agent has left.
func (d *Dir) create(ctx context.Context) error {
	err := d.cfg.User.Do(func() (err error) {
		workdir.MakeDeletable(d.base)
		for _, dir := range []string{d.path(checkpointsDir), d.path(commitsDir)} {
			err = errors.Join(err, os.RemoveAll(dir), os.Mkdir(dir, 0o700))
		}
		return err
	})
	if err == nil {
		err = d.restore(ctx)
	}
	if err != nil {
		return err
	}
	stamps, err := d.scan()
	if err != nil {
		return err
	}
	stamps.awaitTick(ctx)
	if d.isInherited(d.restored) {
		clear(stamps)
	}
	state := publisherState{Stored: stamps, Part: part{Part: command.Part{Writer: d.cfg.Rank}}}
	current := start{d.cfg.Location.Try, d.cfg.Location.Started, d.restored.GetVersion()}
	return errors.Join(d.writeJSON(d.path(stateFile), state), d.writeJSON(d.path(membersFile), current))
}

// Close leaves the directory, and deletes it if no other rank uses it.
func (d *Dir) Close() {
	unlock(d.members)
	// Another rank holds the lock only briefly, unless it is restoring. Then the directory is no longer ours to delete.
	for range time.Second / pollInterval {
		if !errors.Is(d.removeIfUnused(d.base), errLocked) || d.cfg.User.Do(func() error { _, err := os.Lstat(d.base); return err }) != nil {
			return
		}
		time.Sleep(pollInterval)
	}
}

func (d *Dir) removeIfUnused(base string) error {
	guard, members, err := d.lock(base)
	if err != nil {
		return err
	}
	defer unlock(guard)
	defer unlock(members)
	if tryLock(members, unix.LOCK_EX) {
		d.remove(base)
	}
	return nil
}

// remove deletes a base directory. It deletes membersFile after the checkpoint, so that RemoveAbandoned can finish an
// interrupted removal.
func (d *Dir) remove(base string) {
	_ = d.cfg.User.Do(func() error {
		workdir.MakeDeletable(base)
		if err := os.RemoveAll(filepath.Join(base, checkpointsDir)); err != nil {
			return err
		}
		return os.RemoveAll(base)
	})
}

// RemoveAbandoned deletes the directories that crashed agents have left below root, with the permissions of their owners.
// It considers the directories of this process's user and, when running as root, the directories of per-run users: a
// restarted run has a new id.
func RemoveAbandoned(root string) {
	for _, members := range glob.In(root, filepath.Join(basePrefix+"*", membersFile)) {
		base, d := filepath.Dir(members), new(Dir)
		if info, err := os.Lstat(base); err == nil && uid.CanSwitch() && uid.IsRunUser(ownerOf(info)) {
			d.cfg.User = &uid.User{ID: ownerOf(info)}
		}
		_ = d.removeIfUnused(base) // fails if it belongs to another user
	}
}

func (d *Dir) readJSON(path string, maxBytes int64, value any) error {
	content, err := d.cfg.User.ReadFile(path, maxBytes)
	if err != nil {
		return err
	}
	return json.Unmarshal(content, value)
}

func (d *Dir) writeJSON(path string, value any) error {
	content, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return d.cfg.User.Do(func() error {
		file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0o600) // never waits for a named pipe
		if err != nil {
			return err
		}
		_, err = file.Write(content)
		return errors.Join(err, file.Close())
	})
}
