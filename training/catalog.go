package training

import (
	"cmp"

	"github.com/weir-ml/weir/model"
)

// Catalog holds the setting "catalog". workflow.DecodeTrain copies the embedded CatalogSpec to TrainConfig.Model.
type Catalog struct {
	model.CatalogSpec
	// Data names a table with one record per item. It is optional.
	Data string `json:"data,omitempty"`
}

// Negatives configures how a model with a catalog finds the items that a record has not chosen.
type Negatives struct {
	// Samples is the number of items drawn for each record; 0 means DefaultSamples.
	Samples int `json:"samples,omitempty"`
	// Power is the exponent of an item's frequency in its sampling weight; nil means DefaultPower.
	Power *float32 `json:"power,omitempty"`
	// Batch uses the items of the other records in the replica's batch instead of samples.
	Batch bool `json:"batch,omitempty"`
}

// Defaults of Negatives.
const (
	DefaultSamples = 32
	DefaultPower   = 0.5
)

// PerRecord returns the number of samples for each record, which is 0 with Batch.
func (n Negatives) PerRecord() int {
	if n.Batch {
		return 0
	}
	return cmp.Or(n.Samples, DefaultSamples)
}

// Exponent returns the sampling exponent. An item's chance of being drawn as a negative is proportional to its frequency
// raised to this power.
func (n Negatives) Exponent() float32 {
	switch {
	case n.Batch:
		return 1
	case n.Power != nil:
		return *n.Power
	}
	return DefaultPower
}
