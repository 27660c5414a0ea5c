package leaderboard

import (
	"context"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/proposal"
)

// minElapsedGain is the fraction by which elapsed-time features must lower the loss to be kept. They need a margin
// because a model that uses them must extrapolate.
const minElapsedGain = 0.005

// minMonthlessGain is the fraction by which a forecast must improve for the month features to be dropped. It is high
// because a few periods are weak evidence.
const minMonthlessGain = 0.1

// reduce returns the entries that are better with fewer categories: trees without the lists, which they cannot use, and
// the best model without the elapsed times or the months. entries has the ranked results with all categories.
func (t *testbed) reduce(ctx context.Context, open dataloader.Opener, entries []proposal.Entry) (reduced []proposal.Entry, err error) {
	best := proposal.Entry{}
	if i := slices.IndexFunc(entries, isTrained); i >= 0 {
		best = entries[i]
	}
	if slices.ContainsFunc(entries, func(e proposal.Entry) bool { return e.Model == "trees" }) {
		if reduced, err = t.tryWithout(ctx, open, "trees", model.Category.IsList); err != nil {
			return nil, err
		}
		if reduced != nil && (!isTrained(best) || reduced[0].Loss < best.Loss) {
			best = reduced[0]
		}
	}
	if !isTrained(best) || !t.schema.HasElapsed() {
		return reduced, nil
	}
	adopt := func(e proposal.Entry) {
		best, reduced = e, append(slices.DeleteFunc(reduced, func(old proposal.Entry) bool { return old.Model == e.Model }), e)
	}
	without := func(kind string, omit func(model.Category) bool) ([]proposal.Entry, error) {
		return t.tryWithout(ctx, open, kind, func(c model.Category) bool { return omit(c) || (c.IsList() && kind == "trees") })
	}
	// Trees that forecast keep the time features, because the label may change in the latest records, on which no fold
	// trains.
	if !t.isForward || best.Model != "trees" {
		timeless, err := without(best.Model, model.Category.IsElapsed)
		if err != nil {
			return nil, err
		}
		if timeless != nil && !t.improves(best.Loss, timeless[0].Loss, minElapsedGain) {
			adopt(timeless[0])
		}
	}
	// In a short history, the months absorb a part of the trend, and a forecast meets months that it has not seen.
	for _, e := range entries {
		if !t.isForward || !isTrained(e) || (e.Model != "linear" && e.Model != best.Model) {
			continue
		}
		monthless, err := without(e.Model, isMonth)
		if err != nil {
			return nil, err
		}
		if monthless != nil && t.improves(monthless[0].Loss, best.Loss, minMonthlessGain) {
			adopt(monthless[0])
		}
	}
	return reduced, nil
}

func isMonth(c model.Category) bool { return len(c.Terms) == 1 && c.Terms[0].Function == "month" }

func isTrained(e proposal.Entry) bool { return e.Training != nil }

// tryWithout returns the entry of one kind of model without some categories, on the same folds. It returns nil if there
// are no such categories, or if the model cannot be trained without them.
func (t *testbed) tryWithout(ctx context.Context, open dataloader.Opener, kind string, omit func(model.Category) bool) ([]proposal.Entry, error) {
	other := *t
	other.schema.Categories = nil
	other.schema.Features = slices.Clone(t.schema.Features)
	var omitted []string
	categories, _ := model.ParseCategories(t.schema.Categories) // Opening the table has parsed them.
	for i, c := range categories {
		if !omit(c) {
			other.schema.Categories = append(other.schema.Categories, t.schema.Categories[i])
			continue
		}
		omitted = append(omitted, t.schema.Categories[i])
		other.schema.Features = slices.DeleteFunc(other.schema.Features, func(f model.Feature) bool { return c.IsElapsed() && f.Elapsed == c.Terms[0].Column })
	}
	if omitted == nil || len(other.schema.Features)+len(other.schema.Categories) == 0 {
		return nil, nil
	}
	if other.read(ctx, open) != nil { // An omitted column made some records invalid, so the folds no longer match.
		return nil, context.Cause(ctx)
	}
	entries, err := other.compare(ctx, []string{kind})
	if err != nil || !isTrained(entries[0]) {
		return nil, err
	}
	entries[0].Without = omitted
	return entries, nil
}
