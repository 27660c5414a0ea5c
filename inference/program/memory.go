package program

import (
	"math/bits"

	"github.com/weir-ml/weir/model"
)

const (
	// FrameworkBytes is the memory that PyTorch uses before it computes anything.
	FrameworkBytes = 500 << 20
	// forkedBytes is the part of FrameworkBytes that a process does not share with the fork server.
	forkedBytes = 192 << 20
	// workerBytes is the memory of a worker without its model.
	workerBytes = 128 << 20
	// maxFrozenActivationBytes bounds the guess for the activations of frozen layers.
	maxFrozenActivationBytes = 1 << 30
)

// InferenceBytes estimates the memory that predictions need besides the flat vector and activations. It is 0 if p is nil.
func InferenceBytes(p *model.Program) int64 {
	if p == nil {
		return 0
	}
	if p.IsPipeline() { // It has one stage in the shared memory, and perhaps an aligned copy.
		return FrameworkBytes + 2*SizeOf(p.Layout).Stage
	}
	// A graph transposes and repacks the base. A process holds the values that the module's constructor created until it
	// has loaded its copy of the base.
	bytes := 3 * p.Base().Bytes
	if p.Layout.Network == "" {
		bytes += FrameworkBytes + 3*SizeOf(p.Layout).Trained
	}
	return bytes
}

// Size is the size of a model in bytes.
type Size struct {
	Trained int64 `json:"trained"` // the flat vector
	Largest int64 `json:"largest"` // its largest tensor
	Frozen  int64 `json:"frozen"`
	// Stage is the size of the largest stage of a pipeline, or 0. HasStages is set for any module that could run as a
	// pipeline.
	Stage     int64 `json:"stage"`
	HasStages bool  `json:"has_stages"`
	// Borrowed is the sum of the trained tensors that stages share with earlier ones.
	Borrowed int64 `json:"borrowed"`
}

// SizeOf returns the size of a described model.
func SizeOf(l *model.Layout) Size {
	size := Size{Frozen: l.Base.Bytes}
	for _, t := range l.Tensors {
		bytes := 4 * int64(t.Size())
		size.Trained = size.Trained + bytes
		size.Largest = max(size.Largest, bytes)
	}
	for _, bytes := range l.StageBytes() {
		size.Stage = max(size.Stage, int64(bytes))
		size.HasStages = true
	}
	for _, tie := range l.Ties {
		size.Borrowed += 4 * int64(l.Tensors[tie.Tensor].Size())
	}
	return size
}

// Load is the work of a training worker.
type Load struct {
	Size
	// Replicas counts each shard of a replica. The model has Shards shards, and the worker runs OwnShards of them.
	Replicas          int
	Shards, OwnShards int
	// Processes is the number of a module's processes, or 0 if each replica is a script.
	Processes int
	// ScriptBytes is the private memory that a script was seen to use, if known. It includes the frozen weights.
	ScriptBytes int64
	// IsIsolated means that a module's processes run as another user, so that the worker needs separate buffers for the sums.
	IsIsolated bool
	// UnsharedBytes is Description.UnsharedBytes, if known.
	UnsharedBytes int64
	// IsGraphless means that the module is known to have no ONNX graph.
	IsGraphless bool
}

// TrainingBytes estimates the memory of a worker and its processes. Every reservation and footprint derives from it.
func TrainingBytes(l Load) int64 {
	if l.Stage > 0 {
		return pipelineBytes(l)
	}
	m, replicas := l.Trained, int64(l.Replicas)
	// A large model comes with large libraries, which no fork server has imported.
	interpreter := min(forkedBytes+m+l.Frozen, FrameworkBytes)
	activations := m / 2 // a guess, since they depend on the batch
	if l.Processes == 0 {
		return workerBytes + 2*m + replicas*(max(interpreter+m+activations, l.ScriptBytes)+3*m/2)
	}
	// PyTorch keeps its own gradients, and a tied tensor has two gradients until they are summed.
	process := interpreter + m + l.Largest + l.UnsharedBytes + activations + min(2*l.Frozen, maxFrozenActivationBytes)
	vectors := 1 + replicas
	if l.IsIsolated { // A range of replicas consists of about this many subtrees.
		vectors += int64(bits.Len64(uint64(replicas)))
	}
	// The processes share one copy of the frozen weights. A second exists while a constructor runs (see ConcurrentStarts),
	// or else two more while the worker verifies the graph.
	frozen := 3 * l.Frozen
	if l.IsGraphless {
		frozen = 2 * l.Frozen
	}
	return workerBytes + frozen + vectors*m + int64(l.Processes)*process
}

// ConcurrentStarts returns how many processes can start at a time in a worker with the given memory, where 0 means no
// limit. Each holds the frozen weights that its constructor creates, and perhaps their source, until it maps the base.
func ConcurrentStarts(l Load, memory int64) int {
	if memory == 0 || 2*l.Frozen <= maxFrozenActivationBytes { // A process that starts has no activations yet.
		return max(l.Processes, 1)
	}
	spare := max(memory-TrainingBytes(l), 0)
	return 1 + int(spare/(2*l.Frozen))
}

// pipelineBytes is TrainingBytes for a pipeline, whose processes hold the gradient of only one stage.
func pipelineBytes(l Load) int64 {
	largest := (l.Trained+l.Borrowed+l.Frozen)/int64(max(l.Shards, 1)) + l.Stage // No balanced shard is larger.
	shard, frozen := min(largest, l.Trained), min(largest, l.Frozen)
	parameters := min(int64(l.OwnShards)*shard, l.Trained)
	gradients := int64(l.Replicas) * shard
	activations := gradients/2 + int64(l.Replicas)*min(2*frozen, maxFrozenActivationBytes) // a guess, as above
	bytes := workerBytes + parameters + gradients + activations + int64(l.Processes)*(min(forkedBytes+shard+frozen, FrameworkBytes)+l.Stage)
	bytes += min(int64(l.OwnShards)*frozen, l.Frozen) // The processes share these pages.
	// A borrowed tensor counts in its shard like any other, but each replica has two more copies of it.
	bytes += int64(l.Replicas) * 2 * min(l.Borrowed, largest)
	if l.IsIsolated {
		bytes += gradients
	}
	return bytes
}

// BuildLimit returns the bytes of parameters that a module can safely create in a worker with the given memory. It
// allows for a second copy, such as the file from which they are loaded.
func BuildLimit(memory int64) int64 { return max((memory-workerBytes-FrameworkBytes)/2, 1) }
