package sandbox

import (
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// initName is the argv[0] that makes this executable act as the init process of a sandbox.
	initName = "weir-sandbox"
	// ready is the only output of an init process that has set up its mounts. Any other output is an error message.
	ready = "ready"
	// firstHostFD is the file descriptor on which init keeps the host's first private directory open. The other
	// directories use the following descriptors.
	firstHostFD = 100
)

// The sandbox's init process runs here rather than in main for two reasons. Every executable that can create a sandbox,
// including a test binary, then supports it. It also skips the initialization of most other packages, which would delay
// the task.
func init() {
	if len(os.Args) != 2 || os.Args[0] != initName || os.Getpid() != 1 {
		return
	}
	// Ignoring SIGCHLD makes the kernel reap orphans. The other signals are ignored because a service manager may send
	// them to every process of the agent, and tasks must still get their grace period.
	signal.Ignore(syscall.SIGCHLD, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT)
	if err := mountAll(os.Args[1]); err != nil {
		fmt.Print(err)
		os.Exit(1)
	}
	_ = os.WriteFile("/proc/self/comm", []byte(initName), 0) // only for ps
	fmt.Print(ready)
	_ = os.Stdout.Close()                // New reads until EOF
	_, _ = io.Copy(io.Discard, os.Stdin) // returns when the creator closes the sandbox or exits
	os.Exit(0)
}

// mountAll sets up the new mount namespace. See New for backingDir.
func mountAll(backingDir string) error {
	// Later mounts of the host, such as automounts, propagate into the sandbox. Nothing propagates out.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("stop mount propagation to the host: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	if backingDir != "" { // It may be below a directory that is about to be covered.
		if err := os.Chdir(backingDir); err != nil {
			return err
		}
	}
	for i, dir := range resolvedDirs() {
		if dir == "" {
			continue
		}
		if err := mountPrivateDir(dir, i, backingDir != "" && i < len(privateDirs)-1); err != nil {
			return fmt.Errorf("mount a private %s: %w", dir, err)
		}
	}
	return os.Chdir("/")
}

// mountPrivateDir mounts an empty directory over private directory i. If onDisk is set, the empty directory is a new
// subdirectory of the working directory. Otherwise it is a tmpfs, with the size of the host's tmpfs if the host has a tmpfs
// there.
func mountPrivateDir(dir string, i int, onDisk bool) error {
	host, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer unix.Close(host)
	if err := unix.Dup3(host, firstHostFD+i, 0); err != nil {
		return err
	}
	if !onDisk {
		options := "mode=1777"
		if fs := new(unix.Statfs_t); unix.Fstatfs(host, fs) == nil && fs.Type == unix.TMPFS_MAGIC {
			options += ",size=" + strconv.FormatUint(fs.Blocks*uint64(fs.Bsize), 10)
		}
		return unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, options)
	}
	source := filepath.Join(".", privateDirs[i])
	if err := os.MkdirAll(source, 0o700); err != nil {
		return err
	}
	if err := unix.Chmod(source, 0o1777); err != nil {
		return err
	}
	return unix.Mount(source, dir, "", unix.MS_BIND, "")
}
