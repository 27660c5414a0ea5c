package protocol

import (
	"maps"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
)

// decodeGRPC reads a ModelInferRequest.
func (q *Query) decodeGRPC(body []byte) error {
	r := new(inferencev2.ModelInferRequest)
	if err := proto.Unmarshal(body, r); err != nil {
		return Errorf(codeBadRequest, "the request is not a valid protocol message: %v", err)
	}
	inputs, raw := r.GetInputs(), r.GetRawInputContents()
	q.options.id, q.options.format = r.GetId(), asTyped
	if len(raw) > 0 {
		q.options.format = asRaw
	}
	if p := r.GetParameters()[parameterExplain]; p != nil {
		if _, isBool := p.ParameterChoice.(*inferencev2.InferParameter_BoolParam); !isBool {
			return Errorf(codeBadRequest, "parameter explain must be a bool_param")
		}
		q.options.explain = p.GetBoolParam()
	}
	if err := q.options.top.readGRPC(r.GetParameters()); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(r.GetParameters())) {
		q.options.noteParameter(name)
	}
	for _, output := range r.GetOutputs() {
		w := outputRequest{name: output.GetName(), classes: int(output.GetParameters()["classification"].GetInt64Param())}
		q.options.outputs = append(q.options.outputs, w)
	}
	if len(raw) > 0 && len(raw) != len(inputs) {
		return Errorf(codeBadRequest, "the request has %d inputs and %d raw_input_contents", len(inputs), len(raw))
	}
	for i, input := range inputs {
		h := tensorHead{name: input.GetName(), datatype: input.GetDatatype(), shape: input.GetShape()}
		if coding := input.GetParameters()["content_type"].GetStringParam(); coding == codingJSON || coding == codingBase64 {
			h.coding = coding
		}
		t, elements, err := q.openInput(&h)
		if sole := q.soleInput(); err == nil && t == nil && len(inputs) == 1 && sole != nil {
			t, elements, err = q.openInput(sole)
		}
		if err != nil {
			return err
		}
		contents := contentsOf(input.GetContents())
		switch {
		case t == nil:
		case len(raw) > 0 && contents.length > 0:
			err = Errorf(codeBadRequest, "input %q must be in either contents or raw_input_contents, not both", h.name)
		case len(raw) > 0:
			err = q.readRaw(t, h.datatype, raw[i], elements)
		case contents.length != elements:
			err = errCount(h.name, contents.length, elements)
		case len(input.GetContents().GetFp32Contents()) > 0 && !t.isString && !t.isImported:
			t.numbers = append(t.numbers, input.GetContents().GetFp32Contents()...)
		default:
			for i := range elements {
				v := contents.at(i)
				if err := q.add(t, &v); err != nil {
					return t.valueError(i, err)
				}
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// contents gives uniform access to the values in an InferTensorContents.
type contents struct {
	length int
	at     func(i int) value
}

// contentsOf selects the first non-empty field. A valid tensor uses only one.
func contentsOf(c *inferencev2.InferTensorContents) contents {
	switch {
	case len(c.GetFp32Contents()) > 0:
		return contents{len(c.GetFp32Contents()), func(i int) value { return value{kind: kindFloat, bits: 32, float: float64(c.GetFp32Contents()[i])} }}
	case len(c.GetBytesContents()) > 0:
		return contents{len(c.GetBytesContents()), func(i int) value { return value{kind: kindString, text: c.GetBytesContents()[i]} }}
	case len(c.GetFp64Contents()) > 0:
		return contents{len(c.GetFp64Contents()), func(i int) value { return value{kind: kindFloat, bits: 64, float: c.GetFp64Contents()[i]} }}
	case len(c.GetInt64Contents()) > 0:
		return contents{len(c.GetInt64Contents()), func(i int) value { return intValue(c.GetInt64Contents()[i]) }}
	case len(c.GetIntContents()) > 0:
		return contents{len(c.GetIntContents()), func(i int) value { return intValue(int64(c.GetIntContents()[i])) }}
	case len(c.GetUintContents()) > 0:
		return contents{len(c.GetUintContents()), func(i int) value { return value{kind: kindInt, intBits: uint64(c.GetUintContents()[i])} }}
	case len(c.GetUint64Contents()) > 0:
		return contents{len(c.GetUint64Contents()), func(i int) value { return value{kind: kindInt, intBits: c.GetUint64Contents()[i]} }}
	}
	return contents{len(c.GetBoolContents()), func(i int) value { return value{kind: kindBool, boolean: c.GetBoolContents()[i]} }}
}

// encodeGRPC returns a ModelInferResponse.
func (q *Query) encodeGRPC(r *Request, result *Result, outputs []output) []byte {
	response := &inferencev2.ModelInferResponse{
		ModelName: r.Deployment, ModelVersion: strconv.FormatUint(r.Version.GetVersion(), 10), Id: q.options.id,
		Parameters: make(map[string]*inferencev2.InferParameter),
	}
	text := func(text string) *inferencev2.InferParameter {
		return &inferencev2.InferParameter{ParameterChoice: &inferencev2.InferParameter_StringParam{StringParam: text}}
	}
	if digest := r.Version.GetDigest(); digest != "" {
		response.Parameters[parameterDigest] = text(digest)
	}
	if point := r.Version.GetPoint(); point != "" {
		response.Parameters[parameterCheckpoint] = text(point)
	}
	if r.Prediction != "" {
		response.Parameters[parameterPrediction] = text(r.Prediction)
	}
	for _, list := range q.nameLists(result) {
		response.Parameters[list.name] = text(list.json)
	}
	if share, categories := q.model.unknown(&result.Unknown); share > 0 {
		response.Parameters[parameterUnknownShare] = &inferencev2.InferParameter{ParameterChoice: &inferencev2.InferParameter_DoubleParam{DoubleParam: share}}
		response.Parameters[parameterUnknownCategories] = text(categories)
	}
	for i := range outputs {
		o := &outputs[i]
		tensor := &inferencev2.ModelInferResponse_InferOutputTensor{Name: o.name, Datatype: o.datatype, Shape: o.shape}
		// The response uses the same encoding as the request.
		if q.options.format == asRaw {
			response.RawOutputContents = append(response.RawOutputContents, o.appendRaw(make([]byte, 0, o.rawBytes())))
		} else {
			tensor.Contents = o.contents()
		}
		response.Outputs = append(response.Outputs, tensor)
	}
	content, err := proto.MarshalOptions{Deterministic: true}.Marshal(response)
	if err != nil {
		panic(err) // All strings are valid UTF-8: they come from the model or from a parsed message.
	}
	return content
}

// contents returns the values in the InferTensorContents field for their datatype.
func (o *output) contents() *inferencev2.InferTensorContents {
	c := &inferencev2.InferTensorContents{Fp32Contents: o.floats}
	for _, index := range o.labels {
		c.BytesContents = append(c.BytesContents, []byte(o.classes[index].name))
	}
	for _, word := range o.strings {
		c.BytesContents = append(c.BytesContents, []byte(word))
	}
	if len(o.data) == 0 {
		return c
	}
	d := datatypes[o.datatype]
	for data := o.data; len(data) > 0; data = data[d.size:] {
		v := d.read(data)
		switch o.datatype {
		case "BOOL":
			c.BoolContents = append(c.BoolContents, v.boolean)
		case "INT8", "INT16", "INT32":
			c.IntContents = append(c.IntContents, int32(v.intBits))
		case "INT64":
			c.Int64Contents = append(c.Int64Contents, int64(v.intBits))
		case "UINT8", "UINT16", "UINT32":
			c.UintContents = append(c.UintContents, uint32(v.intBits))
		case "UINT64":
			c.Uint64Contents = append(c.Uint64Contents, v.intBits)
		case "FP64":
			c.Fp64Contents = append(c.Fp64Contents, v.float)
		default:
			c.Fp32Contents = append(c.Fp32Contents, float32(v.float))
		}
	}
	return c
}
