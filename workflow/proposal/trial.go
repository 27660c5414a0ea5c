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
	// maxSpread is the share by which the loss of a fold may differ from the mean without a warning. If a few folds differ
	// by that much, new records may well differ by a quarter.
	maxSpread = 0.12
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
	// Reduced has entries without some categories. Each replaces the entry of its kind, unless the user has chosen the
	// columns. They are not among Entries, because earlier releases would train them with all categories.
	Reduced []TrialEntry `json:",omitempty"`
	// IsForward means that models were scored on later records than they were trained on. Time is the column that ordered
	// them, unless the split holds out the last records.
	IsForward bool   `json:",omitempty"`
	Time      string `json:",omitempty"`
	// Group is the split's group column.
	Group string `json:",omitempty"`
}

// TrialEntry is one kind of model in a Trial.
type TrialEntry struct {
	// Model is constant, linear, trees or network.
	Model string
	Loss  float64
	// FoldLosses has the loss on each fold.
	FoldLosses []float64 `json:",omitempty"`
	// Without lists the categories of the split that the model does not use.
	Without []string `json:",omitempty"`
	// Training is nil for the constant, and for a model that was not tried.
	Training *Training
	// Skipped, if not empty, is why the model was not tried.
	Skipped string
}

// Compare orders entries as in Trial.Entries.
func (e TrialEntry) Compare(other TrialEntry) int {
	return cmp.Or(strings.Compare(e.Skipped, other.Skipped), cmp.Compare(e.Loss, other.Loss))
}

// merged returns a copy of the trial in which the Reduced entries replace the others.
func (t Trial) merged() Trial {
	t.Entries = slices.Clone(t.Entries)
	for _, reduced := range t.Reduced {
		if i := slices.IndexFunc(t.Entries, func(e TrialEntry) bool { return e.Model == reduced.Model }); i >= 0 {
			t.Entries[i] = reduced
			slices.SortStableFunc(t.Entries, TrialEntry.Compare)
		}
	}
	t.Reduced = nil
	return t
}

// Adopt replaces the proposed model by the best one of a trial that the edition can train, if there is any. If that
// model is not clearly better than a constant, it adds a warning and tightens the condition for deployment.
func (p *Proposal) Adopt(t Trial, e edition.Edition) {
	if all := t.merged(); p.hasFixedColumns {
		if i := all.winner(); i >= 0 && all.Entries[i].Without != nil {
			p.Warnings = append(p.Warnings, fmt.Sprintf("the best model of the trial (%s) was not chosen; "+
				"it omits %s, but the settings specify the columns",
				oneLine(all.Entries[i].Model), oneLine(strings.Join(all.Entries[i].Without, ", "))))
		}
		t.Reduced = nil
	}
	t = t.merged()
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
	p.omit(t.Entries[best].Without)
	p.warnOfEstimate(t, t.Entries[best])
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

// omit removes categories, and ignores the columns that no other category reads.
func (p *Proposal) omit(categories []string) {
	p.Categories = slices.DeleteFunc(slices.Clone(p.Categories), func(d Decision) bool { return slices.Contains(categories, d.What) })
	omitted, _ := model.ParseCategories(categories) // An invalid one is not among p.Categories.
	for _, c := range omitted {
		if c.IsList() {
			p.Ignore = append(p.Ignore, Decision{c.Terms[0].Column, "Trees cannot use lists or free text, and won the trial without them."})
		}
	}
}

// warnOfEstimate warns if the winner's loss may not hold for the records that it will predict.
func (p *Proposal) warnOfEstimate(t Trial, winner TrialEntry) {
	warn := func(format string, args ...any) { p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...)) }
	switch {
	case t.Time != "":
		warn("column %s: the trial forecasts later times, but the test set is a random sample, so its metrics may be too good; "+
			"to test on the latest records, sort the table by this column and set 'holdout_rows: last'", oneLine(t.Time))
	case t.IsForward && p.Order != "":
		warn("column %s: the latest records form the test set, so the model does not learn from them, and its error on later ones may exceed "+
			"the leaderboard's; lower 'holdout' for the model that you deploy, and retrain it regularly", oneLine(p.Order))
	case p.trend != "" && !t.IsForward && t.Group == "":
		warn("column %s: %s has a trend over this time, but the metrics apply only to times within the data; "+
			"to predict later ones, sort the table by this column and generate the workflow again", oneLine(p.trend), oneLine(p.Label))
	}
	if len(winner.FoldLosses) == 0 || !t.IsForward && t.Group == "" {
		return
	}
	units := "periods"
	if !t.IsForward {
		units = "sets of groups"
	}
	if low, high := slices.Min(winner.FoldLosses), slices.Max(winner.FoldLosses); low < winner.Loss*(1-maxSpread) || high > winner.Loss*(1+maxSpread) {
		warn("the leaderboard is only a rough estimate: the %s of the chosen model ranges from %s to %s between %s",
			oneLine(t.Metric), formatLoss(low), formatLoss(high), units)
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
	t = new(t.merged())
	method := "a validation set of " + humanize.Amount(t.Records, "record")
	if t.Folds > 1 {
		method = fmt.Sprintf("%s in %d folds", humanize.Amount(t.Records, "record"), t.Folds)
	}
	if t.IsForward {
		method += " of later times"
	} else if t.Group != "" {
		method += " by " + oneLine(t.Group)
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
		if e.Without != nil {
			remark += ", without " + strings.Join(e.Without, ", ")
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
