package proposal

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// TreePatience is the number of rounds without improvement after which proposed trees stop.
const TreePatience = 50

const (
	// minGain is the fraction by which a model's loss must be below the loss of a constant prediction. A smaller gain
	// does not count, however many records there are.
	minGain = 0.005
	// maxChance is the accepted probability that a comparison on pure noise has a clear winner.
	maxChance = 0.05
	// minGroupScore is the Entry.GroupScore of a clear win. By Student's t distribution, one of three models that learn
	// nothing reaches it with less than maxChance, even on six groups.
	minGroupScore = 3
	// maxSpread is the share by which the loss of a fold may differ from the mean without a warning. If a few folds differ
	// by that much, new records may well differ by a quarter.
	maxSpread = 0.12
	// forecastMargin is the fraction by which another model must beat trees when the task is a forecast. The comparison
	// does not see the latest records, and only trees can follow a level that changes within those records.
	forecastMargin = 0.05
)

// Leaderboard is the result of comparing models on records outside the test set. Its JSON form is the API's "trial".
type Leaderboard struct {
	// Metric is log_loss or rmse.
	Metric string
	// Records is the number of records on which each model was scored, and Folds the number of times it was trained.
	Records, Folds int
	// Effective, if not 0, is the equivalent number of independent records, given the weights and groups of the scored
	// records.
	Effective float64
	// Entries are in ascending order of loss, followed by those that were not tried.
	Entries []Entry
	// Reduced has entries for models that omit some categories. Each replaces the entry of the same kind, unless the user
	// has chosen the columns. They are not among Entries, because earlier releases would train them with all categories.
	Reduced []Entry `json:",omitempty"`
	// IsForward means that models were scored on later records than they were trained on. Time is the column by which the
	// records were ordered, unless the split holds out the last records.
	IsForward bool   `json:",omitempty"`
	Time      string `json:",omitempty"`
	// Group is the split's group column.
	Group string `json:",omitempty"`
	// Recoded, if not nil, is a clearly better comparison in which some columns of integers are categories. It replaces
	// this one, unless the user has chosen the columns. Its Categorical lists those columns.
	Recoded     *Leaderboard `json:",omitempty"`
	Categorical []string     `json:",omitempty"`
}

// Entry is one kind of model in a Leaderboard.
type Entry struct {
	// Model is constant, linear, trees or network.
	Model string
	Loss  float64
	// FoldLosses has the loss on each fold.
	FoldLosses []float64 `json:",omitempty"`
	// GroupScore is the gain over the constant in standard errors, which are estimated from how the gain varies between
	// groups. It is 0 if there is no gain, or if it was not measured.
	GroupScore float64 `json:",omitempty"`
	// Without lists the categories of the split that the model does not use.
	Without []string `json:",omitempty"`
	// Training is nil for the constant, and for a model that was not tried.
	Training *Training
	// Skipped, if not empty, is why the model was not tried.
	Skipped string
}

// Compare orders entries as in Leaderboard.Entries.
func (e Entry) Compare(other Entry) int {
	return cmp.Or(strings.Compare(e.Skipped, other.Skipped), cmp.Compare(e.Loss, other.Loss))
}

// merged returns a copy of the leaderboard in which the Reduced entries replace the others.
func (l Leaderboard) merged() Leaderboard {
	l.Entries = slices.Clone(l.Entries)
	for _, reduced := range l.Reduced {
		if i := slices.IndexFunc(l.Entries, func(e Entry) bool { return e.Model == reduced.Model }); i >= 0 {
			l.Entries[i] = reduced
			slices.SortStableFunc(l.Entries, Entry.Compare)
		}
	}
	l.Reduced = nil
	return l
}

// Adopt replaces the proposed model by the best one on a leaderboard that the edition can train, if there is any. If that
// model is not clearly better than a constant, it adds a warning and tightens the condition for deployment.
func (p *Proposal) Adopt(l Leaderboard) {
	if l.Recoded != nil && p.recode(l.Recoded.Categorical) {
		l = *l.Recoded
	}
	l.Recoded = nil
	all := l.merged()
	if p.hasFixedColumns {
		if i := all.winner(); i >= 0 && all.Entries[i].Without != nil {
			p.Warnings = append(p.Warnings, fmt.Sprintf("the best model on the leaderboard (%s) was not chosen; "+
				"it omits %s, but the settings specify the columns",
				oneLine(all.Entries[i].Model), oneLine(strings.Join(all.Entries[i].Without, ", "))))
		}
		l.Reduced = nil
	}
	l = l.merged()
	best := l.winner()
	if best < 0 {
		return
	}
	if l.Entries[best].Training.Trees != nil {
		p.WithoutTrees = new(p.Training)
	}
	p.Leaderboard, p.Training = &l, *l.Entries[best].Training
	p.omit(l.Entries[best].Without)
	p.warnOfEstimate(l, l.Entries[best])
	for _, entry := range l.Entries {
		if entry.Training == nil && entry.Skipped == "" && !l.isClearWin(l.Entries[best], entry.Loss) {
			p.Bar = p.strictBaseline()
			p.Warnings = append(p.Warnings, fmt.Sprintf("no model was clearly better than a constant prediction (%s %s, against %s, on %s); "+
				"the columns may not predict %s, so check the label, or add columns or records",
				l.Metric, formatLoss(l.Entries[best].Loss), formatLoss(entry.Loss), humanize.Amount(l.Records, "record"), oneLine(p.Label)))
		}
	}
}

