package feedback

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	"github.com/weir-ml/weir/inference/protocol"
)

// tensor is one output of a response. It has either numbers or strings.
type tensor struct {
	name    string
	records int
	numbers []float64
	strings []string
}

// maxResponseBytes bounds the decompressed size of a response that is compared.
const maxResponseBytes = 16 << 20

var errUnsupportedFormat = errors.New("cannot compare the responses: unsupported response format")

// tensors decodes the outputs of a response.
func (r *Response) tensors() ([]tensor, error) {
	body, text := r.Body, r.JSONBytes
	switch strings.ToLower(r.ContentEncoding) {
	case "", "identity":
	case "gzip", "x-gzip":
		decompressed, err := gzip.NewReader(bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		if body, err = io.ReadAll(io.LimitReader(decompressed, maxResponseBytes)); err != nil {
			return nil, err
		}
	default:
		return nil, errUnsupportedFormat
	}
	if r.GRPC {
		return fromMessage(body)
	}
	if text < 0 || text > len(body) {
		text = len(body)
	}
	return fromJSON(body[:text], body[text:])
}

func fromJSON(text, rest []byte) ([]tensor, error) {
	var response struct {
		Outputs []struct {
			Name, Datatype string
			Shape          []int64
			Data           any
			Parameters     struct {
				Size *int `json:"binary_data_size"`
			}
		}
	}
	if json.Unmarshal(text, &response) != nil || len(response.Outputs) == 0 {
		return fromV1(text)
	}
	var all []tensor
	for _, output := range response.Outputs {
		t := tensor{name: output.Name, records: firstDimension(output.Shape)}
		if size := output.Parameters.Size; size != nil {
			if *size < 0 || *size > len(rest) {
				return nil, errors.New("the response is shorter than its declared length")
			}
			if err := t.addRaw(output.Datatype, rest[:*size]); err != nil {
				return nil, err
			}
			rest = rest[*size:]
		} else if err := t.addJSON(output.Data); err != nil {
			return nil, err
		}
		all = append(all, t)
	}
	return all, nil
}

// fromV1 decodes the response of :predict, which has rows or columns, or of the plain JSON endpoint, which has rows. If a
// :predict response has only one output, that output is unnamed.
func fromV1(text []byte) ([]tensor, error) {
	var response struct {
		Predictions, Results, Items []any
		Outputs                     any
	}
	if err := json.Unmarshal(text, &response); err != nil {
		return nil, err
	}
	columns := make(map[string][]any)
	if response.Outputs != nil {
		for name, column := range byName(response.Outputs) {
			columns[name], _ = column.([]any)
		}
	}
	for _, row := range slices.Concat(response.Predictions, response.Results, response.Items) {
		for name, value := range byName(row) {
			columns[name] = append(columns[name], value)
		}
	}
	if response.Results != nil {
		delete(columns, "explanation")
	}
	if len(columns) == 0 {
		return nil, errUnsupportedFormat
	}
	if columns[protocol.ContributionsOutput] != nil { // An explanation is not a prediction.
		delete(columns, protocol.ContributionsOutput)
		delete(columns, protocol.BiasOutput)
	}
	var all []tensor
	for _, name := range slices.Sorted(maps.Keys(columns)) {
		t := tensor{name: name, records: len(columns[name])}
		if err := t.addJSON(columns[name]); err != nil {
			return nil, err
		}
		all = append(all, t)
	}
	return all, nil
}

func byName(outputs any) map[string]any {
	if named, ok := outputs.(map[string]any); ok {
		return named
	}
	return map[string]any{"": outputs}
}

func firstDimension(shape []int64) int {
	if len(shape) == 0 {
		return 0
	}
	return int(shape[0])
}

// addJSON appends decoded JSON values, flattening nested lists.
func (t *tensor) addJSON(data any) error {
	switch v := data.(type) {
	case []any:
		for _, element := range v {
			if err := t.addJSON(element); err != nil {
				return err
			}
		}
	case map[string]any: // probabilities by class
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if err := t.addJSON(v[name]); err != nil {
				return err
			}
		}
	case float64:
		t.numbers = append(t.numbers, v)
	case string:
		t.strings = append(t.strings, v)
	case bool:
		t.strings = append(t.strings, fmt.Sprint(v))
	case nil:
		t.numbers = append(t.numbers, math.NaN())
	default:
		return errUnsupportedFormat
	}
	return nil
}

