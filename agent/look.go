package agent

import (
	"os"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
)

// look finds out which files are here as their submitter has seen them, and tells the leader. It opens none of them.
func (a *Agent) look(question *weirv1.FilesSought) {
	answer := &weirv1.FilesSeen{Number: question.GetNumber()}
	private := a.cfg.private()
	for i, file := range question.GetFiles() {
		if !isAsSubmitted(file) || private.Contains(file.GetPath()) || a.users != nil && !uid.IsPublic(file.GetPath()) { // A run reads what everybody may.
			answer.Absent = append(answer.Absent, uint32(i))
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.seen = append(a.seen, answer)
	wake(a.news)
}

// isAsSubmitted reports whether a path has a file of the size and time that were recorded.
func isAsSubmitted(file *weirv1.InputFile) bool {
	info, err := os.Stat(file.GetPath())
	return err == nil && info.Mode().IsRegular() && info.Size() == int64(file.GetBytes()) && info.ModTime().UnixNano() == file.GetModified()
}
