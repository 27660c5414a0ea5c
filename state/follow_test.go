package state_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

// follow deploys the updates of following deployments, as the leader does, and returns their checkpoints.
func (l *log) follow(t *testing.T) (points []string) {
	t.Helper()
	checks, _ := stateview.FollowerUpdates(l.Machine)
	for _, check := range checks {
		config, err := json.Marshal(check.Config)
		if err != nil {
			t.Fatal(err)
		}
		l.mustApply(t, deployEntry("", &weirv1.Deploying{Config: string(config), Compared: check.Current.GetDigest()}))
		points = append(points, check.Config.Model.Point)
	}
	return points
}

func TestDeploymentFollowsTrainingJob(t *testing.T) {
	l := newLog()
	l.mustApply(t, gatewayJoined("n1"))
	training := trainStep(1)
	training.Config = `{"replicas": 4, "partitions": 6, "checkpoint_keep": 1}`
	l.mustApply(t, submit("A", training))
	ids := l.start(t)
	l.mustApply(t, deployEntry("", &weirv1.Deploying{Config: `{"name": "live", "training": "A/train", "model": {"name": "live"}, "replicas": 1}`}))
	lineage := uint32(1)
	commit := func(version uint64) {
		t.Helper()
		l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
			Training: "A/train", Lineage: lineage, Version: version, Base: version, Manifest: fmt.Sprintf("m%d", version), ModelDigest: fmt.Sprintf("c%d", version),
		}}})
	}
	load := func(version uint64) {
		t.Helper()
		l.mustApply(t, loadedEntry("live", version, fmt.Sprintf("c%d", version), ""))
	}
	want := func(served string, next []string, kept ...uint64) {
		t.Helper()
		if got := l.routeOf("live").GetVersion().GetPoint(); got != served {
			t.Errorf("serving checkpoint %q, want %q", got, served)
		}
		if got := l.follow(t); !slices.Equal(got, next) {
			t.Errorf("next checkpoints %v, want %v", got, next)
		}
		var versions []uint64
		for _, c := range l.Checkpoints("A") {
			versions = append(versions, c.Version)
		}
		if !slices.Equal(versions, kept) {
			t.Errorf("retained checkpoints %v, want %v", versions, kept)
		}
	}

	want("", nil)
	commit(10)
	want("", []string{"1.1.10"}, 10)
	load(10)
	want("1.1.10", nil, 10)
	commit(20)
	want("1.1.10", []string{"1.1.20"}, 10, 20)
	commit(30)
	want("1.1.10", nil, 10, 20, 30) // Only one checkpoint loads at a time.
	load(20)
	want("1.1.20", []string{"1.1.30"}, 10, 20, 30)
	load(30)
	commit(40)
	want("1.1.30", []string{"1.1.40"}, 20, 30, 40)
	load(40)

	// The job rolls back and recomputes the same parameters. The served checkpoint stays until there is a newer one.
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Damage{Damage: &weirv1.CheckpointDamage{Training: "A/train", Manifest: "m40"}}})
	lineage++
	commit(35)
	want("1.1.40", nil, 30, 35)
	commit(45)
	want("1.1.40", []string{"1.2.45"}, 30, 45)
	load(45)

	// The finished job outputs its best version.
	commit(50)
	want("1.2.45", []string{"1.2.50"}, 45, 50)
	load(50)
	l.mustApply(t, outputs(ids[0], map[string]string{"model": `{"checkpoint": "m45"}`}))
	want("1.2.50", []string{"1.2.45"}, 45, 50)
	load(45)
	want("1.2.45", nil, 45, 50)
	if !l.NeedsFiles("A") {
		t.Error("the job's files may expire although a deployment serves them")
	}
}
