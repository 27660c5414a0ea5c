package program

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
)

// How far an output may be from the recorded one; see difference. Hidden state changes outputs by far more.
const (
	// cpuTolerance is ten times the allowed difference between an exported graph and its module, since trained weights
	// amplify rounding errors.
	cpuTolerance = 1e-3
	// gpuTolerance allows for other kernels, and for TF32, which has 10 bits of mantissa.
	gpuTolerance = 1e-2
	// halfTolerance allows for running on another device in bfloat16, which has 7 bits of mantissa.
	halfTolerance = 1e-1
	// repeatTolerance applies within one process, where only a nondeterministic kernel can cause a difference.
	repeatTolerance = 1e-5
)

const (
	verificationFormat  = 1
	verificationRecords = 4
	// maxVerificationBytes leaves space for base64 and for a second tower within the limit of the stored records.
	maxVerificationBytes = 5 << 18
)

// Verification holds a few inputs of a trained module, with the outputs that its training process computed (PG23). It is a
// team's data; see package private.
type Verification struct {
	Format int `json:"format"`
	// Skipped, if set, is the reason for which there are no records.
	Skipped string `json:"skipped,omitempty"`
	// Records are run in one batch.
	Records []verificationRecord `json:"records,omitempty"`
	// Alone has the outputs of the last record without the others. It is empty if the module rejects a single record.
	Alone     floats  `json:"alone,omitempty"`
	Tolerance float64 `json:"tolerance,omitempty"`
	// Differing lists the constants of the training process that differ from those in the model's layout.
	Differing []string `json:"differing,omitempty"`
	// Unsaved lists variables outside the state_dict that training has changed, and on which the outputs depend.
	Unsaved []string `json:"unsaved,omitempty"`
	// Reset lists the buffers that the module changes and each call resets, if that affects its results.
	Reset []string `json:"reset,omitempty"`
	// Amplified has the outputs for the records with larger features, on which Unsaved may have more effect. It is optional.
	Amplified floats `json:"amplified,omitempty"`
	// Item has the records of the item tower, if the model has a catalog. The other records then belong to the query
	// tower.
	Item *Verification `json:"item,omitempty"`
}

type verificationRecord struct {
	Features floats   `json:"features,omitempty"`
	Raw      [][]byte `json:"raw,omitempty"`
	Rows     []floats `json:"rows,omitempty"` // the rows of each embedding
	Masks    []floats `json:"masks,omitempty"`
	Outputs  floats   `json:"outputs"`
}

// floats is encoded as base64, because JSON has no NaN.
type floats []float32

func (f floats) MarshalJSON() ([]byte, error) { return json.Marshal(raw.Bytes(f)) }

func (f *floats) UnmarshalJSON(text []byte) error {
	var content []byte
	if err := json.Unmarshal(text, &content); err != nil {
		return err
	}
	*f = make(floats, len(content)/4)
	copy(raw.Bytes(*f), content)
	return nil
}

// VerificationError reports that a loaded module does not compute what was trained. Loading it again fails again. The
// message has no value of a record.
type VerificationError struct{ problem string }

func (e *VerificationError) Error() string { return "verification: " + e.problem }

// Record computes the verification records of m with its final parameters, for the first records of the sample. The
// process must have trained the model. evict is as in model.Bundle. The note, if any, is for the user.
func (p *Program) Record(m *model.Model, hidden *model.HiddenState, parameters []float32, evict func()) (v *Verification, note string, err error) {
	defer func(earlier func()) { p.cfg.Evict = earlier }(p.cfg.Evict)
	p.cfg.Evict = evict
	if p.towers == nil {
		return p.record(m, hidden, parameters)
	}
	if v, note, err = p.recordTower("query", &p.towers.Query, hidden, parameters); err != nil {
		return nil, "", err
	}
	var itemNote string
	v.Item, itemNote, err = p.recordTower("item", &p.towers.Item, hidden, parameters)
	return v, cmp.Or(note, itemNote), err
}

