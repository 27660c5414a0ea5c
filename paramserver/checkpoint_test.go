package paramserver_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// One row of a table with several chunks changes before each checkpoint. Some checkpoints are never committed.
func TestIncrementalCheckpointsIncludeChangedRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const dimension = 65
		numRows := 4 * checkpoint.ChunkRows(dimension)
		config, err := json.Marshal(map[string]any{
			"data":  map[string]any{"schema": model.Schema{Categories: []string{"city"}, Classes: []string{"a", "b"}}},
			"model": model.Spec{Factors: dimension - 1}, "optimizer": map[string]any{"name": "sgd", "rate": 0.1},
		})
		if err != nil {
			t.Fatal(err)
		}
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		network := memnet.New()
		listener, err := network.Listen("a:0")
		if err != nil {
			t.Fatal(err)
		}
		s := start(t, &weirv1.TaskSpec{Config: string(config), Seed: 1}, store, 1, 1, listener)
		defer s.stop(t)
		s.dial, s.dimensions = network.Dial, []int{dimension}
		s.assign(s.assignment)
		client := s.connect(t, s.assignment, 1, failOnSuspicion(t))
		defer client.disconnect()

		all := paramserver.Rows{Values: make([]float32, numRows*dimension)}
		for i := range numRows {
			all.Keys = append(all.Keys, uint64(i+1)<<32)
		}
		for step := range uint64(6) {
			keys := all.Keys
			if step > 0 {
				keys = keys[int(step)*numRows/6:][:1]
			}
			c := gradient(0, 1, 1)
			c[0].Gradient = c[0].Gradient[:1]
			c[0].Tables = []shard.RowGradients{{Keys: keys, Counts: slices.Repeat([]uint32{1}, len(keys)), Values: slices.Repeat([]float32{1}, len(keys)*dimension)}}
			if _, err := client.Step(step, c, true, make([]float32, 1), all); err != nil {
				t.Fatal(err)
			}
			m := checkpoint.Manifest{
				Training: "run/train", Lineage: 1, Version: step + 1, Parts: make([]checkpoint.Part, 1),
				ModelDigest: strings.Repeat("0", 64), Numerics: kernel.Numerics, Created: time.Now(),
			}
			if err := json.Unmarshal((<-s.sessions[0].delivered).GetPart().GetPart(), &m.Parts[0]); err != nil {
				t.Fatal(err)
			}
			var saved []float32
			for rows, err := range m.Rows(t.Context(), store, 0, 0) {
				if err != nil {
					t.Fatal(err)
				}
				saved = append(saved, rows.Values...)
			}
			if !slices.Equal(saved, all.Values) {
				t.Fatalf("rows in the checkpoint of version %d differ from those pulled", m.Version)
			}
			if step%3 == 2 {
				continue
			}
			key, err := checkpoint.Commit(t.Context(), store, m)
			if err != nil {
				t.Fatal(err)
			}
			s.sessions[0].orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Checkpoint{Checkpoint: &weirv1.Checkpoint{Version: m.Version, Manifest: key}}}
			synctest.Wait()
		}
	})
}
