package serving

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/internal/cli/output"
)

// Predictions is what a model says about some records.
type Predictions struct {
	Model        string `json:"model"`
	ModelVersion string `json:"model_version"`
	// Labels are the most probable classes, and Probabilities those of the labels.
	Labels        []string  `json:"labels,omitempty"`
	Probabilities []float32 `json:"probabilities,omitempty"`
	// Predictions are there instead if the model predicts a number.
	Predictions []float32 `json:"predictions,omitempty"`
	// Outputs are those of a model from elsewhere, by their names.
	Outputs map[string][]json.RawMessage `json:"outputs,omitempty"`
	unseenCategories
}

// tensor is one of the Open Inference Protocol.
type tensor[T any] struct {
	Data []T `json:"data,omitempty"`
}

func parsePredictions(code int, content []byte) (*Predictions, error) {
	var response struct {
		ModelName    string            `json:"model_name"`
		ModelVersion string            `json:"model_version"`
		Parameters   unseenCategories  `json:"parameters"`
		Outputs      []json.RawMessage `json:"outputs"`
		Error        string            `json:"error"`
	}
	if err := json.Unmarshal(content, &response); err != nil {
		return nil, fmt.Errorf("response is not valid JSON (HTTP %d): %w", code, err)
	}
	if code != http.StatusOK {
		return nil, errors.New(response.Error)
	}
	result := &Predictions{Model: response.ModelName, ModelVersion: response.ModelVersion, unseenCategories: response.Parameters}
	heads := make([]outputHeader, len(response.Outputs))
	for i, output := range response.Outputs {
		if err := json.Unmarshal(output, &heads[i]); err != nil {
			return nil, err
		}
	}
	areOurs := isNativeModel(heads)
	var probabilities tensor[float32]
	for i, output := range response.Outputs {
		head, err := heads[i], error(nil)
		switch {
		case !areOurs:
			err = result.addOutput(head.Name, head.Shape, output)
		case head.Name == "label":
			var labels tensor[string]
			err = json.Unmarshal(output, &labels)
			result.Labels = labels.Data
		case head.Name == "probabilities":
			err = json.Unmarshal(output, &probabilities)
		default:
			var predictions tensor[float32]
			err = json.Unmarshal(output, &predictions)
			result.Predictions = predictions.Data
		}
		if err != nil {
			return nil, fmt.Errorf("output %s: %w", head.Name, err)
		}
	}
	if result.Predictions != nil || result.Outputs != nil {
		return result, nil
	}
	if len(result.Labels) == 0 || len(probabilities.Data)%len(result.Labels) != 0 {
		return nil, fmt.Errorf("invalid response: the number of labels (%d) does not match the number of probabilities (%d)", len(result.Labels), len(probabilities.Data))
	}
	for chunk := range slices.Chunk(probabilities.Data, len(probabilities.Data)/len(result.Labels)) {
		result.Probabilities = append(result.Probabilities, slices.Max(chunk))
	}
	return result, nil
}

// outputHeader is what an answer says of an output besides its values.
type outputHeader struct {
	Name, Datatype string
	Shape          []int
}

// isNativeModel reports whether a model of Weir's own has answered: with a label and probabilities, or with one number a record.
func isNativeModel(outputs []outputHeader) bool {
	has := func(name, datatype string) bool {
		return slices.ContainsFunc(outputs, func(o outputHeader) bool { return o.Name == name && (o.Datatype == datatype || o.Datatype == "") })
	}
	switch len(outputs) {
	case 1:
		return has("prediction", "FP32") && len(outputs[0].Shape) < 2
	case 2:
		return has("label", "BYTES") && has("probabilities", "FP32")
	}
	return false
}

// addOutput takes an output of a model from elsewhere: a value for each record, or a list.
func (a *Predictions) addOutput(name string, shape []int, content []byte) error {
	var values tensor[json.RawMessage]
	if err := json.Unmarshal(content, &values); err != nil {
		return err
	}
	if a.Outputs == nil {
		a.Outputs = make(map[string][]json.RawMessage)
	}
	list := values.Data
	if len(shape) > 1 && shape[0] > 0 {
		list = nil
		for chunk := range slices.Chunk(values.Data, max(len(values.Data)/shape[0], 1)) {
			row, err := json.Marshal(chunk)
			if err != nil {
				return err
			}
			list = append(list, row)
		}
	}
	a.Outputs[name] = list
	return nil
}

func (a *Predictions) records() int {
	n := len(a.Labels) + len(a.Predictions)
	for _, list := range a.Outputs {
		return max(n, len(list)) // all have as many
	}
	return n
}

// predictionWriter prints what a model says, portion by portion, or keeps it for a format that is one document.
type predictionWriter struct {
	out      io.Writer
	format   output.Format
	all      Predictions
	versions []string
	labels   map[string]string // each once, since answers may be very many
	records  int
	width    int // of the first column
}

