package runs

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/cli/output"
)

// stateOf names the state of a run. A trial that a search has stopped is shown as pruned, whatever its state.
func stateOf(state weirv1.RunState, pruned bool) string {
	if pruned {
		return "pruned"
	}
	return output.Enum(state)
}

func countPruned(children *weirv1.Children) (n int) {
	for _, child := range children.GetList() {
		if child.GetPruned() {
			n++
		}
	}
	return n
}
