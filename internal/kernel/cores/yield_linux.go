package cores

import "golang.org/x/sys/unix"

// yield lets any other thread that is waiting for this CPU run.
func yield() { unix.RawSyscallNoError(unix.SYS_SCHED_YIELD, 0, 0, 0) }
