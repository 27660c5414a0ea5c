package pyenv

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/wait"
)

// Variables through which an agent configures its workers and serving processes.
const (
	// CacheVariable names Cache.Dir.
	CacheVariable = "WEIR_ENVIRONMENTS"
	// OwnerVariable is the Request.Owner of a worker.
	OwnerVariable = "WEIR_ENVIRONMENT_OWNER"
	// VenvVariable names the Venv of the worker's step.
	VenvVariable = "WEIR_VENV"
)

// Cache is a directory of environments, which all processes of a machine can share. It has one entry per environment:
//
//	KEY/use    locked in shared mode while the environment is in use, and exclusively to evict it
//	KEY/build  locked exclusively during the build
//	KEY/ready  created after the build; its modification time is that of the last use
//	KEY/files  what the build has created, with the environment in venv
type Cache struct {
	Dir string
	// Interpreter is the node's own Python. It runs the build, and is the base of environments of its version.
	Interpreter string
	// Variables is the environment of this machine. Builds receive its index, proxy, certificate and compiler settings.
	Variables []string
}

// Request names an environment.
type Request struct {
	// Digest identifies the lock. Fetch returns its content, and is called only for a build.
	Digest string
	Fetch  func() ([]byte, error)
	// User, if not nil, runs the build, and cannot change the result afterward. Any process of that user could interfere
	// with the build, so the result is used only for requests of the same Owner, such as a team.
	User  *uid.User
	Owner string
	// Output receives the progress of a build, and OnBuild is called before Open starts or awaits one. Both may be nil.
	Output  io.Writer
	OnBuild func()
}

// Environment is a complete environment, which is not evicted before Close. The zero value is the node's own interpreter.
type Environment struct {
	Venv
	use *os.File
}

// Close releases the environment.
func (e Environment) Close() error {
	if e.use == nil {
		return nil
	}
	return e.use.Close()
}

// Open returns the environment of a lock, and builds it if necessary. Concurrent calls share one build, even in different
// processes. If the caller that runs the build gives up, the next caller starts from scratch.
func (c Cache) Open(ctx context.Context, r Request) (e Environment, err error) {
	if c.Dir, err = filepath.Abs(c.Dir); err != nil {
		return e, err
	}
	entry := filepath.Join(c.Dir, c.key(r))
	if e.use, err = useEntry(entry); err == nil {
		e.Venv = Venv(filepath.Join(entry, "files", "venv"))
		if !markUsed(entry, e.Venv) {
			err = c.buildOnce(ctx, entry, e, r)
		}
	}
	if err != nil {
		_ = e.Close() // nothing was written
		return Environment{}, fmt.Errorf("build the Python environment %.12s: %w", r.Digest, cmp.Or(context.Cause(ctx), err))
	}
	return e, nil
}

// key returns the name of an entry. The name changes when the node's interpreter is replaced, because environments link
// to that interpreter.
func (c Cache) key(r Request) string {
	path, _ := exec.LookPath(c.Interpreter) // The build reports a missing interpreter.
	parts := []any{r.Digest, path}
	if info, err := os.Stat(path); err == nil {
		parts = append(parts, info.Size(), info.ModTime().Unix())
	}
	if r.User != nil {
		parts = append(parts, r.Owner)
	}
	encoded, _ := json.Marshal(parts) // Strings and integers always marshal.
	return cas.Digest(encoded)[:32]
}

// useEntry creates an entry if necessary, and returns the lock that prevents its eviction.
func useEntry(entry string) (*os.File, error) {
	for {
		if err := os.MkdirAll(entry, 0o700); err != nil {
			return nil, err
		}
		use, err := lockFile(filepath.Join(entry, "use"), unix.LOCK_SH)
		if errors.Is(err, fs.ErrNotExist) {
			continue // just evicted
		}
		return use, err
	}
}

// lockFile creates and locks a file. It returns fs.ErrNotExist if the file was moved before the lock was granted.
func lockFile(path string, how int) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err = unix.Flock(int(file.Fd()), how); err == nil {
		locked, _ := file.Stat() // SameFile is false for nil.
		if current, _ := os.Stat(path); !os.SameFile(locked, current) {
			err = fs.ErrNotExist
		}
	}
	if err != nil {
		_ = file.Close() // nothing was written
		return nil, err
	}
	return file, nil
}

