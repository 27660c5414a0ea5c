package model

import (
	"fmt"

	"github.com/weir-ml/weir/internal/humanize"
)

// Refit describes a model that was trained on more data with the settings of an earlier model. No held-out records remain
// for evaluating it, so it carries the evaluation of the earlier model.
type Refit struct {
	// Of is the digest of the earlier model.
	Of string `json:"of"`
	// Records and EarlierRecords are the sizes of the two training sets.
	Records        int `json:"records"`
	EarlierRecords int `json:"earlier_records"`
}

// String returns a message for users that explains which model the evaluation belongs to.
func (r *Refit) String() string {
	return fmt.Sprintf("It is a refit on %s records of model %.12s, which was trained on %s. "+
		"Until it is evaluated itself, it carries any evaluation of that model.",
		humanize.Count(r.Records), r.Of, humanize.Count(r.EarlierRecords))
}
