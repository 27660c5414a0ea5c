package proposal

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/dataloader"
)

// ForFiles returns a proposal for a directory in which each file is one record, given the number of files by class.
// Only a PyTorch module can read them, so it needs Overrides.Class.
func (o Options) ForFiles(data string, classes map[string]int) (*Proposal, error) {
	if len(classes) < 2 {
		return nil, fmt.Errorf("%s: all files are in one subdirectory, so there is nothing to predict; give each class its own", data)
	}
	label, records := dataloader.Column{Distinct: len(classes)}, 0
	for _, class := range slices.Sorted(maps.Keys(classes)) {
		label.Frequent = append(label.Frequent, dataloader.ValueCount{Value: class, Records: classes[class]})
		records += classes[class]
	}
	p := &Proposal{
		Data: data, Label: o.Label, Classes: len(classes), Declared: true,
		Training: Training{Epochs: fileEpochs, Batch: minBatch / replicas, Replicas: replicas},
	}
	p.Bar = constantBaseline
	return p, nil
}

// fileEpochs is lower than for a table, because files are slow to decode and their models are usually pretrained.
const fileEpochs = 5
