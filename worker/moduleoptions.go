package worker

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/workflow"
)

var errNoTokens = errors.New("forward returned 0 tokens for every training batch, so the model has not learned; " +
	"check that truncation and masking leave some labels")

// configureModule applies and validates the settings that only a PyTorch module has, once its tensors are known.
func (o *objective) configureModule(config *workflow.TrainConfig) error {
	o.countsTokens = config.Data.Schema.Unlabeled
	if config.Model.Program.IsPipeline() {
		o.configurePipeline(config)
	} else if config.Accumulate > 1 {
		o.microBatch = config.Batch
	}
	for _, part := range config.NoDecay {
		if !slices.Contains(o.model.TrainedMatching(part), true) {
			return fmt.Errorf("no_decay: no trained parameter has %q in its name; use parts of the names from named_parameters(), such as %q",
				part, o.model.Tensors()[0].Name)
		}
	}
	return nil
}
