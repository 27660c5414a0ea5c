package agent

import (
	"os"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
)

// checkFiles determines which input files exist on this node as they were submitted, and queues the reply for the
// leader. It does not open them.
func (a *Agent) look(question *weirv1.FilesSought) {
	answer := &weirv1.FilesSeen{Number: question.GetNumber()}
	private := a.cfg.private()
	for i, file := range question.GetFiles() {
		if !isAsSubmitted(file) || private.Contains(file.GetPath()) || a.users != nil && !uid.IsPublic(file.GetPath()) { // A per-run user can read only world-readable files.
			answer.Absent = append(answer.Absent, uint32(i))
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.seen = append(a.seen, answer)
	wake(a.news)
}

// isAsSubmitted reports whether a file still has its recorded size and modification time.
func isAsSubmitted(file *weirv1.InputFile) bool {
	info, err := os.Stat(file.GetPath())
	return err == nil && info.Mode().IsRegular() && info.Size() == int64(file.GetBytes()) && info.ModTime().UnixNano() == file.GetModified()
}
