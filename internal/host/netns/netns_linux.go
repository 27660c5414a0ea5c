package netns

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

const threadNamespace = "/proc/thread-self/ns/net"

func newNamespace() (n namespace, err error) {
	err = onThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create a network namespace: %w", err)
		}
		n.file, err = os.Open(threadNamespace)
		return err
	})
	return n, err
}

func (n namespace) do(f func() error) error {
	return onThread(func() error {
		if err := unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter a network namespace: %w", err)
		}
		return f()
	})
}

// openTap creates a tap device in the thread's network namespace. Closing the file deletes it.
func openTap(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil // Go can poll the descriptor only once it has a device.
}

// onThread calls f on a thread whose network namespace f may change. It restores the namespace instead of discarding
// the thread, because the exit of a thread sends the parent-death signal to the processes that it started.
func onThread(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		original, err := os.Open(threadNamespace)
		if err != nil {
			runtime.UnlockOSThread()
			result <- err
			return
		}
		defer original.Close()
		err = f()
		restoreErr := unix.Setns(int(original.Fd()), unix.CLONE_NEWNET)
		if restoreErr == nil { // Otherwise the thread ends with this goroutine.
			runtime.UnlockOSThread()
		} else if err == nil {
			err = fmt.Errorf("leave a network namespace: %w", restoreErr)
		}
		result <- err
	}()
	return <-result
}

// Isolate returns a command that runs a program in new PID and mount namespaces. When the command exits or is killed,
// or the thread that started it exits, the kernel kills all its descendants and frees their temporary files: TMPDIR is
// a private /dev/shm. The cgroup file systems are hidden, because a cgroup would outlive a killed process.
func Isolate(ctx context.Context, program string, arguments ...string) *exec.Cmd {
	// The shell remains process 1, which reaps orphans.
	const script = `set -e
mount -n -t proc proc /proc
mount -n -t tmpfs tmpfs /dev/shm
[ ! -d /sys/fs/cgroup ] || mount -n -t tmpfs -o ro tmpfs /sys/fs/cgroup
TMPDIR=/dev/shm "$@"
exit`
	command := exec.CommandContext(ctx, "sh", append([]string{"-c", script, "sh", program}, arguments...)...)
	// With Unshareflags, Go also makes all mounts private, so the new ones do not propagate to the machine.
	command.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID, Unshareflags: unix.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	return command
}
