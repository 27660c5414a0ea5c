package explain

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// adviseApprovals suggests the commands that decide the pending approvals of a run. They carry no request, because the
// console has a form that also takes a comment.
func (f Facts) adviseApprovals() (list []*weirv1.Advice) {
	for _, step := range f.Run.GetSteps() {
		if workflow.AwaitsApproval(step) {
			target := fmt.Sprintf("%d --step %s", f.Run.GetNumber(), step.GetName())
			list = append(list,
				&weirv1.Advice{Kind: "approval", Text: "Approve " + step.GetName(), Command: "weir run approve " + target},
				&weirv1.Advice{Kind: "approval", Text: "Reject " + step.GetName(), Command: "weir run reject " + target})
		}
	}
	return list
}
