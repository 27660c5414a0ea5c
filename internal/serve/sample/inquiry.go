// Package sample builds small prediction requests for users who try out a model, and decodes the responses. It is
// pure: whoever uses it asks the gateway. Start with Request.
package sample

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
)

const (
	// maxRecords is more than a person looks at. Programs ask gateways.
	maxRecords = 100
	// maxProbabilities is how many classes of each record are told.
	maxProbabilities = 100
)

// tensor is one of the Open Inference Protocol v2.
type tensor struct {
	Name     string            `json:"name"`
	Datatype string            `json:"datatype"`
	Shape    []int64           `json:"shape"`
	Data     []json.RawMessage `json:"data"`
}

// Request returns the body of a request about records, each a JSON object with values by the names of the inputs. A value that only some
// records have is missing in the others. Names that the model does not know are left out.
func Request(s *model.Signature, records []string) ([]byte, error) {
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
		isThere := false
		for _, row := range rows {
			value, has := row[port.Name]
			isThere = isThere || has
			if !has {
				value = json.RawMessage("null")
			}
			if value[0] == '"' {
				t.Datatype = model.DatatypeText
			}
			t.Data = append(t.Data, value)
		}
		for i := range t.Data {
			t.Data[i] = as(t.Datatype, t.Data[i])
		}
		if !isThere {
			continue // Whoever answers says whether that matters.
		}
		t.Shape = append(t.Shape, shapeOf(t.Data[0])...)
		tensors = append(tensors, t)
	}
	return json.Marshal(map[string][]tensor{"inputs": tensors})
}

// as returns a value as a tensor of some type has it: among texts a number is one, too. It means the same to the model.
func as(datatype string, value json.RawMessage) json.RawMessage {
	if datatype == model.DatatypeText && !strings.ContainsRune(`"[{n`, rune(value[0])) {
		return json.RawMessage(quoteJSON(string(value)))
	}
	return value
}

// shapeOf returns the lengths of lists in lists, by the first ones.
func shapeOf(value json.RawMessage) (shape []int64) {
	for {
		var list []json.RawMessage
		if value[0] != '[' || json.Unmarshal(value, &list) != nil {
			return shape
		}
		if shape = append(shape, int64(len(list))); len(list) == 0 {
			return shape
		}
		value = list[0]
	}
}

// answer is one of the same protocol.
type answer struct {
	Version    json.RawMessage `json:"model_version"`
	Parameters struct {
		Digest  string `json:"digest"`
		Unknown string `json:"unknown_categories"`
	} `json:"parameters"`
	Outputs []tensor `json:"outputs"`
	Error   string   `json:"error"`
}

// Refusal returns what an answer says that is no success.
func Refusal(body []byte) string {
	var a answer
	if json.Unmarshal(body, &a) == nil && a.Error != "" {
		return a.Error
	}
	return fmt.Sprintf("the gateway returned %.200q", body)
}

// Answer reads the answer to a request. s is the signature of the version that has answered.
func Answer(s *model.Signature, body []byte) (*weirv1.PredictResponse, error) {
	var a answer
	if err := json.Unmarshal(body, &a); err != nil {
		return nil, fmt.Errorf("invalid gateway response: %w", err)
	}
	response := &weirv1.PredictResponse{Digest: a.Parameters.Digest}
	if a.Parameters.Unknown != "" {
		response.Unknown = strings.Split(a.Parameters.Unknown, ", ")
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
			if err := add(p, s, out, out.Data[i*width:(i+1)*width]); err != nil {
				return nil, err
			}
		}
		response.Predictions = append(response.Predictions, p)
	}
	return response, nil
}

// add takes what an output has for a record.
func add(p *weirv1.Prediction, s *model.Signature, out tensor, values []json.RawMessage) (err error) {
	isOurs := s.Numbers > 0 || slices.ContainsFunc(s.Inputs, func(port model.Port) bool { return port.Kind != "" })
	switch {
	case isOurs && out.Name == model.LabelOutput && len(values) == 1:
		err = json.Unmarshal(values[0], &p.Label)
	case isOurs && out.Name == model.ProbabilitiesOutput && len(values) == len(s.Classes):
		for i, value := range values {
			c := &weirv1.ClassProbability{Name: s.Classes[i]}
			if err := json.Unmarshal(value, &c.Probability); err != nil {
				return fmt.Errorf("response output %s: %w", out.Name, err)
			}
			p.Probabilities = append(p.Probabilities, c)
		}
		slices.SortStableFunc(p.Probabilities, func(a, b *weirv1.ClassProbability) int { return cmp.Compare(b.Probability, a.Probability) })
		p.Probabilities = p.Probabilities[:min(len(p.Probabilities), maxProbabilities)]
	case isOurs && out.Name == model.PredictionOutput && len(values) == 1:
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
