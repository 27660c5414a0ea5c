//go:build linux || darwin

package process

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const (
	sharedMemoryDir = "/dev/shm"
	// openMPPrefix, a PID and a user ID name the file in which the OpenMP runtimes of LLVM and Intel register a process.
	openMPPrefix = "__KMP_REGISTERED_LIB_"
)

// removeOpenMPRegistrations deletes the files in dir that register a process of this user that no longer exists. A killed
// process leaves its file, which holds a page of memory until the next boot, and can abort a later process with the same PID.
//
// Only tasks that run as the agent's user need this. The temporary files of a per-run user are deleted with that user.
func removeOpenMPRegistrations(dir string) {
	entries, _ := os.ReadDir(dir) // macOS has no such directory.
	for _, entry := range entries {
		var pid, user int
		if _, err := fmt.Sscanf(entry.Name(), openMPPrefix+"%d_%d", &pid, &user); err != nil || user != os.Getuid() {
			continue
		}
		if pid > 0 && unix.Kill(pid, 0) == unix.ESRCH {
			_ = os.Remove(filepath.Join(dir, entry.Name())) // The exit of the next task tries again.
		}
	}
}
