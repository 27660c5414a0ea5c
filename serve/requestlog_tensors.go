package serve

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

// The request log of an imported model has one column per value of a record, named as `weir predict --file` expects:
// "age", or "features[0]", "features[1]" and so on. Outputs have the prefix "weir_output_". A tensor whose size varies or
// exceeds maxTensorColumns is one column of JSON lists.

const maxTensorColumns = 1024

// tensorColumns returns the number of scalar columns that a tensor has in the log, or 0 if the tensor is logged as JSON.
func tensorColumns(port model.Port) int {
	width := int64(1)
	for _, n := range port.Shape {
		if n < 1 || n > maxTensorColumns/width {
			return 0
		}
		width *= n
	}
	return int(width)
}

// tensorFields returns the log's columns for some inputs or outputs.
func tensorFields(prefix string, ports []model.Port) (fields []dataloader.Field) {
	for _, port := range ports {
		field := dataloader.Field{Name: prefix + port.Name, Storage: dataloader.StoreText}
		width := tensorColumns(port)
		switch datatype := port.Datatype; {
		case width == 0 || datatype == model.DatatypeText || datatype == "UINT64": // A UINT64 may not fit in a signed integer.
		case datatype == "BOOL":
			field.Storage = dataloader.StoreBoolean
		case strings.Contains(datatype, "INT"):
			field.Storage, field.Quantity = dataloader.StoreInteger, true
		case datatype == "FP64":
			field.Storage, field.Quantity = dataloader.StoreNumber, true
		default:
			field.Storage, field.Quantity = dataloader.StoreSingle, true
		}
		if width <= 1 {
			fields = append(fields, field)
			continue
		}
		for i := range width {
			field.Name = fmt.Sprintf("%s%s[%d]", prefix, port.Name, i)
			fields = append(fields, field)
		}
	}
	return fields
}

// cloneTensors copies tensors out of a request's buffers, which are reused.
func cloneTensors(tensors []protocol.Tensor) []protocol.Tensor {
	clones := make([]protocol.Tensor, len(tensors))
	for i, t := range tensors {
		clones[i] = protocol.Tensor{Datatype: t.Datatype, Shape: slices.Clone(t.Shape), Data: bytes.Clone(t.Data)}
	}
	return clones
}

func tensorBytes(tensors []protocol.Tensor) (n int) {
	for _, t := range tensors {
		n += len(t.Data)
	}
	return n
}

// appender appends fields of one record.
type appender func(fields []string, record int) []string

// tensorRows returns the appender of some tensors. It fails if a tensor does not have one entry of the declared size
// per record.
func tensorRows(ports []model.Port, tensors []protocol.Tensor, records int) (appender, error) {
	values := make([]*protocol.TensorValues, len(ports))
	for i, port := range ports {
		values[i] = tensors[i].Values()
		shape, width := tensors[i].Shape, tensorColumns(port)
		if len(shape) == 0 || shape[0] != int64(records) || (width > 0 && values[i].Len() != records*width) {
			return nil, fmt.Errorf("tensor %q: shape %v does not match %d records", port.Name, shape, records)
		}
	}
	return func(fields []string, record int) []string {
		for i, port := range ports {
			width := tensorColumns(port)
			if width == 0 {
				fields = append(fields, values[i].JSON(record))
			}
			for j := range width {
				fields = append(fields, values[i].Text(record*width+j))
			}
		}
		return fields
	}, nil
}

// tensorAppenders returns the appenders of a request's input and output tensors. They append nothing for a model that
// Weir trained.
func (t *logTable) tensorAppenders(entry *logEntry) (inputs, outputs appender, err error) {
	var ports model.Signature
	if t.model.isImported() {
		ports = *t.model.protocol.Signature()
	}
	if inputs, err = tensorRows(ports.Inputs, entry.inputs, entry.records.Count); err != nil {
		return nil, nil, err
	}
	outputs, err = tensorRows(ports.Outputs, entry.outputs, entry.records.Count)
	return inputs, outputs, err
}
