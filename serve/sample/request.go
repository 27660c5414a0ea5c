// Package sample builds small prediction requests for users who try out a model, and decodes the responses. It does no
// I/O: the caller sends the request to a gateway. Start with Request.
package sample

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
)

const (
	// maxRecords is ample for interactive use. Programs call gateways directly.
	maxRecords = 100
	// maxProbabilities is the number of classes that are returned per record.
	maxProbabilities = 100
)

// tensor is a tensor of the Open Inference Protocol v2.
type tensor struct {
	Name     string            `json:"name"`
	Datatype string            `json:"datatype"`
	Shape    []int64           `json:"shape"`
	Data     []json.RawMessage `json:"data"`
}

// Parameters are the parameters of a request.
type Parameters struct {
	Explain bool   `json:"explain,omitempty"`
	Top     uint32 `json:"top,omitempty"`
}

// Request builds a request body from records, each a JSON object keyed by input name. An input that only some records
// have is null in the others. Names that the model lacks are ignored.
func Request(s *model.Signature, records []string, parameters Parameters) ([]byte, error) {
	if len(records) == 0 || len(records) > maxRecords {
		return nil, fmt.Errorf("expected 1 to %d records, got %d; send larger batches directly to a gateway", maxRecords, len(records))
	}
	rows := make([]map[string]json.RawMessage, len(records))
	for i, record := range records {
		if err := json.Unmarshal([]byte(record), &rows[i]); err != nil || rows[i] == nil {
			return nil, fmt.Errorf(`record %d must be an object such as {"rooms": 3}, got %.100s`, i+1, record)
		}
	}
	tensors := []tensor{}
	for _, port := range s.Inputs {
		t := tensor{Name: port.Name, Datatype: port.Datatype, Shape: []int64{int64(len(rows))}}
		found := false
		for _, row := range rows {
			value, ok := row[port.Name]
			found = found || ok
			if !ok {
				value = json.RawMessage("null")
			}
			if port.Kind == model.KindJSON {
				value = json.RawMessage(QuoteJSON(string(value)))
			}
			if value[0] == '"' {
				t.Datatype = model.DatatypeText
			}
			t.Data = append(t.Data, value)
		}
		for i := range t.Data {
			t.Data[i] = coerce(t.Datatype, t.Data[i])
		}
		if !found {
			continue // The server reports an error if the input is required.
		}
		t.Shape = append(t.Shape, shapeOf(t.Data[0])...)
		tensors = append(tensors, t)
	}
	body := map[string]any{"inputs": tensors}
	if parameters != (Parameters{}) {
		body["parameters"] = parameters
	}
	return json.Marshal(body)
}

// coerce quotes a number or boolean for a string tensor. The model decodes both forms identically.
func coerce(datatype string, value json.RawMessage) json.RawMessage {
	if datatype == model.DatatypeText && !strings.ContainsRune(`"[{n`, rune(value[0])) {
		return json.RawMessage(QuoteJSON(string(value)))
	}
	return value
}

// shapeOf returns the lengths of nested lists, following first elements.
func shapeOf(value json.RawMessage) (shape []int64) {
	for {
		var list []json.RawMessage
		if value[0] != '[' || json.Unmarshal(value, &list) != nil {
			return shape
		}
		shape = append(shape, int64(len(list)))
		if len(list) == 0 {
			return shape
		}
		value = list[0]
	}
}

// inferResponse is a response of the Open Inference Protocol v2.
type inferResponse struct {
	Version    json.RawMessage `json:"model_version"`
	Parameters struct {
		Digest  string `json:"digest"`
		Unknown string `json:"unknown_categories"`
		// These fields are JSON lists. Classes is set if the deployment's class order differs from the version's.
		Classes          string `json:"classes"`
		ExplainedColumns string `json:"explained_columns"`
		ExplainedClasses string `json:"explained_classes"`
	} `json:"parameters"`
	Outputs []tensor `json:"outputs"`
	Error   string   `json:"error"`
}

