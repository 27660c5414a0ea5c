// Package uid runs user programs under separate user ids, which isolates them from each other and from Weir.
//
// An agent that runs as root has a Range of user ids and allocates one to each run. Commands start as that user. Weir's
// own task processes keep their privileges, and start user programs as the user in EnvVar.
//
// Files that a program leaves behind are accessed with that program's privileges, through User.Do, so a symbolic link
// to another user's file cannot be followed. On a nil User, methods act as the current process.
package uid

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/weir-ml/weir/internal/host/sandbox"
)

// EnvVar is the environment variable that specifies, as "ID[,GROUP...]:HOME", the user under which Weir's task processes start
// programs. If it is unset, programs run as the task's own user.
const EnvVar = "WEIR_USER"

// User is the account under which the programs of a run execute.
type User struct {
	// ID is both the user id and the group id.
	ID uint32
	// Home is the user's home directory, which is deleted with the run.
	Home string
	// Groups are the supplementary groups of the user's processes, which give access to devices.
	Groups []uint32

	sandbox *sandbox.Sandbox // see In
}

// In returns the same user in a sandbox: Do and the methods that open files see the sandbox's file system.
func (u *User) In(s *sandbox.Sandbox) *User {
	if u == nil {
		return nil
	}
	return &User{ID: u.ID, Home: u.Home, Groups: u.Groups, sandbox: s}
}

// Sandbox returns the sandbox in which the user's programs start, or nil for the host's namespaces.
func (u *User) Sandbox() *sandbox.Sandbox {
	if u == nil {
		return nil
	}
	return u.sandbox
}

// FromEnv returns the user specified by EnvVar, or nil if there is none.
func FromEnv() *User {
	list, home, found := strings.Cut(os.Getenv(EnvVar), ":")
	var ids []uint32
	for id := range strings.SplitSeq(list, ",") {
		number, err := strconv.ParseUint(id, 10, 32)
		if !found || err != nil || number == 0 {
			return nil
		}
		ids = append(ids, uint32(number))
	}
	return &User{ID: ids[0], Home: home, Groups: ids[1:]}
}

// String formats the user as a value for EnvVar.
func (u *User) String() string {
	text := fmt.Append(nil, u.ID)
	for _, group := range u.Groups {
		text = fmt.Append(text, ",", group)
	}
	return string(text) + ":" + u.Home
}

// UID returns u.ID, or 0 if u is nil.
func (u *User) UID() uint32 {
	if u == nil {
		return 0
	}
	return u.ID
}

// userVariables are the host's environment variables that do not apply to a run's user.
var userVariables = []string{
	"HOME", "USER", "LOGNAME", "TMPDIR", "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME", "XDG_RUNTIME_DIR", EnvVar,
}

// maxTempDirBytes limits the length of the temporary directory's path. Python's multiprocessing appends 32 bytes to name
// a socket, and a socket path may have at most 107 bytes. With a longer path, a DataLoader waits forever for its workers.
const maxTempDirBytes = 75

// Environment returns a copy of environment with the user-specific variables replaced.
func (u *User) Environment(environment []string) []string {
	if u == nil {
		return environment
	}
	filtered := slices.DeleteFunc(slices.Clone(environment), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(userVariables, name)
	})
	temporary := filepath.Join(u.Home, "tmp")
	if len(temporary) > maxTempDirBytes {
		temporary = "/tmp"
	}
	// Libraries need a user name, and /etc/passwd has no entry for this id.
	return append(filtered, "HOME="+u.Home, "USER=weir", "LOGNAME=weir", "TMPDIR="+temporary)
}

// LookPath returns the first program with this name on the PATH that the user can reach, as the user's shell would.
// The agent's own PATH may start with directories that are closed to other users. If there is no such program, or no
// user, it returns name.
func (u *User) LookPath(name string) string {
	if u == nil || strings.Contains(name, "/") {
		return name
	}
	found := name
	_ = u.In(nil).Do(func() error { // If Do fails, starting the program fails too.
		for _, directory := range filepath.SplitList(os.Getenv("PATH")) {
			path := filepath.Join(directory, name)
			if info, err := os.Stat(path); err == nil && filepath.IsAbs(path) && !info.IsDir() && info.Mode()&0o001 != 0 {
				found = path
				break
			}
		}
		return nil
	})
	return found
}

// Open is like OpenRegular, except that it calls os.Open if u is nil.
func (u *User) Open(path string) (*os.File, error) {
	if u == nil {
		return os.Open(path)
	}
	return u.OpenRegular(path)
}

// OpenRegular opens a regular file with the user's privileges. It never blocks on a named pipe.
func (u *User) OpenRegular(path string) (file *os.File, err error) {
	err = u.Do(func() error {
		file, err = openRegular(path)
		return err
	})
	return file, err
}

func openRegular(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(fmt.Errorf("%s is not a regular file", path), err, file.Close())
	}
	return file, nil
}

// CanRead reports whether the user may read a file.
func (u *User) CanRead(path string) bool {
	if u == nil {
		return true
	}
	file, err := u.Open(path)
	if err != nil {
		return false
	}
	_ = file.Close() // nothing was read
	return true
}

// ReadFile reads the file that Open opens. It returns an error if the file exceeds maxBytes.
func (u *User) ReadFile(path string, maxBytes int64) ([]byte, error) {
	file, err := u.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close() // read-only
	content, err := io.ReadAll(io.LimitReader(file, maxBytes+1))
	if err == nil && int64(len(content)) > maxBytes {
		err = fmt.Errorf("%s has more than %d bytes", path, maxBytes)
	}
	return content, err
}

// Range is an inclusive range of user ids that an agent allocates to runs.
type Range struct{ First, Last uint32 }

// DefaultRange is a range that systems leave unassigned (systemd.io/UIDS-GIDS).
var DefaultRange = Range{1_900_000_000, 1_900_065_535}

// LockDir holds a lock file for every id that an agent has allocated to a run since boot. Anyone may look up a name in
// it, but only root may open or list the files.
const LockDir = "/run/weir/users"

// InUse reports whether any agent on this machine allocates user ids to runs.
func InUse() bool {
	_, err := os.Stat(LockDir)
	return err == nil || errors.Is(err, os.ErrPermission)
}

// IsRunUser reports whether id is a user id that agents on this machine allocate to runs.
func IsRunUser(id uint32) bool {
	_, err := os.Stat(filepath.Join(LockDir, strconv.FormatUint(uint64(id), 10)))
	return err == nil || (DefaultRange.First <= id && id <= DefaultRange.Last)
}

// None is the empty range, with which programs run as the agent's user.
var None = Range{}

// ParseRange parses "FIRST-LAST" or "none".
func ParseRange(text string) (Range, error) {
	if text == "none" {
		return None, nil
	}
	first, last, found := strings.Cut(text, "-")
	low, lowErr := strconv.ParseUint(first, 10, 31)
	high, highErr := strconv.ParseUint(last, 10, 31)
	switch {
	case !found || lowErr != nil || highErr != nil || high < low:
		return None, fmt.Errorf("invalid user ID range %q: expected a range such as %s, or 'none'", text, DefaultRange)
	case low < 1000:
		return None, errors.New("user ids below 1000 are reserved for the system")
	}
	return Range{uint32(low), uint32(high)}, nil
}

func (r Range) String() string {
	if r == None {
		return "none"
	}
	return fmt.Sprintf("%d-%d", r.First, r.Last)
}
