package worker_test

import (
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/model"
)

// A model with every layer type must have the same digest for any number of workers and servers.
func TestEveryLayerIsDeterministic(t *testing.T) {
	config := trainConfig(t)
	config.Model = model.Spec{Image: []int{2, 3}, Layers: []model.Layer{
		{Type: "conv2d", Size: 1, Units: 4},
		{Type: "batch_norm"},
		{Type: "max_pool", Size: 2},
		{Type: "dense", Units: 8},
		{Type: "batch_norm"},
		{Type: "layer_norm"},
		{Type: "cross"},
		{Type: "cross"},
		{Type: "dropout", Rate: 0.3},
	}}
	var first result
	for i, processes := range [][2]int{{1, 1}, {2, 3}, {3, 2}} {
		synctest.Test(t, func(t *testing.T) {
			g := newGang(t, config)
			g.begin(processes[0], processes[1])
			got := g.wait()
			if i == 0 {
				first = got
			}
			if got.Digest == "" || got.Digest != first.Digest {
				t.Errorf("%d workers and %d servers: got digest %s, want %s", processes[0], processes[1], got.Digest, first.Digest)
			}
		})
	}
}
