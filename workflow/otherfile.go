package workflow

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// OtherFile is a YAML file that is not a workflow but is validated in the same way, such as a drill plan.
type OtherFile struct {
	problems *syntax.Reporter
	root     *syntax.Node
}

// ReadOther validates a file against t and decodes it into value, as json.Unmarshal does. The error is of type Problems
// and lists everything that is wrong. The caller can report further problems with Refuse, and collect them with Err.
func ReadOther(file, source string, t Type, value any) (*OtherFile, error) {
	f := &OtherFile{problems: syntax.NewReporter(file, source)}
	f.root = syntax.Parse(f.problems)
	if f.root == nil {
		return nil, f.Err()
	}
	checked, ok := (&operator.Checker{Report: f.problems.Report}).Check(t, f.root, operator.Location{At: f.root.At})
	if err := f.Err(); err != nil || !ok {
		return nil, errors.Join(err)
	}
	if err := json.Unmarshal([]byte(syntax.EncodeJSON(checked)), value); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return f, nil
}

// Refuse reports a problem with the value at path, which consists of field names and list indexes.
func (f *OtherFile) Refuse(message string, path ...any) {
	n := f.root
	for _, step := range path {
		var next *syntax.Node
		switch step := step.(type) {
		case string:
			next = n.Get(step)
		case int:
			if step < len(n.Items) {
				next = n.Items[step]
			}
		}
		if next == nil {
			break
		}
		n = next
	}
	f.problems.Report(n.At, "%s", message)
}

// Err returns all reported problems, or nil.
func (f *OtherFile) Err() error { return f.problems.Err() }
