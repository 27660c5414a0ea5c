package imported

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

// How far a prediction may be from the library's, relative to its size.
const (
	// defaultTolerance is ten times the accuracy of the built-in runtimes, so that another processor's rounding does not
	// stop a deployment.
	defaultTolerance = 1e-4
	// xgboostTolerance allows for XGBoost's own error: it adds thousands of trees in float32, and may then exponentiate.
	xgboostTolerance = 1e-3
)

// maxVariedColumns bounds the columns that are varied one at a time, since each takes a call of the model.
const maxVariedColumns = 32

// VerificationError reports that a model does not reproduce its verification records. Loading it again in the same
// environment fails again. The message has no value of a record.
type VerificationError struct{ problem string }

func (e *VerificationError) Error() string { return "verification: " + e.problem }

func verificationErrorf(format string, args ...any) error {
	return &VerificationError{fmt.Sprintf(format, args...)}
}

const (
	differenceAdvice = "check that the model needs no environment variable, file, global setting or package that is not saved with it, " +
		"and push it again"
	batchAdvice = "remove the step that combines records or infers types from a batch, and push the model again"
)

// privateKey marks a context in which a runtime process must not print or report anything about its inputs.
type privateKey struct{}

// verifier replays the verification records of one model.
type verifier struct {
	model   Model
	records []record
	values  int      // index of the output that has the predictions
	outputs *Outputs // nil unless the predicted class is verified
	// scale is the typical size of a prediction. It bounds the tolerance from below, for values near zero.
	scale     float64
	tolerance float64
}

