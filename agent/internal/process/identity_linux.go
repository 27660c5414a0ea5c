package process

import (
	"bytes"
	"errors"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Identify returns the identity of a process. StartTime is empty if the process is not running.
func Identify(pid int) Identity {
	bootID, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // without it, the time since boot must suffice
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	// The command name is in parentheses and may contain anything. The state and the start time are the 1st and 20th
	// fields after it.
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 20 || fields[0][0] == 'Z' || fields[0][0] == 'X' {
		return Identity{PID: pid}
	}
	return Identity{PID: pid, StartTime: string(bytes.TrimSpace(bootID)) + "+" + string(fields[19])}
}

// AwaitExit returns true when the process exits, or false if cancel is closed first.
func (id Identity) AwaitExit(cancel <-chan struct{}) (exited bool) {
	fd, err := unix.PidfdOpen(id.PID, unix.PIDFD_NONBLOCK)
	if err != nil {
		return id.pollExit(cancel) // it has exited, or the kernel is older than 5.10
	}
	file := os.NewFile(uintptr(fd), "process")
	defer file.Close()
	if !id.Alive() {
		return true // the PID may have been reused before the pidfd was opened
	}
	rawConn, err := file.SyscallConn()
	if err != nil || file.SetReadDeadline(time.Time{}) != nil { // the runtime's poller does not support the descriptor
		return id.pollExit(cancel)
	}
	done := make(chan struct{})
	defer close(done)
	go func() {
		select {
		case <-cancel:
			_ = file.SetReadDeadline(time.Unix(1, 0)) // fails only if the file is closed
		case <-done:
		}
	}()
	err = rawConn.Read(func(fd uintptr) bool {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		return n > 0 || (err != nil && err != unix.EINTR)
	})
	return !errors.Is(err, os.ErrDeadlineExceeded)
}
