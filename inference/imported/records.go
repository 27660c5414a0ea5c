package imported

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

// RecordsFile holds the verification records of a model, in its directory. It is never one of the model's files.
// docs/reference/imported-models.md describes the format.
const RecordsFile = "weir-records.json"

// maxRecords limits the verification records, which every load replays.
const maxRecords = 16

// UnverifiedWarning is for a model that is registered without verification records.
const UnverifiedWarning = "the model has no verification records, so Weir cannot check that it predicts as its library does; " +
	"pass the fitted model to weir.push with a data frame that it accepts as 'reference', or add " + RecordsFile + " to the model's directory"

// readRecords reads the RecordsFile of the model at path, if there is one.
func (f *Found) readRecords(path string) (err error) {
	file := filepath.Join(path, RecordsFile)
	info, err := os.Lstat(file)
	if err != nil {
		return nil // The model has none, or is a single file.
	}
	if !info.Mode().IsRegular() || info.Size() > foreign.MaxVerificationBytes {
		return fmt.Errorf("%s: not a regular file of at most %d MiB; give fewer records", file, foreign.MaxVerificationBytes>>20)
	}
	delete(f.Paths, RecordsFile)
	f.Description.Verification, err = os.ReadFile(file)
	return err
}

// Verify replays the model's verification records as a serving process will, unless Load has already done so. The
// description must be complete.
func (f *Found) Verify(ctx context.Context) error {
	if f.Description.Verification == nil || f.isVerified {
		return nil
	}
	m, err := f.Load(ctx)
	if err != nil {
		return err
	}
	return m.Close()
}

// record is a decoded verification record.
type record struct {
	number int // from 1
	inputs []protocol.Tensor
	want   []float64
	class  *int
}

// storedResult is what a library predicts for a record.
type storedResult struct {
	Prediction []float64 `json:"prediction"`
	Class      *int      `json:"class"`
}

// parseRecords decodes the content of a RecordsFile for a model with the signature s. Its errors quote nothing.
func parseRecords(content []byte, s *model.Signature, zeroAsMissing bool) ([]record, error) {
	var file struct {
		Records []struct {
			Inputs []any `json:"inputs"`
			storedResult
			// ZeroAsMissing is the result of an XGBoost model for the record as a sparse matrix.
			ZeroAsMissing *storedResult `json:"zero_as_missing"`
		} `json:"records"`
	}
	decoder := json.NewDecoder(bytes.NewReader(content))
	decoder.UseNumber() // A float64 would round long IDs.
	if !json.Valid(content) || decoder.Decode(&file) != nil || len(file.Records) == 0 || len(file.Records) > maxRecords {
		return nil, verificationErrorf(`%s is invalid; write 1 to %d records, as in {"records": [{"inputs": [3, "a"], "prediction": [0.5]}]}`,
			RecordsFile, maxRecords)
	}
	records := make([]record, len(file.Records))
	for i, stored := range file.Records {
		if zeroAsMissing && stored.ZeroAsMissing != nil {
			stored.storedResult = *stored.ZeroAsMissing
		}
		inputs, err := recordInputs(stored.Inputs, s.Inputs)
		if err == nil && len(stored.Prediction) == 0 {
			err = errors.New("it has no prediction")
		}
		if err != nil {
			return nil, verificationErrorf("record %d: %v; correct %s", i+1, err, RecordsFile)
		}
		records[i] = record{i + 1, inputs, stored.Prediction, stored.Class}
	}
	return records, nil
}

// recordInputs converts the values of a record to tensors. An input with a shape takes one nested list, or as many single
// values as it holds.
func recordInputs(values []any, ports []model.Port) ([]protocol.Tensor, error) {
	inputs := make([]protocol.Tensor, len(ports))
	for i, p := range ports {
		shape, count := p.Shape, widthOf(p)
		if len(p.Shape) > 0 && len(values) > 0 && shapeOfList(values[0]) != nil {
			shape, count = shapeOfList(values[0]), 1
		}
		t := protocol.Tensor{Datatype: p.Datatype, Shape: append([]int64{1}, shape...)}
		fits := count > 0 && count <= len(values) && slices.EqualFunc(shape, p.Shape, func(n, want int64) bool { return n > 0 && (n == want || want < 0) })
		if !fits || appendValue(&t, values[:count]) != nil || t.Values().Len() != widthOf(model.Port{Shape: shape}) {
			return nil, fmt.Errorf("the value of input %q is absent, or has the wrong type or shape", p.Name)
		}
		inputs[i], values = t, values[count:]
	}
	if len(values) > 0 {
		return nil, errors.New("it has more values than the model has inputs")
	}
	return inputs, nil
}

// shapeOfList returns the lengths of nested lists, or nil for a single value.
func shapeOfList(value any) (shape []int64) {
	for list, ok := value.([]any); ok; list, ok = list[0].([]any) {
		shape = append(shape, int64(len(list)))
		if len(list) == 0 {
			break
		}
	}
	return shape
}

// appendValue appends a JSON value, or all values of nested lists.
func appendValue(t *protocol.Tensor, value any) error {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			if err := appendValue(t, item); err != nil {
				return err
			}
		}
		return nil
	case nil:
		if t.Datatype == model.DatatypeText {
			return t.AppendString("")
		}
		return t.AppendNumber(math.NaN())
	case map[string]any:
		return errors.New("an object is not a value")
	case bool:
		if t.Datatype != model.DatatypeText && t.Datatype != "BOOL" {
			return t.AppendString(model.BooleanAsInteger(fmt.Sprint(value)))
		}
	}
	return t.AppendString(fmt.Sprint(value))
}
