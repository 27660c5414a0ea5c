package proposal

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
)

// TreePatience is the number of rounds without improvement after which proposed trees stop.
const TreePatience = 50

const (
	// minGain is the share by which a model's loss must be below the constant's to matter, however many records there are.
	minGain = 0.005
	// maxChance is the accepted probability that a trial on pure noise has a clear winner.
	maxChance = 0.05
)

// Trial is a comparison of models on records outside the test set.
type Trial struct {
	// Metric is log_loss or rmse.
	Metric string
	// Records is the number of records on which each model was scored, and Folds the number of times it was trained.
	Records, Folds int
	// Effective, if not 0, is the number of independent records that they are worth, given their weights and groups.
	Effective float64
	// Entries are in ascending order of loss, followed by those that were not tried.
	Entries []TrialEntry
}

// TrialEntry is one kind of model in a Trial.
type TrialEntry struct {
	// Model is constant, linear, trees or network.
	Model string
	Loss  float64
	// Training is nil for the constant, and for a model that was not tried.
	Training *Training
	// Skipped, if not empty, is why the model was not tried.
	Skipped string
}

// Adopt replaces the proposed model by the best one of a trial that the edition can train, if there is any. If that
// model is not clearly better than a constant, it adds a warning and tightens the condition for deployment.
func (p *Proposal) Adopt(t Trial, e edition.Edition) {
	t.Entries = slices.Clone(t.Entries)
	for i, entry := range t.Entries {
		if entry.Training != nil && entry.Training.Trees != nil && !e.Has(edition.Trees) {
			t.Entries[i] = TrialEntry{Model: entry.Model, Skipped: fmt.Sprintf("requires Weir edition %d", edition.Trees)}
			p.Warnings = append(p.Warnings, fmt.Sprintf("trees were not considered, because they require Weir edition %d; upgrade all nodes", edition.Trees))
		}
	}
	best := t.winner()
	if best < 0 {
		return
	}
	if t.Entries[best].Training.Trees != nil {
		p.WithoutTrees = new(p.Training)
	}
	p.Trial, p.Training = &t, *t.Entries[best].Training
	for _, entry := range t.Entries {
		if entry.Training == nil && entry.Skipped == "" && !t.isClearWin(t.Entries[best].Loss, entry.Loss) {
			if e.Has(edition.Reports) {
				p.Bar = p.strictBaseline()
			}
			p.Warnings = append(p.Warnings, fmt.Sprintf("no model was clearly better than a constant prediction (%s %s, against %s, on %s); "+
				"the columns may not predict %s, so check the label, or add columns or records",
				t.Metric, formatLoss(t.Entries[best].Loss), formatLoss(entry.Loss), humanize.Amount(t.Records, "record"), oneLine(p.Label)))
		}
	}
}

// isClearWin reports whether a loss is further below the constant's than chance explains. The best of several models
// that learn nothing is often ahead, the more so the fewer records there are. On held-out noise, a model's likelihood is
// k times the constant's with a probability of at most about 1/k (Markov's inequality), and each model has that chance.
func (t *Trial) isClearWin(loss, constant float64) bool {
	gain := constant - loss // in log likelihood per record
	if t.Metric == model.RMSE {
		gain = math.Log(constant / loss) // for normal errors
	}
	models := 0.0
	for _, e := range t.Entries {
		if e.Training != nil {
			models++
		}
	}
	return loss <= constant*(1-minGain) && gain*cmp.Or(t.Effective, float64(t.Records)) > math.Log(models/maxChance)
}

func (t *Trial) winner() int {
	return slices.IndexFunc(t.Entries, func(e TrialEntry) bool { return e.Training != nil })
}

// Leaderboard returns the lines of a table of the results.
func (t *Trial) Leaderboard() []string {
	method := "a validation set of " + humanize.Amount(t.Records, "record")
	if t.Folds > 1 {
		method = fmt.Sprintf("%s in %d folds", humanize.Amount(t.Records, "record"), t.Folds)
	}
	lines := []string{fmt.Sprintf("Leaderboard: %s on %s, excluding the test set", oneLine(t.Metric), method)}
	for i, e := range t.Entries {
		loss, remark := formatLoss(e.Loss), ""
		switch {
		case e.Skipped != "":
			loss, remark = "-", "not tried: "+e.Skipped
		case e.Training == nil:
		case e.Training.Trees == nil:
			remark = humanize.Amount(e.Training.Epochs, "epoch")
		case e.Training.Patience > 0:
			remark = fmt.Sprintf("%d leaves, early stopping", e.Training.Trees.Leaves)
		default:
			remark = fmt.Sprintf("%d leaves, %s", e.Training.Trees.Leaves, humanize.Amount(e.Training.Trees.Rounds, "round"))
		}
		if i == t.winner() {
			remark += " (chosen)"
		}
		lines = append(lines, strings.TrimRight(fmt.Sprintf("  %-9s %-10s %s", oneLine(e.Model), loss, oneLine(remark)), " "))
	}
	return lines
}

// formatLoss shows four significant digits, since the best models are often close.
func formatLoss(x float64) string {
	if x >= 1000 && x < 1e10 {
		return fmt.Sprintf("%.0f", x)
	}
	return fmt.Sprintf("%#.4g", x)
}