// ErrorMessage extracts the message from an error response.
func ErrorMessage(body []byte) string {
	var response inferResponse
	if json.Unmarshal(body, &response) == nil && response.Error != "" {
		return response.Error
	}
	return fmt.Sprintf("the gateway returned %.200q", body)
}

// ParseResponse decodes a successful response. s is the signature of the version that served it.
func ParseResponse(s *model.Signature, body []byte) (*weirv1.PredictResponse, error) {
	var a inferResponse
	if err := json.Unmarshal(body, &a); err != nil {
		return nil, fmt.Errorf("invalid gateway response: %w", err)
	}
	response := &weirv1.PredictResponse{Digest: a.Parameters.Digest}
	if a.Parameters.Unknown != "" {
		response.Unknown = strings.Split(a.Parameters.Unknown, ", ")
	}
	if a.Parameters.Classes != "" {
		arranged := *s
		arranged.Classes, s = nil, &arranged
		if json.Unmarshal([]byte(a.Parameters.Classes), &arranged.Classes) != nil {
			return nil, errors.New("invalid gateway response: the parameter classes is not a list")
		}
	}
	explanation, err := a.takeExplanation()
	if err != nil {
		return nil, err
	}
	if len(a.Outputs) == 0 || len(a.Outputs[0].Shape) == 0 {
		return nil, errors.New("the gateway response has no outputs")
	}
	records := int(a.Outputs[0].Shape[0])
	for _, out := range a.Outputs {
		if len(out.Shape) == 0 || int(out.Shape[0]) != records || records == 0 || len(out.Data)%records != 0 {
			return nil, fmt.Errorf("invalid gateway response: output %s has %d values, which cannot be split into %d records", out.Name, len(out.Data), records)
		}
	}
	for i := range records {
		p := &weirv1.Prediction{}
		for _, out := range a.Outputs {
			width := len(out.Data) / records
			if err := addOutput(p, s, out, out.Data[i*width:(i+1)*width]); err != nil {
				return nil, err
			}
		}
		if explanation != nil {
			p.Explanation = explanation.Of(i, p.Label)
		}
		response.Predictions = append(response.Predictions, p)
	}
	return response, nil
}

// addOutput adds one record's values of an output to p.
func addOutput(p *weirv1.Prediction, s *model.Signature, out tensor, values []json.RawMessage) (err error) {
	isNative := s.Numbers > 0 || slices.ContainsFunc(s.Inputs, func(port model.Port) bool { return port.Kind != "" })
	switch {
	case isNative && out.Name == model.LabelOutput && len(values) == 1 && values[0][0] == '"':
		err = json.Unmarshal(values[0], &p.Label)
	case isNative && out.Name == model.ProbabilitiesOutput && len(values) == len(s.Classes):
		for i, value := range values {
			c := &weirv1.ClassProbability{Name: s.Classes[i]}
			if err := json.Unmarshal(value, &c.Probability); err != nil {
				return fmt.Errorf("response output %s: %w", out.Name, err)
			}
			p.Probabilities = append(p.Probabilities, c)
		}
		slices.SortStableFunc(p.Probabilities, func(a, b *weirv1.ClassProbability) int { return cmp.Compare(b.Probability, a.Probability) })
		p.Probabilities = p.Probabilities[:min(len(p.Probabilities), maxProbabilities)]
	case isNative && out.Name == model.PredictionOutput && len(values) == 1:
		p.Value = new(float64)
		err = json.Unmarshal(values[0], p.Value)
	default:
		value := []byte(values[0])
		if len(out.Shape) > 1 {
			value, err = json.Marshal(values)
		}
		if p.Outputs == nil {
			p.Outputs = make(map[string]string)
		}
		p.Outputs[out.Name] = string(value)
	}
	if err != nil {
		return fmt.Errorf("response output %s: %w", out.Name, err)
	}
	return nil
}

// ModelPath returns the gateway URL path of a model: "digits", "digits@3" or "digits@champion".
func ModelPath(name string) string {
	name, version, hasVersion := strings.Cut(name, "@")
	if !hasVersion {
		return "/v2/models/" + url.PathEscape(name)
	}
	return "/v2/models/" + url.PathEscape(name) + "/versions/" + url.PathEscape(version)
}
