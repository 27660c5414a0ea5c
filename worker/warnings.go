package worker

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// warningReporter adds the notes that a run must show at once, because a user may want to stop the job. Other notes
// appear only after the job has succeeded. A warningReporter is safe for concurrent use.
type warningReporter struct {
	notes   *Notes
	session Session // nil if the leader accepts no warnings

	mu       sync.Mutex // guards messages
	messages []string
}

// warnf does not block.
func (w *warningReporter) warnf(format string, args ...any) {
	message := strings.ToValidUTF8(fmt.Sprintf(format, args...), "")
	w.notes.Notef("%s", message)
	if w.session == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.Contains(w.messages, message) {
		return
	}
	w.messages = append(w.messages, message)
	w.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Warnings{Warnings: &weirv1.WarningReport{Messages: slices.Clone(w.messages)}}})
}
