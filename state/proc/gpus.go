package proc

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// ExcludedGPUs returns the ids of the GPUs of a node on which a run had hardware errors, the latest last.
func ExcludedGPUs(run *weirv1.Run, node string) (ids []string) {
	for _, gpu := range run.ExcludedGpus {
		if gpu.Node == node {
			ids = append(ids, gpu.Id)
		}
	}
	return ids
}

// NodesWithExcludedGPUs returns the nodes that a step avoids because of hardware errors, the latest first. The scheduler
// only counts GPUs, so it cannot tell whether a free one on such a node is the excluded one.
func NodesWithExcludedGPUs(run *weirv1.Run, step *weirv1.Step) (nodes []string) {
	if !UsesGPUs(step) {
		return nil
	}
	for _, gpu := range slices.Backward(run.ExcludedGpus) {
		nodes = append(nodes, gpu.Node)
	}
	return nodes
}

// UsesGPUs reports whether any process of a step requests a GPU.
func UsesGPUs(step *weirv1.Step) bool {
	return slices.ContainsFunc(step.GetGroups(), func(group *weirv1.TaskGroup) bool { return group.Resources.GetGpus() > 0 })
}

// WithheldGPUs returns the ids of the withheld GPUs of a node.
func WithheldGPUs(node *weirv1.Node) (ids []string) {
	for _, gpu := range node.GetWithheldGpus() {
		ids = append(ids, gpu.Id)
	}
	return ids
}
