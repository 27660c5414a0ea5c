package state_test

import (
	"fmt"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/stateview"
)

func TestDecisionsListTheEndOfTheLastRollout(t *testing.T) {
	l := priceCluster(t)
	want := func(want string) {
		t.Helper()
		got := ""
		for _, d := range stateview.Decisions(l.Machine, time.Time{}) {
			got += fmt.Sprintf("%s@%d %t %s", d.Deployment, d.Version, d.Promoted, d.Reason)
		}
		if got != want {
			t.Errorf("decisions: got %q, want %q", got, want)
		}
	}
	decide := func(version int, action weirv1.DeploymentAction, reason string) {
		l.mustApply(t, deployEntry("", deployVersion(version, `,"traffic":0.1`)))
		l.serve(t, uint64(version))
		l.mustApply(t, deploymentAction(action, func(r *weirv1.ChangeDeploymentRequest) { r.Reason = reason }))
	}
	want("")
	decide(2, rollback, "slower")
	want("price@2 false slower")
	l.mustApply(t, deployEntry("", deployVersion(2, `,"traffic":0.1`)))
	want("")
	l.serve(t, 2)
	l.mustApply(t, deploymentAction(rollback, nil))
	decide(3, promote, "better: by 2 %")
	want("price@3 true better: by 2 %")
	l.serve(t, 3)
	want("price@3 true better: by 2 %")
	if old, hidden := stateview.Decisions(l.Machine, l.now.Add(time.Hour)), stateview.Decisions(l.For(rbac.Teams{"ads"}), time.Time{}); len(old)+len(hidden) > 0 {
		t.Errorf("old decisions: %v; those of another team: %v", old, hidden)
	}
}
