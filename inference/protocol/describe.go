package protocol

import (
	"encoding/json"
	"fmt"
	"strconv"

	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	"github.com/weir-ml/weir/model"
)

// Platform is reported as the platform of every model and as the name of the server.
const Platform = "weir"

// tensorMetadata describes an input or output. A dimension of -1 is variable.
type tensorMetadata struct {
	Name       string            `json:"name"`
	Datatype   string            `json:"datatype"`
	Shape      []int64           `json:"shape"`
	Parameters *tensorParameters `json:"parameters,omitempty"`
}

// tensorParameters holds Weir's extensions to the tensor metadata.
type tensorParameters struct {
	// Columns names the numeric features in order. Each may also be sent as a separate tensor.
	Columns []string `json:"columns,omitempty"`
	// Optional names the features that may be missing.
	Optional []string `json:"optional,omitempty"`
	// Classes names the classes in the order of the probabilities.
	Classes []string `json:"classes,omitempty"`
	// Labels names independent scores in order: the labels of a multi-label model, or regression targets.
	Labels []string `json:"labels,omitempty"`
	// MissingValues lists the strings that marked a missing number in the training data. Requests use null or NaN.
	MissingValues []string `json:"missing_values,omitempty"`
	// Kind specifies how a string input is interpreted.
	Kind model.Kind `json:"kind,omitempty"`
	// Separator is the separator of a list that is sent as one string.
	Separator string `json:"separator,omitempty"`
	// Catalog marks the input that names a catalog item. A request with the "top" parameter omits this input to search
	// the model's catalog.
	Catalog bool `json:"catalog,omitempty"`
	// Verbatim marks a string input that the model receives unchanged, so a client must not trim or normalize it.
	Verbatim bool `json:"verbatim,omitempty"`
}

// inputs describes the most compact request: one tensor for all numeric features, and one for each other column.
func (m *Model) inputs() []tensorMetadata {
	var inputs []tensorMetadata
	n := m.public.Numbers
	if n > 0 {
		p := &tensorParameters{MissingValues: m.markers.InNumbers()}
		for _, port := range m.public.Inputs[:n] {
			p.Columns = append(p.Columns, port.Name)
			if port.Optional {
				p.Optional = append(p.Optional, port.Name)
			}
		}
		datatype := m.public.Inputs[0].Datatype
		if m.packed.isSplit && datatype != model.DatatypeFloat {
			datatype = "FP64" // The columns can have different types, and this one converts to all of them.
		}
		inputs = append(inputs, tensorMetadata{model.FeaturesInput, datatype, []int64{-1, int64(n)}, p})
	}
	for _, port := range m.public.Inputs[n:] {
		t := describePort(port)
		if port.Kind != "" {
			t.Parameters = &tensorParameters{Kind: port.Kind, Catalog: port.Name == m.catalogInput}
			if port.Kind == model.KindList && !m.isImported {
				t.Parameters.Separator = model.ListSeparators(m.predictor.Categories)[port.Name]
			}
			if port.Datatype == model.DatatypeFloat && !m.isImported { // A layout has moved it out of the features.
				t.Parameters.MissingValues = m.markers.InNumbers()
			}
		}
		if m.isImported && port.Datatype == model.DatatypeText {
			t.Parameters = &tensorParameters{Kind: port.Kind, Verbatim: true}
		}
		inputs = append(inputs, t)
	}
	return inputs
}

func (m *Model) outputs() []tensorMetadata {
	outputs := make([]tensorMetadata, len(m.public.Outputs))
	for i, port := range m.public.Outputs {
		outputs[i] = describePort(port)
		if n := len(port.Shape); n > 0 && len(m.public.Classes) > 0 && port.Shape[n-1] == int64(len(m.public.Classes)) {
			outputs[i].Parameters = &tensorParameters{Classes: m.public.Classes}
		} else if labels := m.public.LabelsOf(port); labels != nil {
			outputs[i].Parameters = &tensorParameters{Labels: labels}
		}
	}
	return outputs
}

func describePort(p model.Port) tensorMetadata {
	return tensorMetadata{Name: p.Name, Datatype: p.Datatype, Shape: append([]int64{-1}, p.Shape...)}
}

