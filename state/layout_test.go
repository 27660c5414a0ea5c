package state_test

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

func TestDroppedInputsAvoidNodesOfEarlierReleases(t *testing.T) {
	for nodeEdition, want := range map[uint32]int{8: 0, 9: 1} {
		l, joined := newLog(), gatewayJoined("n1")
		joined.GetNodeJoined().Edition = nodeEdition
		l.mustApply(t, joined)
		layout := &weirv1.Layout{Inputs: []string{"b", "a"}, Dropped: []*weirv1.DroppedInput{{Name: "b"}}}
		l.mustApply(t, deployEntry("", &weirv1.Deploying{Config: config("a", `, "isolated": true`), Layout: layout}))
		l.place(t)
		if got := stateview.Desired(l.Machine); len(got) != want {
			t.Errorf("a node of edition %d got %v", nodeEdition, got)
		}
	}
}
