package devcluster

import "syscall"

// childAttributes puts a child in its own process group, so that Ctrl-C reaches only the supervisor, and makes the
// kernel send it SIGTERM if the supervisor dies.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
}
