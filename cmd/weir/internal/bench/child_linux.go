package bench

import "syscall"

// childAttributes makes the kernel kill a child if this process dies. No child has state worth saving.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