// Describe responds to a request for the model's metadata, configuration or status, in any protocol. It returns nil for
// other requests. versions lists the available versions, including the requested one.
func (m *Model) Describe(r *Request, versions []string) *Answer {
	version := strconv.FormatUint(r.Version.GetVersion(), 10)
	if r.Protocol == GRPC {
		switch r.Path {
		case "ModelMetadata":
			return ProtoResponse(&inferencev2.ModelMetadataResponse{
				Name: r.Deployment, Versions: versions, Platform: Platform, Inputs: grpcMetadata(m.inputs()), Outputs: grpcMetadata(m.outputs()),
			})
		case "ModelConfig":
			return ProtoResponse(m.grpcConfig(r.Deployment))
		}
		return nil
	}
	switch r.Path {
	case PathMetadata:
		return JSONResponse(struct {
			Name     string           `json:"name"`
			Versions []string         `json:"versions"`
			Platform string           `json:"platform"`
			Inputs   []tensorMetadata `json:"inputs"`
			Outputs  []tensorMetadata `json:"outputs"`
		}{r.Deployment, versions, Platform, m.inputs(), m.outputs()})
	case PathConfig:
		return JSONResponse(m.configuration(r.Deployment))
	case PathStatusV1:
		return JSONResponse(statusV1(r.Deployment, version))
	case PathMetadataV1:
		return JSONResponse(m.metadataV1(r.Deployment, version))
	}
	return nil
}

// JSONResponse returns a 200 response with value as JSON. It panics if value cannot be marshaled.
func JSONResponse(value any) *Answer {
	content, err := json.Marshal(value)
	if err != nil {
		panic(fmt.Sprintf("protocol: marshal response: %v", err))
	}
	return &Answer{Code: codeOK, Header: Header{ContentType: contentJSON, JSONBytes: -1}, Body: content}
}

// ProtoResponse returns a successful gRPC response. It panics if message cannot be marshaled.
func ProtoResponse(message proto.Message) *Answer {
	content, err := proto.MarshalOptions{Deterministic: true}.Marshal(message)
	if err != nil {
		panic(fmt.Sprintf("protocol: marshal response: %v", err))
	}
	return &Answer{Code: codeOK, Header: Header{ContentType: contentGRPC, JSONBytes: -1}, Body: content}
}

func grpcMetadata(tensors []tensorMetadata) []*inferencev2.ModelMetadataResponse_TensorMetadata {
	list := make([]*inferencev2.ModelMetadataResponse_TensorMetadata, len(tensors))
	for i, t := range tensors {
		list[i] = &inferencev2.ModelMetadataResponse_TensorMetadata{Name: t.Name, Datatype: t.Datatype, Shape: t.Shape}
	}
	return list
}

// configuration is a model configuration in Triton's format.
type configuration struct {
	Name     string `json:"name"`
	Platform string `json:"platform"`
	Backend  string `json:"backend"`
	// MaxBatchSize is always 0, because the shapes include the batch dimension.
	MaxBatchSize int                      `json:"max_batch_size"`
	Input        []tensorConfiguration    `json:"input"`
	Output       []tensorConfiguration    `json:"output"`
	Parameters   map[string]textParameter `json:"parameters,omitempty"`
}

type tensorConfiguration struct {
	Name string  `json:"name"`
	Type string  `json:"data_type"`
	Dims []int64 `json:"dims"`
}

type textParameter struct {
	Text string `json:"string_value"`
}

func (m *Model) configuration(name string) configuration {
	c := configuration{
		Name: name, Platform: Platform, Backend: Platform, Input: configureTensors(m.inputs()), Output: configureTensors(m.outputs()),
		Parameters: make(map[string]textParameter),
	}
	list := func(names []string) textParameter {
		content, err := json.Marshal(names)
		if err != nil {
			panic(err) // strings always marshal
		}
		return textParameter{string(content)}
	}
	if m.public.Numbers > 0 {
		c.Parameters["columns"] = list(m.inputs()[0].Parameters.Columns)
	}
	if len(m.public.Classes) > 0 {
		c.Parameters["classes"] = list(m.public.Classes)
	}
	return c
}

func configureTensors(tensors []tensorMetadata) []tensorConfiguration {
	list := make([]tensorConfiguration, len(tensors))
	for i, t := range tensors {
		name := "TYPE_" + t.Datatype
		if t.Datatype == model.DatatypeText {
			name = "TYPE_STRING"
		}
		list[i] = tensorConfiguration{t.Name, name, t.Shape}
	}
	return list
}

func (m *Model) grpcConfig(name string) *inferencev2.ModelConfigResponse {
	c := m.configuration(name)
	config := &inferencev2.ModelConfig{Name: c.Name, Platform: c.Platform, Backend: c.Backend, Parameters: make(map[string]*inferencev2.ModelParameter)}
	dataType := func(t tensorConfiguration) inferencev2.DataType {
		return inferencev2.DataType(inferencev2.DataType_value[t.Type])
	}
	for _, t := range c.Input {
		config.Input = append(config.Input, &inferencev2.ModelInput{Name: t.Name, DataType: dataType(t), Dims: t.Dims})
	}
	for _, t := range c.Output {
		config.Output = append(config.Output, &inferencev2.ModelOutput{Name: t.Name, DataType: dataType(t), Dims: t.Dims})
	}
	for name, p := range c.Parameters {
		config.Parameters[name] = &inferencev2.ModelParameter{StringValue: p.Text}
	}
	return &inferencev2.ModelConfigResponse{Config: config}
}
