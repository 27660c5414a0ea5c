package gc

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
)

func TestCheckpointOfExpiredRunIsDeletedWithItsLastModel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		manifest := func(run uint64) string { return "checkpoints/" + runID(run) + "/train/000000000009-0.json" }
		const exported, spared, recent = 2, 3, 4
		for run := range uint64(3) {
			c.write(manifest(exported+run), "{}")
		}
		c.archive(runOf(exported, ""))
		c.archive(runOf(spared, ""))
		c.write("models/m/1/model.json", `{"checkpoint": "`+manifest(exported)+`"}`)
		c.state.Models = []*weirv1.ModelVersion{{Model: "m", Version: 1, Prefix: "models/m/1"}}
		time.Sleep(day)
		c.state.Archive.SweptUntil, c.state.Archive.Spared = timestamppb.Now(), []string{runID(spared)}
		time.Sleep(2 * testRetention)
		c.archive(runOf(recent, ""))

		c.run(Prune)
		if !c.has(manifest(exported)) {
			t.Fatal("the checkpoint of a model version was deleted")
		}
		c.state.Models = nil
		c.run(Prune)
		for run, want := range map[uint64]bool{exported: false, spared: true, recent: true} {
			if got := c.has(manifest(run)); got != want {
				t.Errorf("run %d: checkpoint kept = %t, want %t", run, got, want)
			}
		}
	})
}

func TestFrozenWeightsStayWhileAJobOrAModelNamesThem(t *testing.T) {
	for _, key := range []string{"checkpoints/" + runID(1) + "/train/programs/0/layout.json", "models/m/1/" + model.DescriptionFile} {
		synctest.Test(t, func(t *testing.T) {
			c := newFakeCluster(t, "mem://")
			c.state.Models = []*weirv1.ModelVersion{{Model: "m", Version: 1, Prefix: "models/m/1"}}
			digest := c.put(1, cas.ChunkBytes+1)
			base := map[string]string{"the base in " + key: digest}
			description, err := json.Marshal(model.Program{Layout: &model.Layout{Base: model.Base{Digest: digest}}})
			if err != nil {
				t.Fatal(err)
			}
			c.write(key, string(description))
			time.Sleep(2 * testRetention)
			c.run(Prune)
			c.checkKept(true, base)

			if err := c.store.Delete(t.Context(), key); err != nil {
				t.Fatal(err)
			}
			c.run(Prune)
			c.checkKept(false, base)
		})
	}
}
