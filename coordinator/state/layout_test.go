package state_test

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestLayoutsAvoidNodesOfEarlierReleases(t *testing.T) {
	l := newLog()
	l.mustApply(t, gatewayJoined("n1")) // edition 2
	layout := &weirv1.Layout{Inputs: []string{"b", "a"}}
	if l.SupportsLayout(nil) || !l.SupportsLayout(&weirv1.ServedVersion{Layout: layout}) {
		t.Error("with an old node, only a deployment that has a layout may get one")
	}
	l.mustApply(t, isDeploy("", &weirv1.Deploying{Config: config("a", `, "isolated": true`), Layout: layout}))
	if l.place(t); len(l.Desired()) > 0 {
		t.Fatalf("the old node got %v", l.Desired())
	}
	upgraded := gatewayJoined("n1")
	upgraded.GetNodeJoined().Edition = 3
	l.mustApply(t, upgraded)
	if l.place(t); len(l.Desired()) != 1 || !l.SupportsLayout(nil) {
		t.Errorf("after the upgrade: processes %v, layouts %v", l.Desired(), l.SupportsLayout(nil))
	}
	process := l.Desired()[0].TaskId
	for e, want := range []bool{3: true, 4: false}[3:] { // Only a newer agent replaces a process that does not announce support.
		upgraded.GetNodeJoined().Edition = uint32(3 + e)
		if l.mustApply(t, upgraded); l.SupportsLayout(nil, process) != want {
			t.Errorf("with an outdated process on a node of edition %d, layouts are supported: %t", 3+e, !want)
		}
	}
}
