package imported

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/forest"
)

// Explainer is a capability of some models. Look for it on the result of Unwrap.
type Explainer interface {
	// Explain takes the inputs of Run and returns each record's SHAP values: for each raw score of the model, one
	// contribution per input followed by the bias. They add up to that score, which precedes the link function. A binary
	// classifier has one raw score, the log-odds of its second class.
	Explain(ctx context.Context, inputs []protocol.Tensor) ([][]float64, error)
}

// unknownCounter is a capability of models that know the categories of their training data.
type unknownCounter interface {
	countUnknown(inputs []protocol.Tensor) protocol.Unknown
}

// CountUnknown counts the categories in the inputs of Run that m did not see in training. The result has a category for
// each string input, in order. It is zero if m does not know its categories.
func CountUnknown(m Model, inputs []protocol.Tensor) protocol.Unknown {
	if counter, ok := Unwrap(m).(unknownCounter); ok {
		return counter.countUnknown(inputs)
	}
	return protocol.Unknown{}
}

// trees runs a LightGBM or XGBoost model in this process.
type trees struct {
	predictor *forest.Predictor
	signature *model.Signature
	// names are the inputs' names in requests, for error messages.
	names []model.Port
	// categories has, for each feature whose categories have names, their codes.
	categories []*categoryCodes
}

func newTrees(imported *forest.Imported) (*trees, error) {
	signature, err := treeSignature(imported)
	if err != nil {
		return nil, err
	}
	predictor, err := imported.Compile()
	if err != nil {
		return nil, err
	}
	t := &trees{predictor: predictor, signature: signature, names: signature.Inputs}
	for _, f := range imported.Features {
		t.categories = append(t.categories, newCategoryCodes(f.Categories))
	}
	return t, nil
}

// loadTrees loads a registered model. names are the inputs of its signature.
func loadTrees(d *foreign.Description, names []model.Port, read func(name string) ([]byte, error), warn func(string)) (*trees, error) {
	imported, err := ReadTrees(d, read)
	if err != nil {
		return nil, err
	}
	t, err := newTrees(imported)
	if err != nil {
		return nil, err
	}
	if t.signature.Difference(d.Signature) != "" || len(names) != len(t.names) {
		return nil, errors.New("the model's signature does not match its file; register the model again")
	}
	t.signature, t.names = d.Signature, names
	for _, warning := range treeWarnings(imported) {
		warn(warning)
	}
	return t, nil
}

func (t *trees) Signature() *model.Signature { return t.signature }

func (t *trees) TakesTurns() bool { return false }

func (t *trees) Bytes() int64 { return t.predictor.Bytes() }

func (t *trees) Close() error { return nil }

func (t *trees) Run(ctx context.Context, inputs []protocol.Tensor) ([]protocol.Tensor, error) {
	rows, count, err := t.rows(inputs)
	if err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	width := t.predictor.Forest().Outputs()
	predictions := make([]float64, count*width)
	t.predictor.Predict(predictions, rows)

	outputs := make([]protocol.Tensor, len(t.signature.Outputs))
	for i, p := range t.signature.Outputs {
		outputs[i] = protocol.Tensor{Datatype: p.Datatype, Shape: append([]int64{int64(count)}, p.Shape...)}
	}
	labels, values := &outputs[0], &outputs[len(outputs)-1]
	for row := range slices.Chunk(predictions, width) {
		if classes := t.signature.Classes; len(classes) > 0 {
			if width == 1 {
				row = []float64{1 - row[0], row[0]}
			}
			best := max(slices.Index(row, slices.Max(row)), 0) // NaN has no index.
			_ = labels.AppendString(classes[best])             // Any string is valid BYTES.
		}
		for _, x := range row {
			values.Data = binary.LittleEndian.AppendUint32(values.Data, math.Float32bits(float32(x)))
		}
	}
	return outputs, nil
}

