package worker_test

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker"
)

// A step of this model is shorter than its digest, so a worker that did not wait would hash a mixture of versions.
func TestDigestsInPlaceEqualThoseOfCopies(t *testing.T) {
	config := trainConfig(t)
	config.Model = model.Spec{Layers: []model.Layer{{Type: "dense", Units: 1024}, {Type: "dense", Units: 1024}}}
	config.Replicas, config.Batch, config.Epochs, config.CheckpointEvery = 1, 4, 1, 1
	config.Optimizer, config.VerifyVersions = optim.Spec{Name: "sgd", Rate: 0.001}, false
	digests := func() map[uint64]string {
		byVersion := make(map[uint64]string)
		g := newGang(t, config)
		g.onReport = func(report *weirv1.TaskReport) {
			if d := report.GetDigest(); d != nil {
				byVersion[d.GetVersion()] = d.GetModelDigest()
			}
		}
		g.begin(1, 1)
		g.wait()
		return byVersion
	}
	want := digests()
	worker.HashInPlace(t)
	got := digests()
	for version, digest := range got {
		if other, ok := want[version]; ok && other != digest {
			t.Errorf("step %d: got %s, want %s", version, digest, other)
		}
	}
	if got[1] == "" || want[1] == "" {
		t.Errorf("step 1 has no checkpoint: got %v, want %v", got, want)
	}
}
