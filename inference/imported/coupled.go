package imported

import (
	"context"
	"net/http"
	"slices"

	"github.com/weir-ml/weir/inference/protocol"
)

// coupled is a model whose output for one record depends on the other records of the batch, such as a time-first LSTM
// or a softmax over the first axis. Each request runs as one batch.
type coupled struct {
	Model
	size int // size of the first axis if the model file fixes it; otherwise 0
}

func (c coupled) Run(ctx context.Context, inputs []protocol.Tensor) ([]protocol.Tensor, error) {
	if got := inputs[0].Shape[0]; c.size > 0 && got != int64(c.size) {
		return nil, protocol.Errorf(http.StatusBadRequest,
			"input %q: the first axis must have size %d, got %d; the model combines values along it, so a request cannot be "+
				"split or padded; export the model with a dynamic first axis to send other sizes",
			c.Signature().Inputs[0].Name, c.size, got)
	}
	return c.Model.Run(ctx, inputs)
}

// CanMerge reports whether several requests may be passed to one call of the model's Run.
func CanMerge(m Model) bool {
	_, isCoupled := Unwrap(m).(coupled)
	return !isCoupled
}

// adaptBatching wraps m to handle arbitrary request sizes. records is foreign.Description.Records, and declared is the
// size of the first axis in the model file, or 0 if it is dynamic.
func adaptBatching(ctx context.Context, m Model, records, declared int) Model {
	switch {
	case records == 0:
		return m
	case declared == 0: // The axis is dynamic, so records is set only because the outputs depend on the batch.
		return coupled{m, 0}
	case mixesRecords(ctx, m, records):
		return coupled{m, records}
	}
	return fixedBatch{m, records}
}

// mixesRecords reports whether, in a batch of a fixed size, the outputs for the first or last record change when all
// other records are replaced by copies of it. It reports false if the model rejects synthetic records.
func mixesRecords(ctx context.Context, m Model, size int) bool {
	if size < 2 {
		return false
	}
	for _, sample := range probes {
		inputs, err := syntheticInputs(m.Signature(), size, sample)
		if err != nil {
			return false
		}
		batched, err := m.Run(ctx, inputs)
		if err != nil {
			continue
		}
		for _, index := range []int{0, size - 1} {
			single, err := fixedBatch{m, size}.Run(ctx, recordAt(inputs, index))
			if err == nil && !slices.EqualFunc(single, recordAt(batched, index), approxEqual) {
				return true
			}
		}
		return false
	}
	return false
}

// recordAt returns one record of each tensor, or an empty tensor in place of a tensor that has too few records.
func recordAt(tensors []protocol.Tensor, index int) []protocol.Tensor {
	record := make([]protocol.Tensor, len(tensors))
	for i, t := range tensors {
		_, rest, _ := splitRecords(t, index) // Both results are empty after an error.
		record[i], _, _ = splitRecords(rest, 1)
	}
	return record
}
