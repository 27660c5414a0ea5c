package workflow

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/humanize"
)

// OtherFile is a YAML file that is not a workflow but is validated in the same way, such as a drill plan.
type OtherFile struct {
	problems *reporter
	root     *node
}

// ReadOther validates a file against t and decodes it into value, as json.Unmarshal does. The error is of type Problems
// and lists everything that is wrong. The caller can report further problems with Refuse, and collect them with Err.
func ReadOther(file, source string, t Type, value any) (*OtherFile, error) {
	f := &OtherFile{problems: newReporter(file, source)}
	if f.root = parseDocument(f.problems); f.root == nil {
		return nil, f.Err()
	}
	checked, ok := (&checker{report: f.problems.report}).check(t, f.root, location{at: f.root.at})
	if err := f.Err(); err != nil || !ok {
		return nil, errors.Join(err)
	}
	if err := json.Unmarshal([]byte(encodeJSON(checked)), value); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return f, nil
}

// Refuse reports a problem with the value at path, which consists of field names and list indexes.
func (f *OtherFile) Refuse(message string, path ...any) {
	n := f.root
	for _, step := range path {
		var next *node
		switch step := step.(type) {
		case string:
			next = n.get(step)
		case int:
			if step < len(n.items) {
				next = n.items[step]
			}
		}
		if next == nil {
			break
		}
		n = next
	}
	f.problems.report(n.at, "%s", message)
}

// Err returns all reported problems, or nil.
func (f *OtherFile) Err() error { return f.problems.err() }

// Suggest completes a message about an unknown name with the closest known name, or else with a list of known names.
func Suggest(name string, known []string) string { return humanize.Suggest(name, known) }

// Closest returns the known name that resembles name, or "". Among equally close names, it prefers the longest common
// prefix.
func Closest(name string, known []string) string { return humanize.Closest(name, known) }

// FirstClosest is like Closest, but prefers the first of equally close names. It is for messages that can enter the
// replicated state, which must not change between releases.
func FirstClosest(name string, known []string) string { return humanize.FirstClosest(name, known) }
