package cli

import (
	"errors"
	"fmt"
)

// The exit codes of weir.
const (
	exitFailed      = 1
	exitUsage       = 2
	exitCancelled   = 3
	exitUnreachable = 4
	// exitRemoved means that an agent's node was removed from the cluster. Its systemd unit does not restart it.
	exitRemoved = 5
)

// exitError is an error with an exit code.
type exitError struct {
	code int
	// err is nil if the command has already reported the problem.
	err error
}

// Error implements error.
func (e exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

// Unwrap returns the underlying error.
func (e exitError) Unwrap() error { return e.err }

// wrapExit attaches an exit code to err.
func wrapExit(code int, err error) error { return exitError{code, err} }

// silentExit returns an error that sets the exit code and prints no message.
func silentExit(code int) error { return exitError{code, nil} }

// usageError formats an error with the exit code Usage.
func usageError(format string, args ...any) error {
	return wrapExit(exitUsage, fmt.Errorf(format, args...))
}

// errInterrupted is the error of a command that a signal has stopped.
var errInterrupted = wrapExit(exitCancelled, errors.New("interrupted"))
