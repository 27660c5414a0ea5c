package gc

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestCheckpointOfExpiredRunIsDeletedWithItsLastModel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeCluster(t, "mem://")
		manifest := func(run uint64) string { return "checkpoints/" + runID(run) + "/train/000000000009-0.json" }
		const exported, spared, recent = 2, 3, 4
		for run := range uint64(3) {
			w.write(manifest(exported+run), "{}")
		}
		w.archive(runOf(exported, ""))
		w.archive(runOf(spared, ""))
		w.write("models/m/1/model.json", `{"checkpoint": "`+manifest(exported)+`"}`)
		w.state.Models = []*weirv1.ModelVersion{{Model: "m", Version: 1, Prefix: "models/m/1"}}
		time.Sleep(day)
		w.state.Archive.SweptUntil, w.state.Archive.Spared = timestamppb.Now(), []string{runID(spared)}
		time.Sleep(2 * keep)
		w.archive(runOf(recent, ""))

		if w.run(Prune); !w.has(manifest(exported)) {
			t.Fatal("the checkpoint of a model version was deleted")
		}
		w.state.Models = nil
		w.run(Prune)
		for run, want := range map[uint64]bool{exported: false, spared: true, recent: true} {
			if got := w.has(manifest(run)); got != want {
				t.Errorf("run %d: checkpoint kept = %t, want %t", run, got, want)
			}
		}
	})
}
