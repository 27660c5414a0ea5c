package reconcile

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// rejection matches the subject of a DecideApproval record: the run, the step, and the top-level run if that differs.
var rejection = regexp.MustCompile(`^run (\d+), step ([^,]+), reject(?:, part of run (\d+))?`)

func isRejection(record *weirv1.AuditRecord) bool {
	return record.Action == "DecideApproval" && rejection.MatchString(record.Subject)
}

// reject repeats a rejection (AP5). If the restored run has not reached the approval yet, it is canceled, because it
// would ask again.
func (r *revoker) reject(record *weirv1.AuditRecord) {
	match := rejection.FindStringSubmatch(record.Subject)
	run := r.findRun(match[1]) // A run that began after the restored state is not found.
	description := fmt.Sprintf("the approval in step %s of run %s, which %s rejected", match[2], match[1], cmp.Or(record.Person, "a user"))
	if i := slices.IndexFunc(run.GetSteps(), func(s *weirv1.Step) bool { return s.Name == match[2] }); i >= 0 && workflow.AwaitsApproval(run.Steps[i]) {
		if step := run.Steps[i]; !r.isNewer(step.StartedAt) {
			r.apply(&weirv1.Entry{Command: &weirv1.Entry_DecideApproval{DecideApproval: &weirv1.ApprovalDecision{
				RunId: run.Id, Step: step.Name, Attempt: step.Attempt, Decision: weirv1.Decision_DECISION_REJECT, User: record.Person,
			}}}, description)
		}
		return
	}
	if run == nil {
		run = r.findRun(match[3])
	}
	if run != nil && !workflow.RunEnded(run.State) && r.recordTime.After(r.stateTime) {
		r.apply(&weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: run.Id}}, fmt.Sprintf("%s, by cancelling run %d", description, run.Number))
	}
}

// findRun returns a copy of a run, or nil.
func (r *revoker) findRun(number string) *weirv1.Run {
	return read(r, func(m *state.Machine) *weirv1.Run {
		run, _ := m.FindRun(number) // A missing run needs no rejection.
		return proto.CloneOf(run)
	})
}