// markUsed records a use of an entry, and reports whether it is complete and still has its interpreter.
func markUsed(entry string, venv Venv) bool {
	_, err := os.Stat(venv.Python())
	return err == nil && os.Chtimes(filepath.Join(entry, "ready"), time.Time{}, time.Now()) == nil
}

// buildPollInterval is how often a build of another caller is checked. A blocking flock could not be canceled.
const buildPollInterval = 50 * time.Millisecond

// buildOnce builds an entry, or waits until another caller has built it.
func (c Cache) buildOnce(ctx context.Context, entry string, e Environment, r Request) error {
	if r.Output == nil {
		r.Output = io.Discard
	}
	if r.OnBuild != nil {
		r.OnBuild()
	}
	tryLock := func() (*os.File, error) { return lockFile(filepath.Join(entry, "build"), unix.LOCK_EX|unix.LOCK_NB) }
	lock, err := tryLock()
	if errors.Is(err, unix.EWOULDBLOCK) {
		fmt.Fprintf(r.Output, "weir: waiting for another task to build the Python environment %.12s\n", r.Digest)
	}
	for errors.Is(err, unix.EWOULDBLOCK) && ctx.Err() == nil {
		wait.Until(ctx, nil, time.Now().Add(buildPollInterval))
		lock, err = tryLock()
	}
	if err != nil {
		return err
	}
	defer lock.Close() // nothing was written
	if markUsed(entry, e.Venv) {
		return nil
	}
	c.Evict(time.Now())
	start := time.Now()
	fmt.Fprintf(r.Output, "weir: building the Python environment %.12s\n", r.Digest)
	if err := c.build(ctx, entry, e, r, lock); err != nil {
		return errors.Join(err, os.RemoveAll(filepath.Dir(string(e.Venv))))
	}
	fmt.Fprintf(r.Output, "weir: built the Python environment in %s\n", time.Since(start).Round(100*time.Millisecond))
	return nil
}

const (
	// An environment that is not in use is evicted after maxIdle, or if it is not among the maxEntries most recently used.
	maxIdle    = 14 * 24 * time.Hour
	maxEntries = 16
	// evictedPrefix marks an entry that is being deleted.
	evictedPrefix = "~"
)

// Evict deletes the environments that are no longer needed. What it cannot delete is left for the next call.
func (c Cache) Evict(now time.Time) {
	found, _ := os.ReadDir(c.Dir) // It may not exist yet.
	var names []string
	lastUse := make(map[string]time.Time) // zero for an incomplete entry
	for _, entry := range found {
		name := entry.Name()
		if strings.HasPrefix(name, evictedPrefix) {
			_ = os.RemoveAll(filepath.Join(c.Dir, name)) // see above
		} else if name != downloads {
			names = append(names, name)
			if info, err := os.Stat(filepath.Join(c.Dir, name, "ready")); err == nil {
				lastUse[name] = info.ModTime()
			}
		}
	}
	slices.SortFunc(names, func(a, b string) int { return lastUse[b].Compare(lastUse[a]) })
	hasEvicted := false
	for i, name := range names {
		if (i >= maxEntries || now.Sub(lastUse[name]) > maxIdle) && c.remove(name) && !lastUse[name].IsZero() {
			hasEvicted = true
		}
	}
	if hasEvicted { // The downloads hold links to the same files, whose space would otherwise stay in use.
		c.remove(downloads)
	}
}

// remove deletes an entry unless it is in use. It renames the entry first, so that no caller sees a part of it.
func (c Cache) remove(name string) (removed bool) {
	use, err := lockFile(filepath.Join(c.Dir, name, "use"), unix.LOCK_EX|unix.LOCK_NB)
	if err != nil {
		return false
	}
	evicted := filepath.Join(c.Dir, evictedPrefix+name)
	err = os.Rename(filepath.Join(c.Dir, name), evicted)
	_ = errors.Join(use.Close(), os.RemoveAll(evicted)) // The next Evict tries again.
	return err == nil
}
