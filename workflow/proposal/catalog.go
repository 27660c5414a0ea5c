package proposal

import (
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/humanize"
)

// Retrieval names the columns of a table in which each record is the choice of an item by a user.
type Retrieval struct{ User, Item string }

// proposeRetrieval returns a proposal for positives-only data, or nil if the table has other columns than a user, an
// item and times.
func proposeRetrieval(data string, profile *dataloader.Profile) *Proposal {
	const minChoices = 2 // With fewer choices per user, no choice can be held out.
	pair := findInteractions(profile, -1, minChoices)
	if pair == nil || isMisread(profile) {
		return nil
	}
	user, item := profile.Columns[pair[0]], profile.Columns[pair[1]]
	if user.Without != "" || item.Without != "" || user.Distinct < 2 || item.Distinct < 2 {
		return nil
	}
	p := &Proposal{
		Data: data, Header: profile.Header, MissingValues: profile.MissingValues,
		Retrieval: &Retrieval{user.Name, item.Name}, Categories: []Decision{{What: user.Name}, {What: item.Name}},
		Training: Shape{Records: float64(profile.Records) * (1 - holdout)}.retrieval(),
		Bar:      Baseline{"steps.evaluate.beats_baseline", "The baseline recommends the most popular items."},
	}
	for i, c := range profile.Columns {
		if !slices.Contains(pair, i) && !c.Foreign {
			p.Ignore = append(p.Ignore, Decision{c.Name, "Matrix factorization uses only the user and the item."})
		}
	}
	p.allowBadRecords(profile.Unreadable, profile.Errors...)
	p.allowBadRecords(user.Missing, "column "+user.Name+": the user is empty")
	if item.Missing > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: empty in %s, which training rejects; remove such records with a transform step",
			oneLine(item.Name), humanize.Amount(item.Missing, "record")))
	}
	return p
}

// retrieval proposes matrix factorization with sampled negatives. The batch size is fixed, because the effect of l2
// depends on it: a row is penalized in each step that samples it.
func (s Shape) retrieval() Training {
	const batch, steps, epochs = 1024, 300, 8
	t := Training{Batch: batch / replicas, Replicas: replicas}
	t.Epochs = max(min(epochs, int(maxRecords/s.Records)), min(int(math.Ceil(steps*batch/s.Records)), maxEpochs), 1)
	t.Why = "Retrieval, because each record is a user's choice of an item. Tune the table's l2; see docs/guides/retrieval.md."
	t.Factors = 64
	t.Optimizer = &Optimizer{Name: "adagrad", Rate: 0.003, IsConstant: true}
	t.Table = &Optimizer{Name: "adagrad", Rate: 0.1, L2: 0.0003, IsConstant: true}
	return t
}
