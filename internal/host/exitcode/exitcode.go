// Package exitcode defines the exit codes of weir and attaches them to errors.
//
// Code that knows why an operation failed marks the error with Wrap or Usagef, and FromRPC derives the code from a gRPC
// status. An unmarked error exits with Failed. The codes are public: scripts and systemd units depend on them.
package exitcode

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/internal/control"
)

// The exit codes of weir.
const (
	Failed      = 1
	Usage       = 2
	Canceled    = 3
	Unreachable = 4
	// Removed means that an agent's node was removed from the cluster. Its systemd unit does not restart it.
	Removed = 5
)

// Error is an error with an exit code.
type Error struct {
	Code int
	// Err is nil if the command has already reported the problem.
	Err error
}

// Error implements error.
func (e Error) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

// Unwrap returns the underlying error.
func (e Error) Unwrap() error { return e.Err }

// Wrap attaches an exit code to err.
func Wrap(code int, err error) error { return Error{code, err} }

// Silent returns an error that sets the exit code and prints no message.
func Silent(code int) error { return Error{code, nil} }

// Usagef formats an error with the exit code Usage.
func Usagef(format string, args ...any) error {
	return Wrap(Usage, fmt.Errorf(format, args...))
}

// ErrInterrupted is the error of a command that a signal has stopped.
var ErrInterrupted = Wrap(Canceled, errors.New("interrupted"))

// FromRPC replaces a gRPC error with its plain message and the exit code for its status. Other errors are returned
// unchanged.
func FromRPC(err error) error {
	var exit Error
	var inner interface{ GRPCStatus() *status.Status }
	// Code that both reads user input and calls the cluster marks all of its errors as usage errors. A gRPC status
	// inside such an error takes precedence.
	if err == nil || (errors.As(err, &exit) && (exit.Code != Usage || !errors.As(err, &inner))) {
		return err
	}
	s, ok := status.FromError(err)
	if !ok {
		return err
	}
	if errors.As(err, &inner) { // Keep the wrapping text, but drop gRPC's "rpc error" prefix.
		innerStatus := inner.GRPCStatus()
		s = status.New(s.Code(), strings.Replace(err.Error(), innerStatus.Err().Error(), innerStatus.Message(), 1))
	}
	if control.IsStoreUnavailable(s) {
		return Wrap(Unreachable, errors.New(s.Message()))
	}
	switch s.Code() {
	case codes.Unavailable, codes.DeadlineExceeded:
		return Wrap(Unreachable, errors.New(s.Message()))
	case codes.InvalidArgument, codes.NotFound:
		return Wrap(Usage, errors.New(s.Message()))
	case codes.Unimplemented:
		return errors.New("the coordinators run an older release that does not support this operation; upgrade them")
	case codes.Canceled:
		return ErrInterrupted
	default:
		return errors.New(s.Message())
	}
}
