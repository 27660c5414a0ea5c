package protocol

import (
	"strconv"

	"github.com/weir-ml/weir/model"
)

// encodeV1 encodes the response in the row or column format of the request. A single output is unnamed, and several
// form an object.
func (q *Query) encodeV1(outputs []output) []byte {
	next := make([]int, len(outputs))
	if q.options.format == asColumns {
		b := appendV1Outputs([]byte(`{"outputs":`), outputs, 0, next)
		return append(q.appendUnused(b), '}')
	}
	b := []byte(`{"predictions":[`)
	for record := range int(outputs[0].shape[0]) {
		if record > 0 {
			b = append(b, ',')
		}
		b = appendV1Outputs(b, outputs, 1, next)
	}
	return append(q.appendUnused(append(b, ']')), '}')
}

// appendV1Outputs appends the next values of each output, with its shape from firstAxis on. next holds their indexes.
func appendV1Outputs(b []byte, outputs []output, firstAxis int, next []int) []byte {
	if len(outputs) > 1 {
		b = append(b, '{')
	}
	for i := range outputs {
		if i > 0 {
			b = append(b, ',')
		}
		if len(outputs) > 1 {
			b = append(appendString(b, outputs[i].name), ':')
		}
		b = outputs[i].appendNested(b, outputs[i].shape[firstAxis:], &next[i])
	}
	if len(outputs) > 1 {
		b = append(b, '}')
	}
	return b
}

// appendNested appends values as nested lists of the given shape. It starts at index *next and advances it.
func (o *output) appendNested(b []byte, shape []int64, next *int) []byte {
	if len(shape) == 0 {
		*next++
		return o.appendValue(b, *next-1)
	}
	b = append(b, '[')
	for i := range shape[0] {
		if i > 0 {
			b = append(b, ',')
		}
		b = o.appendNested(b, shape[1:], next)
	}
	return append(b, ']')
}

// encodeResults encodes a classify or regress response: each record's classes with their probabilities, or its number.
func (q *Query) encodeResults(result *Result) []byte {
	b, classes := []byte(`{"results":[`), q.model.classes
	values := result.Values
	if order := q.model.classOrder; order != nil {
		classes, values = reorder(classes, order, 1), reorder(values, order, 1)
	}
	for i, x := range values {
		if i > 0 {
			b = append(b, ',')
		}
		if len(classes) == 0 {
			b = appendFloat(b, float64(x), 32)
			continue
		}
		class := i % len(classes)
		if class == 0 {
			b = append(b, '[')
		}
		b = append(append(append(b, '['), classes[class].json...), ',')
		b = append(appendFloat(b, float64(x), 32), ']')
		if class == len(classes)-1 {
			b = append(b, ']')
		}
	}
	return append(q.appendUnused(append(b, ']')), '}')
}

// statusV1 returns the status of an available version, with the fields of both KServe and TensorFlow Serving.
func statusV1(name, version string) any {
	type status struct {
		Code    string `json:"error_code"`
		Message string `json:"error_message"`
	}
	type versionStatus struct {
		Version string `json:"version"`
		State   string `json:"state"`
		Status  status `json:"status"`
	}
	return struct {
		Name     string          `json:"name"`
		Ready    bool            `json:"ready"`
		Versions []versionStatus `json:"model_version_status"`
	}{name, true, []versionStatus{{version, "AVAILABLE", status{Code: "OK"}}}}
}

// metadataV1 describes a model as TensorFlow Serving does.
func (m *Model) metadataV1(name, version string) any {
	const signatureName = "serving_default"
	types := map[string]string{
		"BOOL": "DT_BOOL", "UINT8": "DT_UINT8", "UINT16": "DT_UINT16", "UINT32": "DT_UINT32", "UINT64": "DT_UINT64", "INT8": "DT_INT8", "INT16": "DT_INT16",
		"INT32": "DT_INT32", "INT64": "DT_INT64", "FP16": "DT_HALF", "BF16": "DT_BFLOAT16", "FP32": "DT_FLOAT", "FP64": "DT_DOUBLE", "BYTES": "DT_STRING",
	}
	type dimension struct {
		Size string `json:"size"`
		Name string `json:"name"`
	}
	type shape struct {
		Dimensions  []dimension `json:"dim"`
		UnknownRank bool        `json:"unknown_rank"`
	}
	type tensor struct {
		Type  string `json:"dtype"`
		Shape shape  `json:"tensor_shape"`
		Name  string `json:"name"`
	}
	describe := func(ports []model.Port) map[string]tensor {
		tensors := make(map[string]tensor, len(ports))
		for _, p := range ports {
			t := tensor{Type: types[p.Datatype], Name: p.Name}
			for _, n := range append([]int64{-1}, p.Shape...) {
				t.Shape.Dimensions = append(t.Shape.Dimensions, dimension{Size: strconv.FormatInt(n, 10)})
			}
			tensors[p.Name] = t
		}
		return tensors
	}
	return map[string]any{
		"model_spec": map[string]string{"name": name, "signature_name": "", "version": version},
		"metadata": map[string]any{"signature_def": map[string]any{"signature_def": map[string]any{signatureName: map[string]any{
			"inputs": describe(m.signature.Inputs), "outputs": describe(m.signature.Outputs), "method_name": "tensorflow/serving/predict",
		}}}},
	}
}
