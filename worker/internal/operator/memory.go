package operator

import (
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
	"github.com/weir-ml/weir/workflow"
)

// memoryError ends a task so that the leader starts it again with this many bytes of memory.
type memoryError int64

func (e memoryError) Error() string {
	return "the model needs about " + formatMemory(int64(e)) + " of memory, so the task asks to be restarted with more"
}

// RequireMemory returns an error if a task has the default amount of memory and is estimated to need more. An amount that
// the user has set is always accepted, because the estimate may be too high.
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

// stepBytes is the memory of a step without its model.
const stepBytes = 128 << 20

// requireModelMemory is RequireMemory for a step that loads a model.
func requireModelMemory(step Step, spec model.Spec, m *model.Model) error {
	if !workflow.TraitsOf(step.Spec.GetOperator()).Exports {
		return RequireMemory(step.Spec, inferenceBytes(spec, m))
	}
	bytes := stepBytes + 6*vectorBytes(spec, m) // to encode the parameters
	if !spec.Program.IsPipeline() {
		bytes += 3 * spec.Program.Base().Bytes
	}
	if p := spec.Program; p.HasVerificationRecords() && p.Layout.Network == "" {
		bytes = max(bytes, inferenceBytes(spec, m))
	}
	return RequireMemory(step.Spec, bytes)
}

// requireSortMemory is RequireMemory for an export that sorts the files of large tables on all its threads.
func requireSortMemory(step Step, trained model.Trained, b *model.Bundle, m *model.Model) error {
	files, workers := 0, step.workers.size()
	for _, rows := range streamedTables(b) {
		files = max(files, (rowfile.NumFiles(rows.Rows, rows.Dimension)+workers-1)/workers)
	}
	if files == 0 {
		return nil
	}
	var emitBytes int64
	if trained.Base != nil {
		emitBytes = layerMemoryBytes
	}
	limit := rowdisk.SortLimit(files, emitBytes) + vectorBytes(b.Spec, m)
	return RequireMemory(step.Spec, (limit/9+1)*10) // The agent sets GOMEMLIMIT to 90% of the memory.
}

// inferenceBytes estimates the memory of a step that runs a model.
func inferenceBytes(spec model.Spec, m *model.Model) int64 {
	return stepBytes + 4*vectorBytes(spec, m) + program.InferenceBytes(spec.Program)
}

// vectorBytes returns the memory of a model's flat vector. A pipeline's vector is mapped from a file.
func vectorBytes(spec model.Spec, m *model.Model) int64 {
	if spec.Program.IsPipeline() {
		return 0
	}
	return 4 * int64(m.NumParameters())
}
