//go:build linux || darwin

package cache

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// verifiedAttribute is the extended attribute that records a table's last verification. Its value is the file's state
// (see fileState), a space, and the time of the verification in RFC 3339.
const verifiedAttribute = "user.weir.verified"

// verifiedFor is how long a verification is valid. It bounds how long damage that leaves the modification time
// unchanged, such as a disk error, stays undetected.
const verifiedFor = 10 * time.Minute

// bootID identifies the running kernel. It is empty outside Linux.
var bootID = sync.OnceValue(func() []byte {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // Without it, no verification is recorded.
	return bytes.TrimSpace(id)
})

// fileState returns a string that changes when a file is written or copied. It also changes when the machine restarts,
// because a crash can lose pages that were not synced. It is empty if the state is unknown.
func fileState(file *os.File) string {
	var stat unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &stat); err != nil || len(bootID()) == 0 {
		return ""
	}
	return fmt.Sprintf("%s/%d/%d/%d", bootID(), stat.Ino, stat.Size, stat.Mtim.Nano())
}

// lastVerified returns when a table was verified. ok is false unless that was within verifiedFor, and the file is
// unchanged since.
func lastVerified(file *os.File) (at time.Time, ok bool) {
	var value [256]byte
	n, err := unix.Fgetxattr(int(file.Fd()), verifiedAttribute, value[:])
	if err != nil {
		return time.Time{}, false
	}
	state, text, _ := strings.Cut(string(value[:n]), " ")
	at, err = time.Parse(time.RFC3339, text)
	age := time.Since(at)
	return at, err == nil && state == fileState(file) && age >= 0 && age < verifiedFor
}

// recordVerified records that a table in the given state was intact at the given time. It does nothing for an empty state.
func recordVerified(file *os.File, state string, at time.Time) {
	if state != "" {
		// On failure, the next process verifies the table.
		_ = unix.Fsetxattr(int(file.Fd()), verifiedAttribute, []byte(state+" "+at.Format(time.RFC3339)), 0)
	}
}

// touch sets a table's modification time, by which tables are evicted, and returns the file's new state. The state is
// empty unless the file system has stored the time exactly: with coarse timestamps, a write could leave it unchanged.
func touch(file *os.File, now time.Time) (state string) {
	if err := os.Chtimes(file.Name(), now, now); err != nil {
		return ""
	}
	state = fileState(file)
	if info, err := file.Stat(); err != nil || !info.ModTime().Equal(now) {
		return ""
	}
	return state
}