// addRaw appends values in the binary format: little-endian numbers or length-prefixed strings.
func (t *tensor) addRaw(datatype string, b []byte) error {
	if datatype == "BYTES" {
		for len(b) > 0 {
			if len(b) < 4 || uint64(binary.LittleEndian.Uint32(b)) > uint64(len(b)-4) {
				return errors.New("corrupt BYTES tensor: a string is shorter than its declared length")
			}
			end := 4 + int(binary.LittleEndian.Uint32(b))
			t.strings, b = append(t.strings, string(b[4:end])), b[end:]
		}
		return nil
	}
	size, read := elementDecoder(datatype)
	if size == 0 {
		return errUnsupportedFormat
	}
	for ; len(b) >= size; b = b[size:] {
		t.numbers = append(t.numbers, read(b))
	}
	return nil
}

// elementDecoder returns the element size and decoder of a numeric datatype. The size is 0 for an unsupported type.
func elementDecoder(datatype string) (size int, read func([]byte) float64) {
	le := binary.LittleEndian
	switch datatype {
	case "FP32":
		return 4, func(b []byte) float64 { return float64(math.Float32frombits(le.Uint32(b))) }
	case "FP64":
		return 8, func(b []byte) float64 { return math.Float64frombits(le.Uint64(b)) }
	case "INT64":
		return 8, func(b []byte) float64 { return float64(int64(le.Uint64(b))) }
	case "UINT64":
		return 8, func(b []byte) float64 { return float64(le.Uint64(b)) }
	case "INT32":
		return 4, func(b []byte) float64 { return float64(int32(le.Uint32(b))) }
	case "UINT32":
		return 4, func(b []byte) float64 { return float64(le.Uint32(b)) }
	case "INT16":
		return 2, func(b []byte) float64 { return float64(int16(le.Uint16(b))) }
	case "UINT16":
		return 2, func(b []byte) float64 { return float64(le.Uint16(b)) }
	case "INT8":
		return 1, func(b []byte) float64 { return float64(int8(b[0])) }
	case "UINT8", "BOOL":
		return 1, func(b []byte) float64 { return float64(b[0]) }
	}
	return 0, nil
}

func fromMessage(body []byte) ([]tensor, error) {
	response := &inferencev2.ModelInferResponse{}
	if err := proto.Unmarshal(body, response); err != nil {
		return nil, err
	}
	if len(response.Outputs) == 0 {
		return nil, errUnsupportedFormat
	}
	var all []tensor
	for i, output := range response.Outputs {
		t := tensor{name: output.Name, records: firstDimension(output.Shape)}
		if i < len(response.RawOutputContents) {
			if err := t.addRaw(output.Datatype, response.RawOutputContents[i]); err != nil {
				return nil, err
			}
			all = append(all, t)
			continue
		}
		c := output.GetContents()
		for _, text := range c.GetBytesContents() {
			t.strings = append(t.strings, string(text))
		}
		addNumbers(&t, c.GetFp32Contents())
		addNumbers(&t, c.GetFp64Contents())
		addNumbers(&t, c.GetIntContents())
		addNumbers(&t, c.GetInt64Contents())
		addNumbers(&t, c.GetUintContents())
		addNumbers(&t, c.GetUint64Contents())
		all = append(all, t)
	}
	return all, nil
}

func addNumbers[T int32 | int64 | uint32 | uint64 | float32 | float64](t *tensor, values []T) {
	for _, v := range values {
		t.numbers = append(t.numbers, float64(v))
	}
}
