package script

import (
	"encoding/json"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/workflow"
)

// Process replaces SIGTERM by a notice while a script is in a resumable loop. The script then saves a checkpoint and exits.
// The signal would reach all descendants, and the death of a data loader's worker fails the step that is in progress.
type Process struct {
	process.Process
	// Dir is the directory of Plan.Install.
	Dir  string
	User *uid.User
	// HasFixedGrace is set if the step specifies its grace period. Otherwise the script can extend it (CK9).
	HasFixedGrace bool
}

// graceRequest is the content of graceFile.
type graceRequest struct {
	// Seconds are added to the default grace period, which begins again when the request is made.
	Seconds uint32 `json:"seconds"`
	// Saving is set while all ranks are saving because of a notice.
	Saving bool `json:"saving"`
}

// Signal implements process.Process.
func (p Process) Signal(signal syscall.Signal) {
	if signal == syscall.SIGTERM && p.exists(acceptsFile) && create(p.User, filepath.Join(p.Dir, noticeFile), "") == nil {
		return
	}
	p.Process.Signal(signal)
}

// NeedsMoreTime implements process.GraceExtender.
func (p Process) NeedsMoreTime(askedAt time.Time) bool {
	if p.HasFixedGrace || !p.exists(noticeFile) || time.Since(askedAt) >= workflow.MaxScriptGrace {
		return false
	}
	elapsed := min(time.Since(askedAt), time.Since(p.modified(graceFile)))
	return elapsed < workflow.DefaultGrace+time.Duration(p.graceRequest().Seconds)*time.Second
}

// WasCutOff reports whether the process has exited during the save that its notice caused.
func (p Process) WasCutOff() bool { return p.exists(noticeFile) && p.graceRequest().Saving }

func (p Process) graceRequest() (r graceRequest) {
	content, _ := p.User.ReadFile(filepath.Join(p.Dir, graceFile), maxLineBytes)
	_ = json.Unmarshal(content, &r) // A missing or invalid file requests nothing.
	return r
}

func (p Process) exists(name string) bool { return !p.modified(name).IsZero() }

// modified returns when a file was written, or zero if it does not exist.
func (p Process) modified(name string) (at time.Time) {
	_ = p.User.Do(func() error {
		info, err := os.Lstat(filepath.Join(p.Dir, name))
		if err == nil {
			at = info.ModTime()
		}
		return err
	})
	return at
}
