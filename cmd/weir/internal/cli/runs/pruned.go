package runs

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
)

// stateOf names the state of a run. A trial that a search has stopped is shown as pruned, whatever its state.
func stateOf(state weirv1.RunState, pruned bool) string {
	if pruned {
		return "pruned"
	}
	return output.Enum(state)
}

// describePruning counts the pruned trials of a loop, and warns of those that finished without reaching a rung.
func describePruning(children *weirv1.Children) (text string) {
	if children.GetSearch().GetPruning() == nil {
		return ""
	}
	pruned, unchecked := 0, 0
	for _, child := range children.GetList() {
		if child.GetPruned() {
			pruned++
		} else if child.GetState() == weirv1.RunState_RUN_STATE_SUCCEEDED && child.GetReason() != "" {
			unchecked++
		}
	}
	if pruned > 0 {
		text = fmt.Sprintf(", %d pruned", pruned)
	}
	if unchecked > 0 {
		text += fmt.Sprintf(", cannot prune %d (see 'weir run show')", unchecked)
	}
	return text
}
