package process

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Identify returns the identity of a process. StartTime is empty if the process is not running.
func Identify(pid int) Identity {
	const zombie = 5
	info, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil || info.Proc.P_pid != int32(pid) || info.Proc.P_stat == zombie {
		return Identity{PID: pid}
	}
	return Identity{PID: pid, StartTime: fmt.Sprintf("%d.%06d", info.Proc.P_starttime.Sec, info.Proc.P_starttime.Usec)}
}

// AwaitExit returns true when the process exits, or false if cancel is closed first.
func (id Identity) AwaitExit(cancel <-chan struct{}) (exited bool) { return id.pollExit(cancel) }
