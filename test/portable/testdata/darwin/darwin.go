// Package darwin implements, on Linux and without /proc, as much of the system calls of macOS as Weir uses.
package darwin

import "golang.org/x/sys/unix"

// Sync does nothing, because it would wait for the files of all other tests.
func Sync() error { return nil }

// SysctlUint64 returns hw.memsize.
func SysctlUint64(string) (uint64, error) {
	var info unix.Sysinfo_t
	err := unix.Sysinfo(&info)
	return info.Totalram * uint64(info.Unit), err
}

// KinfoProc describes a process.
type KinfoProc struct {
	Proc struct {
		P_pid       int32
		P_stat      int8
		P_starttime unix.Timeval
	}
}

// SysctlKinfoProc returns kern.proc.pid, without the start time.
func SysctlKinfoProc(_ string, pid int) (*KinfoProc, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	info := new(KinfoProc)
	info.Proc.P_pid = int32(pid)
	if exited, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0); exited > 0 {
		info.Proc.P_stat = 5 // SZOMB
	}
	return info, nil
}

// Kevent ignores these.
const EVFILT_PROC, EV_ADD, EV_ONESHOT, NOTE_EXIT = 0, 0, 0, 0

// Kevent_t names a child process.
type Kevent_t struct{ Ident, Filter, Flags, Fflags uint64 }

// Kqueue returns a descriptor to close.
func Kqueue() (int, error) { return unix.Eventfd(0, unix.EFD_CLOEXEC) }

// Kevent waits for the exit of a child process.
func Kevent(_ int, changes, _ []Kevent_t, _ *unix.Timespec) (int, error) {
	return 1, unix.Waitid(unix.P_PID, int(changes[0].Ident), nil, unix.WEXITED|unix.WNOWAIT, nil)
}
