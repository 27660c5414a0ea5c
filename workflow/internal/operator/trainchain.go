package operator

import (
	"slices"

	"github.com/weir-ml/weir/internal/edition"
)

// The values of TrainConfig.ChangedData.
const (
	ChangedReplay = "replay"
	ChangedTrain  = "train"
	ChangedSkip   = "skip"
)

var changedDataSetting = Setting{
	Name: "changed_data", Since: edition.LearnedRecords, Type: OneOf(ChangedReplay, ChangedTrain, ChangedSkip),
	Doc: "For a warm start ('from'): what to do with files that replace or overlap records that the model has learned. 'replay' treats them as a " +
		"correction, and trains the affected jobs again. 'train' learns them as new records. 'skip' ignores them. " +
		"Default: a corrected partition of a date is replayed, and the job fails if the data does not show what has happened.",
}

// Learned lists the leading records of files, in the notation of model.History.Data.
type Learned struct {
	Files []string `json:"files,omitempty"`
	// Earlier holds further lists. They can be stored as separate objects, so that joining lists needs no access to them.
	Earlier []*Learned `json:"earlier,omitempty"`
}

// All returns the files of all lists. l may be nil.
func (l *Learned) All() []string {
	if l == nil {
		return nil
	}
	all := slices.Clone(l.Files)
	for _, earlier := range l.Earlier {
		all = append(all, earlier.All()...)
	}
	return all
}