func (p *Program) record(m *model.Model, hidden *model.HiddenState, parameters []float32) (v *Verification, note string, err error) {
	v = &Verification{Format: verificationFormat, Records: p.chooseRecords(m), Tolerance: cpuTolerance}
	if hidden.Half {
		v.Tolerance = halfTolerance
	} else if strings.HasPrefix(p.cfg.Device, "cuda") {
		v.Tolerance = gpuTolerance
	}
	skip := func(reason string) (*Verification, string, error) {
		return &Verification{Format: verificationFormat, Skipped: reason}, Unverified(reason), nil
	}
	if len(v.Records) == 0 {
		return skip("its first record is too large to store")
	}
	width := p.outputs
	outputs, err := run(network{p, parameters, true}, v.Records, width)
	if errors.As(err, new(*Fault)) {
		return skip("it fails on its first training records in evaluation mode; see the traceback in the logs")
	} else if err != nil {
		return nil, "", err
	}
	for i := range v.Records {
		v.Records[i].Outputs = outputs[i*width:][:width]
	}
	last := v.Records[len(v.Records)-1:]
	repeated := last
	if v.Alone, err = run(p.With(parameters), last, width); errors.As(err, new(*Fault)) {
		v.Alone, repeated = nil, v.Records
	} else if err != nil {
		return nil, "", err
	} else {
		outputs = v.Alone
	}
	again, err := run(p.With(parameters), repeated, width)
	if err != nil && !errors.As(err, new(*Fault)) {
		return nil, "", err
	}
	isCoupled := v.Alone == nil || difference(v.Alone, last[0].Outputs) > v.Tolerance
	switch {
	case err != nil || difference(again, outputs) > v.repeatTolerance(), isCoupled && hidden.Draws:
		return skip(whyUnsteady(hidden))
	case isCoupled:
		note = "the model's output for a record depends on the other records in the batch, so metrics and predictions vary with batching; " +
			"if that is not intended, remove the operation that combines records in evaluation mode"
	}
	if err := p.recordUnsaved(v, parameters); err != nil {
		return nil, "", err
	}
	return v, cmp.Or(v.unsavedNote(), note), nil
}

func (v *Verification) repeatTolerance() float64 { return repeatTolerance * v.Tolerance / cpuTolerance }

// Unverified returns the note for a model that cannot be verified.
func Unverified(reason string) string { return "the model is not verified, because " + reason }

// whyUnsteady explains why two calls with the same record have different outputs.
func whyUnsteady(hidden *model.HiddenState) string {
	if !hidden.Draws && len(hidden.Changed) > 0 {
		return fmt.Sprintf("its output for a record changes from call to call, and its calls change %s; "+
			"keep no state between calls in evaluation mode", list(hidden.Changed))
	}
	return "it samples in evaluation mode, so its output for a record varies; if that is not intended, draw random numbers only if self.training"
}

// chooseRecords returns the first records of the sample that fit, without outputs. Embedding rows are synthetic, because
// the model's digest covers the table.
func (p *Program) chooseRecords(m *model.Model) (records []verificationRecord) {
	limit := p.cfg.MaxRecords
	if p.stages != nil {
		limit = p.cfg.MaxStageRecords
	}
	if p.cfg.Schema.Unlabeled { // Its records are costly, and computed one by one.
		limit = 1
	}
	count := min(max(cmp.Or(limit, verificationRecords), 2), verificationRecords, p.cfg.Sample.Rows)
	all, columns := p.sampleInputs(m, count), len(p.cfg.Schema.Raw)
	size := 4 * p.outputs
	for i := range count {
		in := recordsOf(all, i, 1)
		r := verificationRecord{Features: in.Features}
		size += 4 * (len(in.Features) + p.outputs)
		for _, value := range p.cfg.Sample.Raw[i*columns:][:columns] {
			r.Raw = append(r.Raw, []byte(value))
			size += len(value)
		}
		for _, e := range in.Embedded {
			r.Rows, r.Masks = append(r.Rows, e.Values), append(r.Masks, e.Mask)
			size += 4 * (len(e.Values) + len(e.Mask))
		}
		if size > maxVerificationBytes {
			break
		}
		records = append(records, r)
	}
	return records
}

