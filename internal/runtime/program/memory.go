package program

import "github.com/weir-ml/weir/model"

// The estimates in this file omit activations, which depend on the batch and not on the model's size.
const (
	// FrameworkBytes is the memory that PyTorch uses before it computes anything.
	FrameworkBytes = 500 << 20
	// forkedBytes is the part of it that a process does not share with the fork server.
	forkedBytes = 192 << 20
	// workerBytes is the memory of a worker without its model.
	workerBytes = 128 << 20
)

// InferenceBytes estimates the memory that predictions need besides the flat vector. It is 0 if p is nil.
func InferenceBytes(p *model.Program) int64 {
	if p == nil {
		return 0
	}
	// A graph transposes and repacks the base. A process has the values of its constructor until it has loaded its copy.
	bytes := 3 * p.Base().Bytes
	if p.Layout.Network == "" {
		bytes += FrameworkBytes + 3*vectorBytes(p.Layout)
	}
	return bytes
}

// TrainingBytes estimates the memory of a worker that computes the given number of replicas in that many processes.
func TrainingBytes(l *model.Layout, processes, replicas int) int64 {
	base, vector := l.Base.Bytes, vectorBytes(l)
	process := forkedBytes + 2*base + 3*vector
	// The worker verifies the graph, and holds two versions and a gradient for each replica. It receives the next
	// version in the memory that the verification has freed.
	return workerBytes + 2*base + int64(4+replicas)*vector + int64(processes)*process
}

func vectorBytes(l *model.Layout) (bytes int64) {
	for _, t := range l.Tensors {
		bytes += 4 * int64(t.Size())
	}
	return bytes
}
