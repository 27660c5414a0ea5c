package agent

import (
	"os"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/wait"
)

// checkFiles determines which input files exist on this node as they were submitted, and queues the reply for the
// leader. It does not open them.
func (a *Agent) checkFiles(request *weirv1.FilesSought) {
	response := &weirv1.FilesSeen{Number: request.GetNumber()}
	private := a.cfg.private()
	for i, file := range request.GetFiles() {
		if !isAsSubmitted(file) || private.Contains(file.GetPath()) || a.users != nil && !uid.IsPublic(file.GetPath()) { // A per-run user can read only world-readable files.
			response.Absent = append(response.Absent, uint32(i))
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.fileReplies = append(a.fileReplies, response)
	wait.Notify(a.reportPending)
}

// isAsSubmitted reports whether a file still has its recorded size and modification time.
func isAsSubmitted(file *weirv1.InputFile) bool {
	info, err := os.Stat(file.GetPath())
	return err == nil && info.Mode().IsRegular() && info.Size() == int64(file.GetBytes()) && info.ModTime().UnixNano() == file.GetModified()
}
