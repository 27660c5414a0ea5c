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
	// Dropped holds those of Files whose records a user has dropped.
	Dropped []string `json:"dropped,omitempty"`
	// Earlier holds further lists. They can be stored as separate objects, so that joining lists needs no access to them.
	Earlier []*Learned `json:"earlier,omitempty"`
}

// Joined returns all lists as one. l may be nil.
func (l *Learned) Joined() (all Learned) {
	if l == nil {
		return all
	}
	all.Files, all.Dropped = slices.Clone(l.Files), slices.Clone(l.Dropped)
	for _, earlier := range l.Earlier {
		joined := earlier.Joined()
		all.Files, all.Dropped = append(all.Files, joined.Files...), append(all.Dropped, joined.Dropped...)
	}
	return all
}
