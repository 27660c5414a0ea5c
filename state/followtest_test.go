package state_test

import (
	"fmt"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestCandidateFollowsTrainingJob(t *testing.T) {
	for _, action := range []weirv1.DeploymentAction{weirv1.DeploymentAction_DEPLOYMENT_ACTION_PROMOTE, weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK} {
		l := newLog()
		l.mustApply(t, gatewayJoined("n1"))
		training := trainStep(1)
		training.Config = `{"replicas": 4, "partitions": 6, "checkpoint_keep": 1}`
		l.mustApply(t, submit("A", training))
		l.start(t)
		l.mustApply(t, deployEntry("", &weirv1.Deploying{Config: `{"model": {"name": "live", "version": 1, "digest": "frozen"}, "replicas": 1}`}))
		l.mustApply(t, loadedEntry("live", 1, "frozen", ""))
		l.mustApply(t, deployEntry("", &weirv1.Deploying{Compared: "frozen", Config: `{"training": "A/train", "model": {"name": "live"}, "replicas": 1, "test": {}}`}))
		advance := func(version uint64) *weirv1.Route {
			digest := fmt.Sprint("c", version)
			l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
				Training: "A/train", Lineage: 1, Version: version, Base: version, Manifest: fmt.Sprint("m", version), ModelDigest: digest,
			}}})
			l.follow(t)
			if version == 20 && len(l.Loading()) != 1 {
				t.Fatal("the leader would not notice that the next checkpoint has loaded")
			}
			l.mustApply(t, loadedEntry("live", version, digest, ""))
			return l.routeOf("live")
		}
		first, second := advance(10), advance(20)
		if second.Version.Digest != "frozen" || second.Trial.GetVersion().GetDigest() != "c20" || second.Trial.Id != first.Trial.GetId() {
			t.Fatalf("the test did not continue with the next checkpoint: %v, then %v", first, second)
		}
		l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_ChangeDeployments{ChangeDeployments: &weirv1.DeploymentChanges{
			Changes: []*weirv1.ChangeDeploymentRequest{{Name: "live", Action: action}},
		}}})
		want := "frozen"
		if action == weirv1.DeploymentAction_DEPLOYMENT_ACTION_PROMOTE {
			l.mustApply(t, loadedEntry("live", 20, "c20", ""))
			want = "c30"
		}
		if got := advance(30); got.Version.Digest != want || got.Trial != nil {
			t.Errorf("after %v: %v, want %s without a test", action, got, want)
		}
	}
}
