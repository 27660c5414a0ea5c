package state_test

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/state/stateview"
)

func TestLayoutsAvoidNodesOfEarlierReleases(t *testing.T) {
	l := newLog()
	l.mustApply(t, gatewayJoined("n1")) // edition 2
	layout := &weirv1.Layout{Inputs: []string{"b", "a"}}
	if stateview.SupportsLayout(l.Machine, nil) || !stateview.SupportsLayout(l.Machine, &weirv1.ServedVersion{Layout: layout}) {
		t.Error("with an old node, only a deployment that has a layout may get one")
	}
	l.mustApply(t, deployEntry("", &weirv1.Deploying{Config: config("a", `, "isolated": true`), Layout: layout}))
	l.place(t)
	if len(stateview.Desired(l.Machine)) > 0 {
		t.Fatalf("the old node got %v", stateview.Desired(l.Machine))
	}
	upgraded := gatewayJoined("n1")
	upgraded.GetNodeJoined().Edition = 3
	l.mustApply(t, upgraded)
	l.place(t)
	if len(stateview.Desired(l.Machine)) != 1 || !stateview.SupportsLayout(l.Machine, nil) {
		t.Errorf("after the upgrade: processes %v, layouts %v", stateview.Desired(l.Machine), stateview.SupportsLayout(l.Machine, nil))
	}
	process := stateview.Desired(l.Machine)[0].TaskId
	for e, want := range []bool{3: true, 4: false}[3:] { // Only a newer agent replaces a process that does not announce support.
		upgraded.GetNodeJoined().Edition = uint32(3 + e)
		l.mustApply(t, upgraded)
		if stateview.SupportsLayout(l.Machine, nil, process) != want {
			t.Errorf("with an outdated process on a node of edition %d, layouts are supported: %t", 3+e, !want)
		}
	}
}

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
