package serving

import (
	"bytes"
	"cmp"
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

	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/serve/sample"
)

// Predictions holds a model's predictions for a sequence of records.
type Predictions struct {
	Model        string `json:"model"`
	ModelVersion string `json:"model_version"`
	// Labels are the predicted classes, and Probabilities are their probabilities.
	Labels        []string  `json:"labels,omitempty"`
	Probabilities []float32 `json:"probabilities,omitempty"`
	// Predictions is set instead for a regression model.
	Predictions []float32 `json:"predictions,omitempty"`
	// Outputs is set instead for an imported model. It holds one value per record, by output name.
	Outputs map[string][]json.RawMessage `json:"outputs,omitempty"`
	// Explanations has one entry per record, if they were requested.
	Explanations []explanation `json:"explanations,omitempty"`
	unseenCategories
}

// tensor holds the data of an Open Inference Protocol tensor.
type tensor[T any] struct {
	Data []T `json:"data,omitempty"`
}

func parsePredictions(code int, content []byte) (*Predictions, error) {
	if code != http.StatusOK || !bytes.Contains(content, []byte(`"explained_columns":`)) {
		return parseOutputs(code, content, 0)
	}
	all, err := sample.ParseExplanation(content)
	if err != nil || all == nil {
		return nil, cmp.Or(err, errors.New("invalid response: the explanation has no columns"))
	}
	p, err := parseOutputs(code, content, 2)
	if err == nil {
		p.addExplanations(all)
	}
	return p, err
}

// parseOutputs decodes a response without its last numSkipped outputs.
func parseOutputs(code int, content []byte, numSkipped int) (*Predictions, error) {
	var response struct {
		ModelName    string `json:"model_name"`
		ModelVersion string `json:"model_version"`
		Parameters   struct {
			unseenCategories
			Classes string `json:"classes"`
		} `json:"parameters"`
		Outputs []json.RawMessage `json:"outputs"`
		Error   string            `json:"error"`
	}
	if err := json.Unmarshal(content, &response); err != nil {
		return nil, fmt.Errorf("response is not valid JSON (HTTP %d): %w", code, err)
	}
	if code != http.StatusOK {
		return nil, errors.New(response.Error)
	}
	result := &Predictions{Model: response.ModelName, ModelVersion: response.ModelVersion, unseenCategories: response.Parameters.unseenCategories}
	response.Outputs = response.Outputs[:len(response.Outputs)-numSkipped]
	headers := make([]outputHeader, len(response.Outputs))
	for i, output := range response.Outputs {
		if err := json.Unmarshal(output, &headers[i]); err != nil {
			return nil, err
		}
	}
	native := isNativeModel(headers)
	var probabilities tensor[float32]
	for i, output := range response.Outputs {
		header, err := headers[i], error(nil)
		switch {
		case !native:
			err = result.addOutput(header.Name, header.Shape, output)
		case header.Name == "label":
			var labels tensor[string]
			err = json.Unmarshal(output, &labels)
			result.Labels = labels.Data
		case header.Name == "probabilities":
			err = json.Unmarshal(output, &probabilities)
		default:
			var predictions tensor[float32]
			err = json.Unmarshal(output, &predictions)
			result.Predictions = predictions.Data
		}
		if err != nil {
			return nil, fmt.Errorf("output %s: %w", header.Name, err)
		}
	}
	if result.Predictions != nil || result.Outputs != nil {
		return result, nil
	}
	if len(result.Labels) == 0 || len(probabilities.Data)%len(result.Labels) != 0 {
		return nil, fmt.Errorf("invalid response: the number of labels (%d) does not match the number of probabilities (%d)",
			len(result.Labels), len(probabilities.Data))
	}
	var classes []string
	_ = json.Unmarshal([]byte(response.Parameters.Classes), &classes) // Without the class names, the label is the most probable class.
	for chunk := range slices.Chunk(probabilities.Data, len(probabilities.Data)/len(result.Labels)) {
		probability := slices.Max(chunk)
		if i := slices.Index(classes, result.Labels[len(result.Probabilities)]); i >= 0 && i < len(chunk) {
			probability = chunk[i]
		}
		result.Probabilities = append(result.Probabilities, probability)
	}
	return result, nil
}

// outputHeader is the metadata of an output tensor.
type outputHeader struct {
	Name, Datatype string
	Shape          []int
}

// isNativeModel reports whether the outputs are those of a model that Weir trained: a label and probabilities, or one
// number per record.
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