// recode turns numeric features into categories, and reports whether it could.
func (p *Proposal) recode(names []string) bool {
	columns := slices.DeleteFunc(slices.Clone(p.numberColumns), func(c dataloader.Column) bool { return !slices.Contains(names, c.Name) })
	if len(columns) != len(names) { // The elements of a vector cannot be categories.
		return false
	}
	if p.hasFixedColumns {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the model comparison was better with %s under 'categories', but the settings specify the columns",
			oneLine(strings.Join(names, ", "))))
		return false
	}
	for _, c := range columns {
		p.Features--
		if c.Missing > 0 {
			p.Gaps--
		}
		if c.Outlier != nil {
			warning := workflow.OutlierWarning(oneLine(c.Name), *c.Outlier, false, p.Normalize)
			p.Warnings = slices.DeleteFunc(p.Warnings, func(w string) bool { return w == warning })
		}
		p.Categories = append(p.Categories, Decision{c.Name, "Its integers predict better as ids than as quantities."})
	}
	if len(p.Training.Units) > 0 { // It may become WithoutTrees.
		p.Training.Factors = defaultFactors
	}
	return true
}

// omit removes categories, and ignores the columns that no other category reads.
func (p *Proposal) omit(categories []string) {
	p.Categories = slices.DeleteFunc(slices.Clone(p.Categories), func(d Decision) bool { return slices.Contains(categories, d.What) })
	omitted, _ := model.ParseCategories(categories) // An invalid category cannot be among p.Categories.
	for _, c := range omitted {
		if c.IsList() {
			p.Ignore = append(p.Ignore, Decision{c.Terms[0].Column, "Trees cannot use lists or free text, and won the model comparison without them."})
		}
	}
}

// warnOfEstimate warns if the winner's loss may not hold for the records that it will predict.
func (p *Proposal) warnOfEstimate(l Leaderboard, winner Entry) {
	warn := func(format string, args ...any) { p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...)) }
	switch {
	case l.Time != "":
		warn("column %s: the model comparison forecasts later times, but the test set is a random sample, so its metrics may be too good; "+
			"to test on the latest records, set 'holdout_rows: last', which needs a table that is sorted by this column", oneLine(l.Time))
	case l.IsForward && p.Order != "" && !p.canRefit:
		warn("column %s: the latest records form the test set, so the model does not learn from them, and its error on later ones may exceed "+
			"the leaderboard's; lower 'holdout' for the model that you deploy, and retrain it regularly", oneLine(p.Order))
	case p.trend != "" && !l.IsForward && l.Group == "":
		warn("column %s: %s has a trend over this time, but the metrics apply only to times within the data; "+
			"to predict later ones, sort the table by this column and generate the workflow again", oneLine(p.trend), oneLine(p.Label))
	}
	if len(winner.FoldLosses) == 0 || (!l.IsForward && l.Group == "") {
		return
	}
	units := "periods"
	if !l.IsForward {
		units = "sets of groups"
	}
	if low, high := slices.Min(winner.FoldLosses), slices.Max(winner.FoldLosses); low < winner.Loss*(1-maxSpread) || high > winner.Loss*(1+maxSpread) {
		warn("the leaderboard is only a rough estimate: the %s of the chosen model ranges from %s to %s between %s",
			oneLine(l.Metric), formatLoss(low), formatLoss(high), units)
	}
}

// isClearWin reports whether a model's loss is further below the loss of a constant prediction than chance explains. The best of
// several models that learn nothing often beats the constant, especially if there are few records. On held-out noise, the
// probability that a model's likelihood reaches k times the constant's is at most about 1/k (Markov's inequality), and
// each model has that chance.
//
// A group counts as one record, since its labels may all be alike, unless the gain is consistent between the groups.
func (l *Leaderboard) isClearWin(winner Entry, constant float64) bool {
	records := cmp.Or(l.Effective, float64(l.Records))
	if winner.GroupScore >= minGroupScore {
		records = float64(l.Records)
	}
	loss := winner.Loss
	gain := constant - loss // in log likelihood per record
	if l.Metric == model.RMSE {
		gain = math.Log(constant / loss) // for normal errors
	}
	models := 0.0
	for _, e := range l.Entries {
		if e.Training != nil {
			models++
		}
	}
	return loss <= constant*(1-minGain) && gain*records > math.Log(models/maxChance)
}

// winner returns the index of the chosen entry, or -1. The entry with the lowest loss wins, except that trees are
// preferred for a forecast.
func (l *Leaderboard) winner() int {
	best := slices.IndexFunc(l.Entries, func(e Entry) bool { return e.Training != nil })
	trees := slices.IndexFunc(l.Entries, func(e Entry) bool { return e.Training != nil && e.Training.Trees != nil })
	if l.IsForward && trees >= 0 && l.Entries[best].Loss > l.Entries[trees].Loss*(1-forecastMargin) {
		return trees
	}
	return best
}

// Lines returns the lines of a table of the results.
func (l *Leaderboard) Lines() []string {
	l = new(cmp.Or(l.Recoded, l).merged())
	method := "a validation set of " + humanize.Amount(l.Records, "record")
	if l.Folds > 1 {
		method = fmt.Sprintf("%s in %d folds", humanize.Amount(l.Records, "record"), l.Folds)
	}
	if l.IsForward {
		method += " of later times"
	} else if l.Group != "" {
		method += " by " + oneLine(l.Group)
	}
	lines := []string{fmt.Sprintf("Leaderboard: %s on %s, excluding the test set", oneLine(l.Metric), method)}
	if l.Categorical != nil {
		lines[0] += ", with the integers of " + oneLine(strings.Join(l.Categorical, ", ")) + " as categories"
	}
	for i, e := range l.Entries {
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
		if i == l.winner() {
			if i > 0 && l.Entries[0].Training != nil {
				remark += ", nearly the best and adapts to recent changes"
			}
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
