package plugin

import (
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// child is a direct child of this process.
type child struct{ *exec.Cmd }

// outputDelay is how long to keep reading output after a program exits while its children hold the pipe open.
const outputDelay = time.Second

func execute(cfg Config, output io.Writer, files []*os.File) (osProcess, error) {
	command := exec.Command(cfg.Command[0], cfg.Command[1:]...)
	command.Dir, command.Env = cfg.Folder, cfg.Environment
	command.Stdout, command.Stderr = output, output
	command.ExtraFiles, command.WaitDelay = files, outputDelay
	command.SysProcAttr = cfg.user.Attributes(nil)
	if err := cfg.user.Sandbox().Start(command); err != nil {
		return nil, &StartError{err}
	}
	return child{command}, nil
}

// StartError reports that a program could not be started on this machine. It may be installed on another one.
type StartError struct{ Err error }

func (e *StartError) Error() string { return e.Err.Error() }

func (e *StartError) Unwrap() error { return e.Err }

func (c child) pid() int { return c.Process.Pid }

func (c child) signal(signal syscall.Signal) { _ = c.Process.Signal(signal) } // The process may have just exited.

func (c child) wait() string {
	_ = c.Wait() // ProcessState has the same information.
	return c.ProcessState.String()
}
