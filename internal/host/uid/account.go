// Package uid runs user programs under separate user ids, which isolates them from each other and from Weir.
//
// An agent that runs as root has a Range of user ids, and takes one for each run. Commands are started as that user. Weir's own processes stay
// what they are, and start the programs beside them as the user that Variable names.
//
// What a program has left is looked at with its own rights, by User.Do: a link to somebody else's file leads nowhere. All methods of a nil
// User do what they do without accounts.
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

// Variable tells Weir's own processes who the programs beside them are: "ID:HOME". Without it these are as they are themselves.
const Variable = "WEIR_USER"

// User is who the programs of a run are.
type User struct {
	// ID is that of the user and of the group.
	ID uint32
	// Home is a folder of the user's own, which goes with the run.
	Home string

	sandbox *sandbox.Sandbox // see In
}

// In returns the same user in a sandbox: Do and the methods that open files see the sandbox's file system.
func (u *User) In(s *sandbox.Sandbox) *User {
	if u == nil {
		return nil
	}
	return &User{ID: u.ID, Home: u.Home, sandbox: s}
}

// Sandbox returns where the user's programs start; nil for the host's namespaces.
func (u *User) Sandbox() *sandbox.Sandbox {
	if u == nil {
		return nil
	}
	return u.sandbox
}

// Current returns what Variable says, nil if that is nothing.
func Current() *User {
	id, home, found := strings.Cut(os.Getenv(Variable), ":")
	number, err := strconv.ParseUint(id, 10, 32)
	if !found || err != nil || number == 0 {
		return nil
	}
	return &User{ID: uint32(number), Home: home}
}

// String is what Variable holds.
func (u *User) String() string { return fmt.Sprintf("%d:%s", u.ID, u.Home) }

// Number is ID, and 0 for none.
func (u *User) Number() uint32 {
	if u == nil {
		return 0
	}
	return u.ID
}

// own are the variables that a user has instead of those of the machine.
var own = []string{"HOME", "USER", "LOGNAME", "TMPDIR", "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME", "XDG_RUNTIME_DIR", Variable}

// Environment returns an environment with what the user has of its own.
func (u *User) Environment(environment []string) []string {
	if u == nil {
		return environment
	}
	kept := slices.DeleteFunc(slices.Clone(environment), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(own, name)
	})
	// Libraries ask for a name, and there is no entry in /etc/passwd.
	return append(kept, "HOME="+u.Home, "USER=weir", "LOGNAME=weir", "TMPDIR="+filepath.Join(u.Home, "tmp"))
}

// LookPath returns the first program with this name on the PATH that the user can reach, as the user's shell would.
// The agent's own PATH may start with directories that are closed to other users. If there is no such program, or no
// user, it returns name.
func (u *User) LookPath(name string) string {
	if u == nil || strings.Contains(name, "/") {
		return name
	}
	found := name
	_ = u.In(nil).Do(func() error { // If that fails, so does the start of the program.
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

// Open is OpenRegular for a user, and os.Open without one.
func (u *User) Open(path string) (*os.File, error) {
	if u == nil {
		return os.Open(path)
	}
	return u.OpenRegular(path)
}

// OpenRegular opens a regular file that the user may read. It never waits for a pipe.
func (u *User) OpenRegular(path string) (file *os.File, err error) {
	err = u.Do(func() error {
		file, err = openPlain(path)
		return err
	})
	return file, err
}

func openPlain(path string) (*os.File, error) {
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

// ReadFile reads such a file, if it has at most so many bytes.
func (u *User) ReadFile(path string, atMost int64) ([]byte, error) {
	file, err := u.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close() // was only read
	content, err := io.ReadAll(io.LimitReader(file, atMost+1))
	if err == nil && int64(len(content)) > atMost {
		err = fmt.Errorf("%s has more than %d bytes", path, atMost)
	}
	return content, err
}

// Range are the ids that an agent gives to runs.
type Range struct{ First, Last uint32 }

// Usual is a range that no system gives to anybody else (systemd.io/UIDS-GIDS).
var Usual = Range{1_900_000_000, 1_900_065_535}

// LockDir has a lock file for every id that an agent has given to a run since the machine started. Anyone may look up
// a name there, and only root may open or list the files.
const LockDir = "/run/weir/users"

// InUse reports whether any agent on this machine gives runs their own user ids.
func InUse() bool {
	_, err := os.Stat(LockDir)
	return err == nil || errors.Is(err, os.ErrPermission)
}

// IsRun reports whether a user id is one that agents on this machine give to runs.
func IsRun(id uint32) bool {
	_, err := os.Stat(filepath.Join(LockDir, strconv.FormatUint(uint64(id), 10)))
	return err == nil || Usual.First <= id && id <= Usual.Last
}

// None is no range: programs run as the agent does.
var None = Range{}

// ParseRange reads "FIRST-LAST", or "none".
func ParseRange(text string) (Range, error) {
	if text == "none" {
		return None, nil
	}
	first, last, found := strings.Cut(text, "-")
	low, lowErr := strconv.ParseUint(first, 10, 31)
	high, highErr := strconv.ParseUint(last, 10, 31)
	switch {
	case !found || lowErr != nil || highErr != nil || high < low:
		return None, fmt.Errorf("invalid user ID range %q: expected a range such as %s, or 'none'", text, Usual)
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