func (w *predictionWriter) add(a *Predictions) error {
	if w.records += a.records(); !slices.Contains(w.versions, a.ModelVersion) {
		w.versions = append(w.versions, a.ModelVersion)
	}
	w.all.Model, w.all.ModelVersion = a.Model, strings.Join(w.versions, ", ")
	w.all.unseenCategories.add(a.unseenCategories, a.records(), w.records)
	if w.format == "text" || w.format == "" {
		return w.print(a)
	}
	if w.labels == nil {
		w.labels = make(map[string]string)
	}
	for _, label := range a.Labels {
		if _, known := w.labels[label]; !known {
			w.labels[label] = label
		}
		w.all.Labels = append(w.all.Labels, w.labels[label])
	}
	w.all.Probabilities = append(w.all.Probabilities, a.Probabilities...)
	w.all.Predictions = append(w.all.Predictions, a.Predictions...)
	if a.Outputs != nil && w.all.Outputs == nil {
		w.all.Outputs = make(map[string][]json.RawMessage)
	}
	for name, list := range a.Outputs {
		w.all.Outputs[name] = append(w.all.Outputs[name], list...)
	}
	return nil
}

// print writes a line for each record, and what the columns are before the first one.
func (w *predictionWriter) print(a *Predictions) error {
	var text strings.Builder
	isFirst := w.records == a.records()
	if a.Predictions != nil {
		if isFirst {
			text.WriteString("PREDICTION\n")
		}
		for _, value := range a.Predictions {
			text.WriteString(strconv.FormatFloat(float64(value), 'g', -1, 32) + "\n")
		}
		_, err := io.WriteString(w.out, text.String())
		return err
	}
	if a.Outputs != nil {
		return w.printOutputs(a, isFirst)
	}
	const head = "LABEL"
	w.width = max(w.width, len(head))
	for _, label := range a.Labels {
		w.width = max(w.width, utf8.RuneCountInString(label))
	}
	if isFirst {
		fmt.Fprintf(&text, "%-*s  PROBABILITY\n", w.width, head)
	}
	for i, label := range a.Labels {
		fmt.Fprintf(&text, "%-*s  %.4f\n", w.width, label, a.Probabilities[i])
	}
	_, err := io.WriteString(w.out, text.String())
	return err
}

// printOutputs writes what a model from elsewhere answers, with a column for each output.
func (w *predictionWriter) printOutputs(a *Predictions, isFirst bool) error {
	names := slices.Sorted(maps.Keys(a.Outputs))
	var rows [][]string
	if isFirst {
		head := make([]string, len(names))
		for i, name := range names {
			head[i] = strings.ToUpper(output.OneLine(name))
		}
		rows = append(rows, head)
	}
	for record := range a.records() {
		row := make([]string, len(names))
		for i, name := range names {
			value := a.Outputs[name][record]
			if json.Unmarshal(value, &row[i]) != nil { // It is no text.
				row[i] = string(value)
			}
		}
		rows = append(rows, row)
	}
	return output.Table(w.out, rows)
}

// flush writes what is left to say.
func (w *predictionWriter) flush() error {
	return w.format.Write(w.out, &w.all, func(out io.Writer) error {
		if err := w.all.unseenCategories.print(out); err != nil {
			return err
		}
		version := "version "
		if len(w.versions) > 1 {
			version = "versions "
		}
		return output.Printf(out, "served by %s%s of %s\n", version, w.all.ModelVersion, w.all.Model)
	})
}

// unseenCategories says how much of what a model was asked about it has never seen in training.
type unseenCategories struct {
	// UnknownShare is that of the values of categories, and UnknownCategories names the categories that have any.
	UnknownShare      float64 `json:"unknown_share,omitempty"`
	UnknownCategories string  `json:"unknown_categories,omitempty"`
}

// add takes what an answer says about some more records, of so many in all.
func (s *unseenCategories) add(more unseenCategories, records, all int) {
	s.UnknownShare += (more.UnknownShare - s.UnknownShare) * float64(records) / float64(all)
	if more.UnknownCategories == "" || more.UnknownCategories == s.UnknownCategories {
		return
	}
	names := strings.Split(more.UnknownCategories, ", ")
	if s.UnknownCategories != "" {
		names = append(names, strings.Split(s.UnknownCategories, ", ")...)
	}
	slices.Sort(names)
	s.UnknownCategories = strings.Join(slices.Compact(names), ", ")
}

// print says so in a line, if there is anything to say.
func (s *unseenCategories) print(w io.Writer) error {
	if s.UnknownCategories == "" {
		return nil
	}
	return output.Printf(w, "%.3g %% of the categorical values were not seen in training and carry no information; affected columns: %s\n", 100*s.UnknownShare, s.UnknownCategories)
}
