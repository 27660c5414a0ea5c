package devcluster

import "syscall"

// childAttributes puts a child in a process group of its own, so that Ctrl-C reaches only the supervisor, and lets the
// kernel end it when the supervisor is killed.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
}
