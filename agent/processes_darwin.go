package agent

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// lowerPriority does nothing: on this system a thread has no priority of its own, and the agent keeps its own.
func lowerPriority(int) {}

// onFirstThread is of interest to control groups, which this system lacks.
func onFirstThread() bool { return false }

// limit does nothing: one process cannot limit another here.
func limit(int) {}

// awaitExit returns when the process has ended, and leaves it to be reaped: until then its number, which is also that of
// its group, is not given to another one.
func awaitExit(pid int) {
	queue, err := unix.Kqueue()
	for ; err != nil; queue, err = unix.Kqueue() {
		time.Sleep(100 * time.Millisecond) // too many open files; the process must not be taken for an ended one
	}
	defer unix.Close(queue) // holds nothing
	event := unix.Kevent_t{Ident: uint64(pid), Filter: unix.EVFILT_PROC, Flags: unix.EV_ADD | unix.EV_ONESHOT, Fflags: unix.NOTE_EXIT}
	for {
		// Fails at once for a process that has ended already.
		if _, err := unix.Kevent(queue, []unix.Kevent_t{event}, make([]unix.Kevent_t, 1), nil); err != unix.EINTR {
			return
		}
	}
}

// killStrays does nothing: this system does not show the environment of processes.
func killStrays(string) {}

// watchMemory only waits: this system does not say what a group uses.
func (p *process) watchMemory(stop <-chan struct{}) memoryUse {
	<-stop
	return memoryUse{}
}

// ownUmask reports that threads share their umask here.
func ownUmask() bool { return false }