// addOutput adds an output tensor of an imported model, split into a scalar or a list for each record.
func (p *Predictions) addOutput(name string, shape []int, content []byte) error {
	var values tensor[json.RawMessage]
	if err := json.Unmarshal(content, &values); err != nil {
		return err
	}
	if p.Outputs == nil {
		p.Outputs = make(map[string][]json.RawMessage)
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
	p.Outputs[name] = list
	return nil
}

func (p *Predictions) records() int {
	n := len(p.Labels) + len(p.Predictions)
	for _, list := range p.Outputs {
		return max(n, len(list)) // All outputs have the same length.
	}
	return n
}

// predictionWriter prints predictions batch by batch as text, or accumulates them for a JSON or YAML document.
type predictionWriter struct {
	out      io.Writer
	notes    io.Writer // receives the footer, so that out has only predictions
	format   output.Format
	all      Predictions
	versions []string
	labels   map[string]string // interns labels, since there may be very many predictions
	records  int
	width    int // the width of the first column
}

func (w *predictionWriter) add(p *Predictions) error {
	w.records += p.records()
	if !slices.Contains(w.versions, p.ModelVersion) {
		w.versions = append(w.versions, p.ModelVersion)
	}
	w.all.Model, w.all.ModelVersion = p.Model, strings.Join(w.versions, ", ")
	w.all.unseenCategories.add(p.unseenCategories, p.records(), w.records)
	if w.format == "text" || w.format == "" {
		return w.print(p)
	}
	if w.labels == nil {
		w.labels = make(map[string]string)
	}
	for _, label := range p.Labels {
		if _, known := w.labels[label]; !known {
			w.labels[label] = label
		}
		w.all.Labels = append(w.all.Labels, w.labels[label])
	}
	w.all.Probabilities = append(w.all.Probabilities, p.Probabilities...)
	w.all.Explanations = append(w.all.Explanations, p.Explanations...)
	w.all.Predictions = append(w.all.Predictions, p.Predictions...)
	if p.Outputs != nil && w.all.Outputs == nil {
		w.all.Outputs = make(map[string][]json.RawMessage)
	}
	for name, list := range p.Outputs {
		w.all.Outputs[name] = append(w.all.Outputs[name], list...)
	}
	return nil
}

// print writes a line for each record, preceded by a header for the first batch.
func (w *predictionWriter) print(p *Predictions) error {
	var text strings.Builder
	isFirst := w.records == p.records()
	if p.Explanations != nil {
		return w.printExplained(p, isFirst)
	}
	if p.Predictions != nil {
		if isFirst {
			text.WriteString("PREDICTION\n")
		}
		for _, value := range p.Predictions {
			text.WriteString(strconv.FormatFloat(float64(value), 'g', -1, 32) + "\n")
		}
		_, err := io.WriteString(w.out, text.String())
		return err
	}
	if p.Outputs != nil {
		return w.printOutputs(p, isFirst)
	}
	const header = "LABEL"
	w.width = max(w.width, len(header))
	for _, label := range p.Labels {
		w.width = max(w.width, utf8.RuneCountInString(label))
	}
	if isFirst {
		fmt.Fprintf(&text, "%-*s  PROBABILITY\n", w.width, header)
	}
	for i, label := range p.Labels {
		fmt.Fprintf(&text, "%-*s  %.4f\n", w.width, label, p.Probabilities[i])
	}
	_, err := io.WriteString(w.out, text.String())
	return err
}

// printOutputs writes the predictions of an imported model, with a column for each output.
func (w *predictionWriter) printOutputs(p *Predictions, isFirst bool) error {
	names := slices.Sorted(maps.Keys(p.Outputs))
	var rows [][]string
	if isFirst {
		header := make([]string, len(names))
		for i, name := range names {
			header[i] = strings.ToUpper(output.OneLine(name))
		}
		rows = append(rows, header)
	}
	for record := range p.records() {
		row := make([]string, len(names))
		for i, name := range names {
			value := p.Outputs[name][record]
			if json.Unmarshal(value, &row[i]) != nil { // not a string
				row[i] = string(value)
			}
		}
		rows = append(rows, row)
	}
	return output.Table(w.out, rows)
}

// flush writes the accumulated document, or the footer of text output.
func (w *predictionWriter) flush() error {
	return w.format.Write(w.out, &w.all, func(io.Writer) error {
		if err := w.all.unseenCategories.print(w.notes); err != nil {
			return err
		}
		version := "version "
		if len(w.versions) > 1 {
			version = "versions "
		}
		return output.Printf(w.notes, "served by %s%s of %s\n", version, w.all.ModelVersion, w.all.Model)
	})
}

// unseenCategories summarizes the categorical values in requests that did not occur in the training data.
type unseenCategories struct {
	// UnknownShare is the fraction of categorical values that were unseen, and UnknownCategories lists the affected
	// columns.
	UnknownShare      float64 `json:"unknown_share,omitempty"`
	UnknownCategories string  `json:"unknown_categories,omitempty"`
}

// add merges the summary of a batch of records into the running average. total includes the batch.
func (c *unseenCategories) add(other unseenCategories, records, total int) {
	c.UnknownShare += (other.UnknownShare - c.UnknownShare) * float64(records) / float64(total)
	if other.UnknownCategories == "" || other.UnknownCategories == c.UnknownCategories {
		return
	}
	names := strings.Split(other.UnknownCategories, ", ")
	if c.UnknownCategories != "" {
		names = append(names, strings.Split(c.UnknownCategories, ", ")...)
	}
	slices.Sort(names)
	c.UnknownCategories = strings.Join(slices.Compact(names), ", ")
}

// print writes a warning if there were unseen values.
func (c *unseenCategories) print(w io.Writer) error {
	if c.UnknownCategories == "" {
		return nil
	}
	return output.Printf(w, "%.3g %% of the categorical values were not seen in training and carry no information; affected columns: %s\n",
		100*c.UnknownShare, c.UnknownCategories)
}
