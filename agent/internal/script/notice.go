package script

import (
	"os"
	"path/filepath"
	"syscall"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/internal/host/uid"
)

// Process replaces SIGTERM by a notice while a script is in a resumable loop. The script then saves a checkpoint and exits.
// The signal would reach all descendants, and the death of a data loader's worker fails the step that is in progress.
type Process struct {
	process.Process
	// Dir is the directory of Plan.Install.
	Dir  string
	User *uid.User
}

// Signal implements process.Process.
func (p Process) Signal(signal syscall.Signal) {
	if signal == syscall.SIGTERM && p.acceptsNotice() && create(p.User, filepath.Join(p.Dir, noticeFile), "") == nil {
		return
	}
	p.Process.Signal(signal)
}

func (p Process) acceptsNotice() bool {
	return p.User.Do(func() error {
		_, err := os.Lstat(filepath.Join(p.Dir, acceptsFile))
		return err
	}) == nil
}
