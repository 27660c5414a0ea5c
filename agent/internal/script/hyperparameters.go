package script

import (
	"context"
	"encoding/json"
	"unicode/utf8"

	"github.com/weir-ml/weir/job/hyperparams"
)

// handleParameter adds a line of the parameters file to the record. It drops a line with a secret of the step, which the script's
// side has missed if the script has removed it from its environment.
func (f *Follower) handleParameter(line []byte) error {
	var parsed struct {
		Name string `json:"name"`
		hyperparams.Parameter
	}
	if !utf8.Valid(line) || json.Unmarshal(line, &parsed) != nil {
		return nil
	}
	var text string
	_ = json.Unmarshal(parsed.Value, &text) // It undoes the escapes of a string, and leaves text empty for other values.
	if all := string(line) + text; f.Redact(all) != all {
		return nil
	}
	if f.hyperparameters == nil {
		f.hyperparameters = make(hyperparams.Record)
	}
	if f.hyperparameters.Set(parsed.Name, parsed.Parameter) {
		f.hasUnreportedValue = true
	}
	return nil
}

func (f *Follower) reportHyperparameters(ctx context.Context) error {
	if !f.hasUnreportedValue || f.OnHyperparameters == nil {
		return nil
	}
	err := f.OnHyperparameters(ctx, f.hyperparameters)
	f.hasUnreportedValue = err != nil
	return err
}
