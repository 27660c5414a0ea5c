package e2e

import "syscall"

// exitWithParent returns attributes that terminate a child process if the test process is killed.
func exitWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }
