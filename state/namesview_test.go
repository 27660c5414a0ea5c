package state_test

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
)

func TestSharedModelHidesItsOrigin(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, addVersion("data", "clicks", "monday"))
	l.exportAs(t, "A", "", &weirv1.NameUse{Kind: "data", Name: "clicks", Version: 1})
	l.mustApply(t, shareName("model", "m", "speech"))
	for _, team := range []string{"speech", rbac.DefaultTeam} {
		view, owns := l.For(rbac.Teams{team}), team == rbac.DefaultTeam
		summaries, _ := view.SummarizeModels(&weirv1.ListModelsRequest{})
		for _, version := range []*weirv1.ModelVersion{view.Models("m")[0], summaries[0].Newest} {
			if (version.RunId != "") != owns || (len(version.Lineage.MadeFrom) > 0) != owns {
				t.Errorf("team %s sees %v", team, version)
			}
		}
	}
}

func TestHiddenDeploymentShadowsOnlyOtherModels(t *testing.T) {
	l := priceCluster(t)
	l.mustApply(t, deployEntry("", deployVersion(1, `,"name":"till"`)))
	speech := l.For(rbac.Teams{"speech"})
	if !speech.Shadowed("till@1") || speech.Shadowed("price@1") || speech.Shadowed("none@1") || l.Shadowed("till@1") {
		t.Error("only till, a deployment of the model price, shadows a name, and only for another team")
	}
}

func TestDeploymentOfAnotherTeamsModelIsUnsharedUntilShared(t *testing.T) {
	l := priceCluster(t)
	l.mustApply(t, deployEntry("", deployVersion(1, `,"name":"own"`)))
	other := deployEntry("", deployVersion(1, `,"name":"other"`))
	other.Team = "speech"
	l.mustApply(t, other)
	if own, other := l.UnsharedTeam("own", "speech", "price"), l.UnsharedTeam("other", "", "price"); own != "" || other != "speech" {
		t.Errorf("got the teams %q and %q, want none and speech", own, other)
	}
	if team := l.UnsharedTeam("new", "speech", "price"); team != "speech" {
		t.Errorf("a new deployment gets the team %q, want speech", team)
	}
	l.mustApply(t, shareName("model", "price", "speech"))
	if team := l.UnsharedTeam("other", "", "price"); team != "" {
		t.Errorf("a shared model is unshared for %s", team)
	}
}
