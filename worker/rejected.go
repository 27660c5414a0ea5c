package worker

import (
	"errors"
	"syscall"

	"github.com/weir-ml/weir/internal/plugin"
)

// dependsOnNode reports whether an error may be specific to this node: a program could not be started, or a disk is
// full or read-only. The leader then reschedules the task on another node without counting a failure.
func dependsOnNode(err error) bool {
	return errors.As(err, new(*plugin.StartError)) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS)
}
