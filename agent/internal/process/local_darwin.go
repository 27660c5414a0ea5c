package process

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

func sysProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// lowerPriority does nothing: macOS has no per-thread nice value, and the agent must keep its priority.
func lowerPriority(int) {}

// onMainThread returns false. It matters only for cgroups, which macOS lacks.
func onMainThread() bool { return false }

// setRlimits does nothing: macOS cannot set the limits of another process.
func setRlimits(int) {}

// AwaitChild blocks until a child process exits, without reaping it. Until it is reaped, its PID and process group id
// cannot be reused.
func AwaitChild(pid int) {
	queue, err := unix.Kqueue()
	for ; err != nil; queue, err = unix.Kqueue() {
		time.Sleep(100 * time.Millisecond) // out of descriptors; that must not be mistaken for an exit
	}
	defer unix.Close(queue)
	event := unix.Kevent_t{Ident: uint64(pid), Filter: unix.EVFILT_PROC, Flags: unix.EV_ADD | unix.EV_ONESHOT, Fflags: unix.NOTE_EXIT}
	for {
		// This fails immediately if the process has already exited.
		if _, err := unix.Kevent(queue, []unix.Kevent_t{event}, make([]unix.Kevent_t, 1), nil); err != unix.EINTR {
			return
		}
	}
}

// KillStrays does nothing: macOS does not expose the environment of other processes.
func KillStrays(string) {}

// watchMemory only waits: macOS does not report the memory of a process group.
func (c *child) watchMemory(stop <-chan struct{}) memoryUse {
	<-stop
	return memoryUse{}
}

// unshareUmask returns false: all threads share one umask on macOS.
func unshareUmask() bool { return false }
