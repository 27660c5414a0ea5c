package imported

import (
	"context"
	"fmt"

	"github.com/weir-ml/weir/inference/protocol"
)

// fixedBatch adapts a model with a fixed batch size to any number of records, by splitting requests and padding the
// last batch.
type fixedBatch struct {
	Model
	size int
}

func (f fixedBatch) Run(ctx context.Context, inputs []protocol.Tensor) ([]protocol.Tensor, error) {
	count := int(inputs[0].Shape[0])
	rest := make([]protocol.Tensor, len(inputs))
	copy(rest, inputs)
	var outputs []protocol.Tensor
	for done := 0; done < count; done += f.size {
		group := make([]protocol.Tensor, len(inputs))
		n := min(f.size, count-done)
		for i := range rest {
			var err error
			if group[i], rest[i], err = splitRecords(rest[i], n); err != nil {
				return nil, err
			}
			if err := padRecords(&group[i], f.size); err != nil {
				return nil, err
			}
		}
		results, err := f.Model.Run(ctx, group)
		if err != nil {
			return nil, err
		}
		for i := range results {
			if results[i], _, err = splitRecords(results[i], n); err != nil {
				return nil, err
			}
			if done > 0 {
				results[i] = concatRecords(outputs[i], results[i])
			}
		}
		outputs = results
	}
	return outputs, nil
}

// splitRecords splits a tensor after the given number of records.
func splitRecords(t protocol.Tensor, records int) (first, rest protocol.Tensor, err error) {
	if len(t.Shape) == 0 || t.Shape[0] < int64(records) {
		return first, rest, fmt.Errorf("invalid tensor shape %v: the first dimension must be at least the number of records (%d)", t.Shape, records)
	}
	perRecord := int64(1)
	for _, n := range t.Shape[1:] {
		perRecord *= n
	}
	end := int(perRecord) * records * elementSize(t.Datatype)
	if elementSize(t.Datatype) == 0 {
		for range int(perRecord) * records {
			n, err := stringEnd(t.Data[end:])
			if err != nil {
				return first, rest, err
			}
			end += n
		}
	}
	if end > len(t.Data) {
		return first, rest, fmt.Errorf("tensor size mismatch: %d bytes do not match shape %v and data type %s", len(t.Data), t.Shape, t.Datatype)
	}
	part := func(count int64, data []byte) protocol.Tensor {
		return protocol.Tensor{Datatype: t.Datatype, Shape: append([]int64{count}, t.Shape[1:]...), Data: data}
	}
	return part(int64(records), t.Data[:end:end]), part(t.Shape[0]-int64(records), t.Data[end:]), nil
}

// concatRecords appends the records of b to a.
func concatRecords(a, b protocol.Tensor) protocol.Tensor {
	a.Shape = append([]int64{a.Shape[0] + b.Shape[0]}, a.Shape[1:]...)
	a.Data = append(a.Data, b.Data...)
	return a
}

// padRecords pads t to the given number of records by repeating its first record.
func padRecords(t *protocol.Tensor, records int) error {
	if t.Shape[0] >= int64(records) {
		return nil
	}
	first, _, err := splitRecords(*t, 1)
	for err == nil && t.Shape[0] < int64(records) {
		*t = concatRecords(*t, first)
	}
	return err
}