// verify replays the verification records of d, if it has any: each alone, all together, and beside records with missing
// and unseen values.
func verify(ctx context.Context, m Model, d *foreign.Description) error {
	if d.Verification == nil {
		return nil
	}
	v, err := newVerifier(m, d)
	if err != nil {
		return err
	}
	ctx = context.WithValue(ctx, privateKey{}, true)
	if !CanMerge(m) {
		return v.require(ctx, v.records, "in a batch", differenceAdvice)
	}
	alone := make([][]protocol.Tensor, len(v.records))
	for i := range v.records {
		results, err := v.run(ctx, v.records[i:i+1], differenceAdvice)
		if err != nil {
			return err
		}
		alone[i] = recordAt(results, 0)
	}
	if err := v.compare(v.records, func(i int) []protocol.Tensor { return alone[i] }, "alone", differenceAdvice); err != nil {
		return err
	}
	// Requests are merged only if their records have the same shapes.
	batch := slices.DeleteFunc(slices.Clone(v.records), func(r record) bool { return !haveSameShapes(r.inputs, v.records[0].inputs) })
	if err := v.require(ctx, batch, "in a batch", batchAdvice); err != nil {
		return err
	}
	for _, change := range variations {
		if err := v.tryNeighbors(ctx, batch, change); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func newVerifier(m Model, d *foreign.Description) (*verifier, error) {
	s := m.Signature()
	records, err := parseRecords(d.Verification, s, d.Settings[foreign.ZeroSetting] != "")
	if err != nil {
		return nil, err
	}
	v := &verifier{model: m, records: records, values: slices.IndexFunc(s.Outputs, func(p model.Port) bool { return isFloat(p.Datatype) })}
	v.tolerance = defaultTolerance
	for name := range d.Files {
		if name == xgboostJSONFile || name == xgboostUBJSONFile {
			v.tolerance = xgboostTolerance
		}
	}
	if outputs, err := FindOutputs(s, len(s.Classes)); err == nil {
		v.values = outputs.values
		if len(s.Classes) > 0 && s.Decision == nil { // A threshold replaces the library's class.
			v.outputs = outputs
		}
	}
	if v.values < 0 {
		return nil, verificationErrorf("the model has no floating-point output; remove %s", RecordsFile)
	}
	for _, r := range records {
		v.scale += max(slices.Max(r.want), -slices.Min(r.want)) / float64(len(records))
	}
	return v, nil
}

// require fails unless the model accepts a batch and predicts it correctly.
func (v *verifier) require(ctx context.Context, batch []record, situation, advice string) error {
	results, err := v.run(ctx, batch, advice)
	if err != nil {
		return err
	}
	return v.compare(batch, byRecord(results), situation, advice)
}

func byRecord(results []protocol.Tensor) func(i int) []protocol.Tensor {
	return func(i int) []protocol.Tensor { return recordAt(results, i) }
}

// run returns the results of a batch that the model must accept.
func (v *verifier) run(ctx context.Context, batch []record, advice string) ([]protocol.Tensor, error) {
	results, err := v.model.Run(ctx, joinRecords(batch))
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.As(err, new(*EndedError)): // The cause may be temporary, such as a lack of memory.
		return nil, fmt.Errorf("verification: %w", err)
	case err != nil && len(batch) > 1: // The model's error may quote a value.
		return nil, verificationErrorf("the model fails on a batch of records that its library predicts; %s", advice)
	case err != nil:
		return nil, verificationErrorf("record %d: the model fails, although its library predicts the record; %s", batch[0].number, advice)
	}
	return results, nil
}

// tryNeighbors runs a batch with a copy of an unusual record before and after it. If the model rejects a record in which
// all columns are changed, it may still accept a record with only one changed column.
func (v *verifier) tryNeighbors(ctx context.Context, batch []record, change variation) error {
	all := record{inputs: slices.Clone(batch[0].inputs)}
	var singles []record
	for i, t := range all.inputs {
		if changed, ok := change.apply(t); ok && v.model.Signature().Inputs[i].Kind != model.KindFile {
			all.inputs[i] = changed
			if len(singles) < maxVariedColumns {
				singles = append(singles, record{inputs: slices.Replace(slices.Clone(batch[0].inputs), i, i+1, changed)})
			}
		}
	}
	if len(singles) != 1 {
		singles = slices.Insert(singles, 0, all)
	}
	for i, neighbor := range singles {
		mixed := slices.Concat([]record{neighbor}, batch, []record{neighbor})
		results, err := v.model.Run(ctx, joinRecords(mixed))
		if errors.As(err, new(*EndedError)) { // Further crashes would delay its restart.
			return nil
		}
		if err != nil {
			continue
		}
		if err := v.compare(mixed, byRecord(results), "beside a record with "+change.name, batchAdvice); err != nil || i == 0 {
			return err
		}
	}
	return nil
}

// compare checks the results of a batch. It ignores records that have no expected prediction.
func (v *verifier) compare(batch []record, resultOf func(i int) []protocol.Tensor, situation, advice string) error {
	name := v.model.Signature().Outputs[v.values].Name
	var compared, different, worst int
	var largest float64 // It is relative, so that it does not reveal the prediction.
	var wrongClasses []int
	for i, r := range batch {
		if r.want == nil {
			continue
		}
		compared++
		result := resultOf(i)
		var got []float64
		if v.values < len(result) {
			got, _ = floatsOf(result[v.values]) // Another type has no values, which is reported below.
		}
		if len(got) == 2 && len(r.want) == 1 && len(v.model.Signature().Classes) == 2 { // A booster predicts only the second class.
			got = got[1:]
		}
		if len(got) != len(r.want) {
			return verificationErrorf("record %d: output %q has %d values, but the library's prediction has %d; %s",
				r.number, name, len(got), len(r.want), advice)
		}
		if d := v.difference(got, r.want); d > v.tolerance {
			different++
			if d > largest {
				largest, worst = d, r.number
			}
		} else if v.outputs != nil && r.class != nil && !v.predictsClass(result, *r.class) {
			wrongClasses = append(wrongClasses, r.number)
		}
	}
	switch {
	case different > 0:
		return verificationErrorf("record %d, %s: output %q differs from the library's prediction by %.3g%%, "+
			"the largest difference; %d of %d records exceed the tolerance of %.3g%%; %s",
			worst, situation, name, 100*largest, different, compared, 100*v.tolerance, advice)
	case len(wrongClasses) > 0:
		return verificationErrorf("record %d, %s: the predicted class is not the library's; %d of %d records differ; %s",
			wrongClasses[0], situation, len(wrongClasses), compared, advice)
	}
	return nil
}

// difference returns the largest relative difference between the values of one record. A NaN counts as an infinite
// difference.
func (v *verifier) difference(got, want []float64) (largest float64) {
	for i := range want {
		if got[i] != want[i] {
			largest = max(largest, math.Abs(got[i]-want[i])/max(math.Abs(want[i]), v.scale))
		}
	}
	if math.IsNaN(largest) {
		return math.Inf(1)
	}
	return largest
}

// predictsClass reports whether the result for one record has the given class, or one that is tied with it.
func (v *verifier) predictsClass(result []protocol.Tensor, class int) bool {
	probabilities, classes, err := v.outputs.Decode(result, 1)
	return err == nil && class >= 0 && class < len(probabilities) && !(math.Abs(probabilities[classes[0]]-probabilities[class]) > v.tolerance)
}

// variation is a kind of value that requests can have, although the verification records may not.
type variation struct {
	name   string
	number float64
	text   string
}

var variations = []variation{{"missing values", math.NaN(), ""}, {"unseen values", 54321.5, "weir-unseen"}}

// apply replaces all values of a tensor. Integers stay: they cannot be missing, and an index that is out of range can
// make a GPU unusable for the process.
func (c variation) apply(t protocol.Tensor) (changed protocol.Tensor, ok bool) {
	if !isFloat(t.Datatype) && t.Datatype != model.DatatypeText {
		return t, false
	}
	changed = protocol.Tensor{Datatype: t.Datatype, Shape: t.Shape}
	for range t.Values().Len() {
		if t.Datatype == model.DatatypeText {
			_ = changed.AppendString(c.text) // Any string is valid BYTES.
		} else if changed.AppendNumber(c.number) != nil {
			return t, false
		}
	}
	return changed, true
}

func haveSameShapes(a, b []protocol.Tensor) bool {
	return slices.EqualFunc(a, b, func(a, b protocol.Tensor) bool { return slices.Equal(a.Shape, b.Shape) })
}

// joinRecords returns the inputs of a batch.
func joinRecords(batch []record) []protocol.Tensor {
	inputs := slices.Clone(batch[0].inputs)
	for i := range inputs {
		inputs[i].Data = slices.Clone(inputs[i].Data)
		for _, r := range batch[1:] {
			inputs[i] = concatRecords(inputs[i], r.inputs[i])
		}
	}
	return inputs
}
