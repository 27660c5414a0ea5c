package state

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
)

// maxWorkingCopies bounds the modules in Step.working_copies.
const maxWorkingCopies = 8

// newWorkingCopies returns the working copies in a status that its step must record: the first version of each module,
// and the first that differs from it.
func (m *Machine) newWorkingCopies(o proc.Ref, status *weirv1.TaskStatus) (added []*weirv1.WorkingCopy) {
	if len(status.WorkingCopies) == 0 || !m.Has(rules.WorkingCopies) || o.Step == nil || !proc.IsLive(o.Task) {
		return nil
	}
	fingerprints := make(map[string][]string) // by module
	for _, known := range o.Step.WorkingCopies {
		fingerprints[known.Module] = append(fingerprints[known.Module], known.Fingerprint)
	}
	for _, reported := range status.WorkingCopies {
		known := fingerprints[reported.Module]
		isFirst := len(known) == 0 && len(fingerprints) < maxWorkingCopies
		isFirstChange := len(known) == 1 && known[0] != reported.Fingerprint
		if (isFirst || isFirstChange) && proto.Size(reported) <= maxWarningBytes {
			fingerprints[reported.Module] = append(known, reported.Fingerprint)
			added = append(added, reported)
		}
	}
	return added
}

// recordWorkingCopies warns of code that a task has imported from outside its upload, and of changes to that code.
func (c change) recordWorkingCopies(o proc.Ref, status *weirv1.TaskStatus) error {
	added := c.newWorkingCopies(o, status)
	if len(added) == 0 {
		return nil
	}
	return c.update(o.Run, func() error {
		for _, reported := range added {
			format := "%s is imported from the working copy %s, so the run does not record it, and edits reach a restart; " +
				"upload all of it with the code, or install it without -e"
			if slices.ContainsFunc(o.Step.WorkingCopies, func(known *weirv1.WorkingCopy) bool { return known.Module == reported.Module }) {
				format = "%s has changed in the working copy %s since the step first imported it, so its processes ran different code"
			}
			o.Step.WorkingCopies = append(o.Step.WorkingCopies, proto.CloneOf(reported))
			c.addWarning(o.Run, o.Step, fmt.Sprintf(format, reported.Module, reported.Path))
		}
		return nil
	})
}