// run returns the outputs of a batch.
func run(network model.Network, records []verificationRecord, width int) ([]float32, error) {
	in := model.Arrays{Rows: len(records), Embedded: make([]model.Embedded, len(records[0].Rows))}
	for _, r := range records {
		in.Features = append(in.Features, r.Features...)
		for _, value := range r.Raw {
			in.Raw = append(in.Raw, string(value))
		}
		for i := range in.Embedded {
			e := &in.Embedded[i]
			e.Values = append(e.Values, r.Rows[i]...)
			e.Mask = append(e.Mask, r.Masks[i]...)
		}
	}
	outputs := make([]float32, len(records)*width)
	return outputs, network.Outputs(in, outputs)
}

// difference returns the largest relative difference between outputs. Each difference is relative to the wanted value,
// the median magnitude of all values, or 1, whichever is largest. Outputs are logits or standardized values, so small
// outputs are no more precise than large ones.
func difference(got, want []float32) (largest float64) {
	var sizes []float64
	for _, value := range want {
		if size := math.Abs(float64(value)); size <= math.MaxFloat32 {
			sizes = append(sizes, size)
		}
	}
	scale := 1.0
	if len(sizes) > 0 {
		slices.Sort(sizes)
		scale = max(scale, sizes[(len(sizes)-1)/2])
	}
	for i := range want {
		x, y := float64(got[i]), float64(want[i])
		if x != y && !(math.IsNaN(x) && math.IsNaN(y)) {
			largest = max(largest, math.Abs(x-y)/max(math.Abs(y), scale))
		}
	}
	if math.IsNaN(largest) {
		return math.Inf(1)
	}
	return largest
}

// largestDifference compares the outputs of a batch with the outputs stored in its records.
func largestDifference(outputs []float32, records []verificationRecord) (largest float64) {
	for i, r := range records {
		largest = max(largest, difference(outputs[i*len(r.Outputs):], r.Outputs))
	}
	return largest
}

// Verify replays stored verification records with b.Network, which must not have been called yet, and with the graph of
// an item tower, if items is not nil. A difference is a *VerificationError. The note, if any, explains why the model is not
// verified. Without records, it does nothing.
func Verify(content []byte, b *model.Bundle, m *model.Model, items model.Network) (note string, err error) {
	if content == nil || !b.Spec.Program.HasVerificationRecords() {
		return "", nil
	}
	var v Verification
	err = json.Unmarshal(content, &v)
	if v.Format > verificationFormat {
		return Unverified("its verification records are from a later release"), nil
	} else if err != nil {
		return "", errDamagedRecords
	}
	towers := m.Towers()
	if towers == nil {
		return v.verify(b, m, b.Network)
	}
	note, err = v.verify(b, towers.Query.Model, b.Network)
	if note != "" || err != nil || items == nil || v.Item == nil {
		return note, err
	}
	v.Item.Differing = v.Differing
	return v.Item.verify(b, towers.Item.Model, items)
}

var errDamagedRecords = &VerificationError{"the model's verification records are damaged; train and export it again"}

func (v *Verification) verify(b *model.Bundle, m *model.Model, network model.Network) (note string, err error) {
	if v.Skipped != "" {
		return Unverified(v.Skipped), nil
	}
	width := m.NumOutputs()
	if b.Schema.Unlabeled {
		width = model.OwnLossOutputs
	}
	if !v.fits(m, &b.Schema, width) {
		return "", errDamagedRecords
	}
	problem, err := v.replay(network, width)
	if err != nil {
		return "", err
	} else if problem == "" {
		return v.unsavedNote(), nil
	}
	hidden, differing := b.Spec.Program.Layout.Hidden, v.Differing
	runner, isProgram := network.(*Runner)
	if isProgram {
		differing = append(differing, runner.Differences()...)
	}
	// Two samples may have been equal by chance, or because of a seed that gives other numbers on another device.
	if isProgram && hidden.Draws && len(differing) == 0 {
		return Unverified("it draws random numbers in evaluation mode, and its outputs differ from those at the end of training; " +
			"draw them only if self.training"), nil
	}
	return "", &VerificationError{fmt.Sprintf("%s %s; %s", b.Spec.Program.Title(), problem, likelyCause(hidden, differing, v.Unsaved))}
}

