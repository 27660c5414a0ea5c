package serve

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

func TestRequestLogOfAnImportedModel(t *testing.T) {
	tensor := func(datatype string, values any, shape ...int64) protocol.Tensor {
		data, err := binary.Append(nil, binary.LittleEndian, values)
		if err != nil {
			t.Fatal(err)
		}
		return protocol.Tensor{Datatype: datatype, Shape: shape, Data: data}
	}
	table, err := newLogTable(&loadedModel{protocol: protocol.New(&model.Signature{
		Inputs: []model.Port{
			{Name: "x", Datatype: "FP32", Shape: []int64{2}},
			{Name: "id", Datatype: "INT64"},
			{Name: "city", Datatype: "BYTES", Shape: []int64{1}},
			{Name: "tokens", Datatype: "INT32", Shape: []int64{-1}},
		},
		Outputs: []model.Port{{Name: "late", Datatype: "BOOL"}, {Name: "score", Datatype: "FP64"}},
	}, nil)}, "")
	if err != nil {
		t.Fatal(err)
	}
	request := &logEntry{
		logKey: logKey{version: 4}, records: model.Records{Count: 2},
		inputs: []protocol.Tensor{
			tensor("FP32", []float32{0.1, -2, float32(math.NaN()), float32(math.Inf(1))}, 2, 2), tensor("INT64", []int64{1<<62 + 1, -1}, 2),
			tensor("BYTES", []byte("\x03\x00\x00\x00007\x02\x00\x00\x00NA"), 2, 1), tensor("INT32", []int32{1, 2, 3, 4, 5, 6}, 2, 3),
		},
		outputs: []protocol.Tensor{tensor("BOOL", []bool{true, false}, 2), tensor("FP64", []float64{0.123456789012, 3}, 2)},
	}
	if err := table.add(request); err != nil {
		t.Fatal(err)
	}
	request.records.Count = 3
	if table.add(request) == nil {
		t.Error("tensors with too few records were accepted")
	}
	content, err := table.content()
	if err != nil {
		t.Fatal(err)
	}
	source, err := dataloader.NewSource([]dataloader.File{{Path: "log.parquet"}}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	open := func(context.Context, string) (dataloader.Input, error) {
		return memoryFile{bytes.NewReader(content)}, nil
	}
	columns := []string{"x[0]", "x[1]", "id", "city", "tokens", "weir_version", "weir_output_late", "weir_output_score"}
	var got []string
	err = source.Read(t.Context(), open, columns, func(fields []string, _ *dataloader.Place) error {
		got = append(got, strings.Join(fields, " "))
		return nil
	})
	want := []string{"0.1 -2 4611686018427387905 007 [1,2,3] 4 true 0.123456789012", " +Inf -1 NA [4,5,6] 4 false 3"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("records %q, %v, want %q", got, err, want)
	}
}