func (t *trees) Explain(ctx context.Context, inputs []protocol.Tensor) ([][]float64, error) {
	rows, count, err := t.rows(inputs)
	if err != nil {
		return nil, err
	}
	explanations := make([][]float64, 0, count)
	for row := range slices.Chunk(rows, len(inputs)) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		contributions, err := t.predictor.Contributions(row)
		if err != nil {
			return nil, protocol.Errorf(http.StatusBadRequest, "cannot explain the prediction: %v", err)
		}
		explanations = append(explanations, contributions)
	}
	return explanations, nil
}

func (t *trees) countUnknown(inputs []protocol.Tensor) (u protocol.Unknown) {
	if !slices.ContainsFunc(t.categories, func(c *categoryCodes) bool { return c != nil }) {
		return u
	}
	for column, input := range inputs {
		if input.Datatype != model.DatatypeText {
			continue
		}
		unknown := 0
		for codes, data := t.categories[column], input.Data; codes != nil; {
			end, err := stringEnd(data)
			if err != nil { // the end of the column
				break
			}
			if name := data[4:end]; math.IsNaN(codes.find(name)) && !defaultMarkers.Missing(model.PlainValue(string(name)), false) {
				unknown++
			}
			data = data[end:]
		}
		u.Total = u.Total + int(input.Shape[0])
		u.ByCategory = append(u.ByCategory, unknown)
	}
	return u
}

var defaultMarkers = model.NewMarkers(edition.Newest, nil)

// rows converts one tensor per column to the rows of package forest.
func (t *trees) rows(inputs []protocol.Tensor) (rows []float64, count int, err error) {
	count, width := int(inputs[0].Shape[0]), len(inputs)
	rows = make([]float64, count*width)
	for column, input := range inputs {
		data := input.Data
		for record := range count {
			if rows[record*width+column], data, err = t.next(column, data); err != nil {
				return nil, 0, protocol.Errorf(http.StatusBadRequest, "input %q, record %d: %v", t.names[column].Name, record+1, err)
			}
		}
	}
	return rows, count, nil
}

// next decodes the first value in the data of a column's tensor.
func (t *trees) next(column int, data []byte) (x float64, rest []byte, err error) {
	if t.signature.Inputs[column].Datatype != model.DatatypeText {
		if len(data) < 8 {
			return 0, nil, io.ErrUnexpectedEOF
		}
		return math.Float64frombits(binary.LittleEndian.Uint64(data)), data[8:], nil
	}
	end, err := stringEnd(data)
	if err != nil {
		return 0, nil, err
	}
	if codes := t.categories[column]; codes != nil {
		return codes.find(data[4:end]), data[end:], nil
	}
	x, err = parseCode(string(data[4:end]))
	return x, data[end:], err
}

// categoryCodes maps the names of categories to their codes.
type categoryCodes struct {
	// plain is keyed by model.PlainValue, so that 1, 1.0 and true are one category, as in a model that Weir trained.
	exact, plain map[string]float64
}

// newCategoryCodes returns nil if there are no names.
func newCategoryCodes(names []string) *categoryCodes {
	if names == nil {
		return nil
	}
	c := &categoryCodes{make(map[string]float64, len(names)), make(map[string]float64, len(names))}
	for code, name := range slices.Backward(names) {
		c.exact[name], c.plain[model.PlainValue(name)] = float64(code), float64(code)
	}
	// A request cannot distinguish the empty string from a missing value.
	delete(c.exact, "")
	delete(c.plain, "")
	return c
}

// find returns the code of a category. A category that the model has not seen is a missing value, as in LightGBM.
func (c *categoryCodes) find(name []byte) float64 {
	if code, known := c.exact[string(name)]; known {
		return code
	}
	if code, known := c.plain[model.PlainValue(string(name))]; known {
		return code
	}
	return math.NaN()
}

// parseCode parses the value of a categorical column that was trained on integer codes.
func parseCode(text string) (float64, error) {
	text = model.PlainValue(text)
	if defaultMarkers.Missing(text, true) {
		return math.NaN(), nil
	}
	code, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%.40q is not an integer; the model's file has no category names, so send the codes that it was trained on", text)
	}
	return float64(code), nil
}