// fits reports whether the records have the sizes that a model expects.
func (v *Verification) fits(m *model.Model, schema *model.Schema, width int) bool {
	embeddings := m.Embeddings()
	for _, r := range v.Records {
		if len(r.Features) != m.NumFeatures() || len(r.Raw) != len(schema.Raw) || len(r.Outputs) != width {
			return false
		}
		if len(r.Rows) != len(embeddings) || len(r.Masks) != len(embeddings) {
			return false
		}
		for i, e := range embeddings {
			if len(r.Rows[i]) != e.Rows()*e.Dimension || len(r.Masks[i]) != e.Length {
				return false
			}
		}
	}
	if len(v.Amplified) > 0 && len(v.Amplified) != len(v.Records)*width {
		return false
	}
	return len(v.Records) > 0 && (len(v.Alone) == 0 || len(v.Alone) == width)
}

// replay describes the first call whose outputs differ, or returns "". The single record is replayed first. If the batch
// came first, a module that retains state from its first input could end up in the same state that the startup check gave
// it in training.
func (v *Verification) replay(network model.Network, width int) (problem string, err error) {
	batches := [][]verificationRecord{v.Records}
	if len(v.Alone) > 0 {
		last := v.Records[len(v.Records)-1]
		last.Outputs = v.Alone
		batches = slices.Insert(batches, 0, []verificationRecord{last})
	}
	if len(v.Amplified) > 0 {
		batches = append(batches, amplified(v.Records, v.Amplified))
	}
	for _, batch := range batches {
		outputs, err := run(network, batch, width)
		if _, isProgram := network.(*Runner); err != nil && isProgram && !errors.As(err, new(*Fault)) {
			return "", fmt.Errorf("verification: %w", err) // The cause may be temporary, such as a lack of memory.
		} else if err != nil { // The error may quote a value.
			return "fails on records for which it had outputs at the end of training", nil
		}
		if largest := largestDifference(outputs, batch); largest > v.Tolerance {
			return fmt.Sprintf("does not compute what was trained: an output differs by %.3g%%, and the tolerance is %.3g%%",
				100*largest, 100*v.Tolerance), nil
		}
	}
	return "", nil
}

// likelyCause returns the cause of a failed verification, and its remedy. differing lists constants with other values, and
// unsaved is Verification.Unsaved.
func likelyCause(hidden *model.HiddenState, differing, unsaved []string) string {
	var causes []string
	if len(differing) > 0 {
		causes = append(causes, list(differing)+", which has other values in each process")
	}
	if len(unsaved) > 0 {
		causes = append(causes, list(unsaved)+", which calls of the module change")
	} else if hidden.FirstCall != "" {
		causes = append(causes, hidden.FirstCall+", which the first call draws")
	} else if len(hidden.Changed) > 0 {
		causes = append(causes, list(hidden.Changed)+", which calls of the module change")
	}
	if causes == nil {
		return "it probably depends on something outside its state_dict, such as an unseeded generator, a file or a package version; " +
			"keep such values in buffers, and train again"
	}
	return fmt.Sprintf("the likely cause is %s; Weir stores only state_dict, so register it as a buffer in the constructor, update it in place, "+
		"and train again", strings.Join(causes, ", or "))
}

// list joins the first few of some alternatives.
func list(names []string) string {
	const maxListed = 3
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	return strings.Join(names[:min(len(names), maxListed)], " or ")
}
