package program

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
)

const (
	// amplification takes standardized features beyond the range of most training data.
	amplification = 16
	// maxAmplifiedOutputs keeps the records within their size limit.
	maxAmplifiedOutputs = 1 << 14
)

// recordUnsaved sets v.Unsaved and v.Amplified; see python/weir/training/unsaved.py. The process changes the module's
// variables before each call, and learns whether the outputs differ from those of v.Records.
func (p *Program) recordUnsaved(v *Verification, parameters []float32) error {
	for differs := false; ; {
		var reply struct {
			plugin.Reply
			Continues bool     `json:"continues"`
			Names     []string `json:"names"`
		}
		if err := p.call(map[string]any{"verb": "unsaved", "differs": differs}, &reply); err != nil {
			return ignoreFault(err)
		}
		if !reply.Continues {
			v.Unsaved = reply.Names
			break
		}
		outputs, err := run(p.With(parameters), v.Records, p.outputs)
		if ignoreFault(err) != nil {
			return err
		}
		differs = err == nil && largestDifference(outputs, v.Records) > v.repeatTolerance()
	}
	if len(v.Unsaved) == 0 || len(v.Records)*p.outputs > maxAmplifiedOutputs {
		return nil
	}
	outputs, err := run(p.With(parameters), amplified(v.Records, nil), p.outputs)
	if err == nil {
		v.Amplified = outputs
	}
	return ignoreFault(err)
}

// ignoreFault drops the error of a module, which may reject the values of an experiment.
func ignoreFault(err error) error {
	if errors.As(err, new(*Fault)) {
		return nil
	}
	return err
}

// amplified returns the records with larger features, and with the given outputs.
func amplified(records []verificationRecord, outputs []float32) []verificationRecord {
	records = slices.Clone(records)
	width := len(outputs) / len(records)
	for i := range records {
		r := &records[i]
		r.Features = slices.Clone(r.Features)
		r.Outputs = outputs[i*width:][:width]
		for j := range r.Features {
			r.Features[j] *= amplification
		}
	}
	return records
}

// unsavedNote returns the note for v.Unsaved, or "".
func (v *Verification) unsavedNote() string {
	if len(v.Unsaved) == 0 {
		return ""
	}
	return fmt.Sprintf("the stored model may differ from the trained one: its outputs depend on %s, which training changes and state_dict "+
		"lacks; register it as a buffer in the constructor, update it in place, and train again", list(v.Unsaved))
}

// RecordResets sets v.Reset, and returns the note for it. It calls the module in training mode, so it must follow Record.
func (p *Program) RecordResets(v *Verification, parameters []float32) (note string, err error) {
	if p.stages != nil { // A stage cannot change a buffer.
		return "", nil
	}
	p.usedBytes = 0
	var reply struct {
		plugin.Reply
		Names []string `json:"names"`
	}
	err = p.call(map[string]any{"verb": "resets", "parameters": p.inputRegion(raw.Bytes(parameters))}, &reply)
	if err != nil || len(reply.Names) == 0 {
		return "", ignoreFault(err)
	}
	v.Reset = reply.Names
	return v.resetProblem(), nil
}

// CheckResets returns a *VerificationError if stored records show that training has reset a buffer on which the module depends.
func CheckResets(content []byte) error {
	var v Verification
	if json.Unmarshal(content, &v) != nil || len(v.Reset) == 0 { // Verify reports damaged records.
		return nil
	}
	return &VerificationError{v.resetProblem()}
}

func (v *Verification) resetProblem() string {
	return fmt.Sprintf("the module changes the buffer %s, but Weir resets it before every call, so the job has trained another model than "+
		"plain PyTorch would; register it as a floating-point buffer without persistent=False, and train again", list(v.Reset))
}
