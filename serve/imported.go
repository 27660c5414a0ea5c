package serve

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

// importedModel is the engine for a model that was trained outside Weir.
type importedModel struct{ imported.Model }

func newImported(m imported.Model, digest string) *loadedModel {
	return &loadedModel{
		engine: importedModel{m}, isSerial: m.TakesTurns(), noBatching: !imported.CanMerge(m), digest: digest,
		protocol: protocol.New(m.Signature(), nil), explainer: importedExplainer(m),
	}
}

func (m importedModel) close() {
	_ = m.Close() // No predictions are in progress.
}

func (m importedModel) predict(ctx context.Context, jobs []*job) error {
	for _, j := range jobs {
		j.result.Unknown = imported.CountUnknown(m.Model, j.query.Tensors)
	}
	if len(jobs) == 1 {
		outputs, err := m.Run(ctx, jobs[0].query.Tensors)
		jobs[0].result.Tensors = outputs
		return err
	}
	inputs, err := joinTensors(jobs)
	if err != nil {
		return err
	}
	outputs, err := m.Run(ctx, inputs)
	if err != nil {
		return err
	}
	// A program that returns lists may infer their type from all values in the batch, so a None in one request can turn
	// the other requests' numbers into strings. Returning an error makes each request run again alone.
	hasType := func(t protocol.Tensor, p model.Port) bool { return t.Datatype == p.Datatype }
	if m.TakesTurns() && !slices.EqualFunc(outputs, m.Signature().Outputs, hasType) {
		return errors.New("the outputs of the batch do not have the types of the model's signature")
	}
	return splitTensors(jobs, outputs)
}

// joinTensors concatenates the input tensors of all jobs along the first dimension.
func joinTensors(jobs []*job) ([]protocol.Tensor, error) {
	all := make([]protocol.Tensor, len(jobs[0].query.Tensors))
	for i := range all {
		first := &jobs[0].query.Tensors[i]
		all[i] = protocol.Tensor{Datatype: first.Datatype, Shape: slices.Clone(first.Shape)}
		all[i].Shape[0] = 0
		for _, j := range jobs {
			t := &j.query.Tensors[i]
			if !slices.Equal(t.Shape[1:], first.Shape[1:]) {
				return nil, fmt.Errorf("cannot batch records with shapes %v and %v", first.Shape[1:], t.Shape[1:])
			}
			all[i].Shape[0] += t.Shape[0]
			all[i].Data = append(all[i].Data, t.Data...)
		}
	}
	return all, nil
}

// splitTensors distributes the outputs of a batch to its jobs.
func splitTensors(jobs []*job, outputs []protocol.Tensor) error {
	var records int64
	for _, j := range jobs {
		records += int64(j.query.Records.Count)
		j.result.Tensors = make([]protocol.Tensor, len(outputs))
	}
	for i, t := range outputs {
		if len(t.Shape) == 0 || t.Shape[0] != records {
			return fmt.Errorf("a model output has shape %v, but its first dimension must equal the number of records (%d)", t.Shape, records)
		}
		rest := t.Data
		for _, j := range jobs {
			shape := slices.Clone(t.Shape)
			shape[0] = int64(j.query.Records.Count)
			n := len(t.Data) / int(max(records, 1)) * j.query.Records.Count
			if t.Datatype == model.DatatypeText {
				n = stringTensorBytes(rest, shape)
			}
			j.result.Tensors[i] = protocol.Tensor{Datatype: t.Datatype, Shape: shape, Data: rest[:n:n]}
			rest = rest[n:]
		}
	}
	return nil
}

// stringTensorBytes returns the size of the length-prefixed strings at the start of data that fill a tensor of the
// given shape.
func stringTensorBytes(data []byte, shape []int64) int {
	count, n := int64(1), 0
	for _, d := range shape {
		count *= d
	}
	for range count {
		n += 4 + int(binary.LittleEndian.Uint32(data[n:]))
	}
	return n
}
