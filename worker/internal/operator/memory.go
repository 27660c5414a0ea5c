package operator

import (
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/runtime/program"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// memoryError ends a task so that the leader starts it again with this many bytes of memory.
type memoryError int64

func (e memoryError) Error() string {
	return "the model needs about " + formatMemory(int64(e)) + " of memory, so the task asks to be restarted with more"
}

// RequireMemory returns an error if a task's memory is a default that is less than an estimate of its needs. Memory
// that the user has set is never questioned, because the estimate may be too high.
func RequireMemory(spec *weirv1.TaskSpec, bytes int64) error {
	if spec.GetMemoryGrows() && uint64(bytes) > spec.GetResources().GetMemoryBytes() {
		return memoryError(bytes)
	}
	return nil
}

// NeededMemory returns the bytes that an error from RequireMemory asks for, or 0 for any other error.
func NeededMemory(err error) uint64 {
	bytes, _ := errors.AsType[memoryError](err)
	return uint64(bytes)
}

// requireModelMemory is RequireMemory for a step that loads a model.
func requireModelMemory(step Step, spec model.Spec, m *model.Model) error {
	const overhead = 128 << 20
	vector := 4 * int64(m.NumParameters())
	if spec.Program.IsPipeline() {
		vector = 0 // It is mapped from a file.
	}
	if workflow.TraitsOf(step.Spec.GetOperator()).Exports { // It encodes the parameters, and starts no program.
		return RequireMemory(step.Spec, overhead+6*vector+3*spec.Program.Base().Bytes)
	}
	return RequireMemory(step.Spec, overhead+4*vector+program.InferenceBytes(spec.Program))
}
