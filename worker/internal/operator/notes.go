package operator

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
)

// notesOutput is the name of the output that lists the warnings of a successful step.
const notesOutput = "notes"

// Notes collects the distinct warnings of a step. It is safe for concurrent use, and a nil *Notes discards them.
type Notes struct {
	logger   *slog.Logger
	mu       sync.Mutex // guards messages
	messages []string
}

// Notef adds and logs a warning, which should state the problem and the fix.
func (n *Notes) Notef(format string, args ...any) {
	if n == nil {
		return
	}
	text := fmt.Sprintf(format, args...)
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.Contains(n.messages, text) {
		return
	}
	n.messages = append(n.messages, text)
	n.logger.Warn(text)
}

// addTo adds the warnings to the outputs of a step.
func (n *Notes) addTo(outputs map[string]any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.messages) > 0 && outputs != nil {
		outputs[notesOutput] = n.messages
	}
}
