package leaderboard

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/workflow/proposal"
)

const (
	// treeBudget is the work allowed for each tree size, in estimated nanoseconds.
	treeBudget = 8e9
	maxRounds  = 2000
	// If the budget allows fewer than slowRounds, the learning rate is raised. Below minRounds, trees are not tried.
	slowRounds, minRounds = 600, 30
	// largeTreeRecords is the minimum number of training records for trying large trees.
	largeTreeRecords = 2000
)

// trees returns one candidate per tree size. Small trees suit noisy or additive labels, and large trees suit labels that
// depend on feature interactions.
func (t *testbed) trees() []candidate {
	skip := func(reason string) []candidate {
		return []candidate{func(context.Context) (proposal.Entry, error) {
			return proposal.Entry{Model: "trees", Skipped: reason}, nil
		}}
	}
	categories, _ := t.schema.ParseCategories(t.schema.Categories) // Opening the table has parsed them.
	if slices.ContainsFunc(categories, model.Category.IsList) {
		return skip("trees cannot use lists or free text")
	}
	if len(t.schema.Classes) > boost.MaxClasses {
		return skip(fmt.Sprintf("trees take at most %d classes", boost.MaxClasses))
	}
	sizes := []int{16, 4}
	if t.records >= largeTreeRecords {
		sizes = []int{64, 16, 4}
	}
	var candidates []candidate
	for _, leaves := range sizes {
		c := boost.Config{
			Params: boost.Params{Leaves: leaves, LearningRate: 0.05}, Seed: seed,
			Classes: len(t.schema.Classes), Numbers: len(t.schema.Unscaled().Features), Categories: len(categories),
			EncodesCategories: true,
		}
		c.Rounds = min(maxRounds, int(treeBudget/t.roundCost(c)))
		if c.Rounds < slowRounds {
			c.LearningRate = min(0.3, math.Round(5*slowRounds/float64(max(c.Rounds, 1)))/100)
		}
		if c.Rounds >= minRounds && c.Validate() == nil {
			candidates = append(candidates, func(ctx context.Context) (proposal.Entry, error) { return t.boost(ctx, c) })
		}
	}
	if candidates == nil {
		return skip("the table has too many columns or classes")
	}
	return candidates
}

// roundCost estimates the nanoseconds of one round on all folds: the passes over the rows, and the scans of the bins.
func (t *testbed) roundCost(c boost.Config) float64 {
	records, features, trees := t.raw.Records(), c.Numbers+c.Categories, 1
	if c.Classes > 2 {
		trees = c.Classes
	}
	return float64(len(t.folds) * trees * (records*(40+features) + c.Leaves*features*4*min(255, records/c.Leaves)))
}

// boost trains on all folds in lockstep. Early stopping uses their mean loss, which is less noisy than the loss of a
// single fold.
func (t *testbed) boost(ctx context.Context, c boost.Config) (proposal.Entry, error) {
	entry := proposal.Entry{Model: "trees"}
	jobs := make([]*boost.Local, len(t.folds))
	shares := make([]float64, len(t.folds))
	for i, f := range t.folds {
		var err error
		if jobs[i], err = boost.NewLocal(c, t.rows(f.training), t.rows(f.validation)); err != nil {
			entry.Skipped = err.Error()
			return entry, nil
		}
		shares[i] = t.share(f)
	}
	best := 0
	for round := 1; round <= c.Rounds && round <= best+proposal.TreePatience; round++ {
		loss := 0.0
		for i, job := range jobs {
			if err := job.Run(ctx, round); err != nil {
				return entry, err
			}
			loss += float64(shares[i] * job.History()[round].Validation)
		}
		if best == 0 || t.improves(loss, entry.Loss, 0.0005) {
			best, entry.Loss = round, loss
		}
	}
	for _, job := range jobs {
		entry.FoldLosses = append(entry.FoldLosses, job.History()[best].Validation)
	}
	if t.groupIndexes != nil {
		predictions, err := t.treePredictions(ctx, c, best)
		if err != nil {
			return entry, err
		}
		entry.GroupScore = t.groupScore(predictions)
	}
	final := proposal.Training{Trees: &c.Params}
	if t.isSample() || (c.Rounds < maxRounds && best+proposal.TreePatience > c.Rounds) {
		// The comparison cannot tell how many rounds the whole training set needs.
		final.Why = "Gradient-boosted trees."
		final.Patience = proposal.TreePatience
		c.Rounds = maxRounds
	} else {
		final.Why = "Gradient-boosted trees, with 10% more rounds than were best in the model comparison, which had fewer records."
		c.Rounds = best + best/10
	}
	entry.Training = &final
	return entry, nil
}

// treePredictions returns the predictions for each fold after the given number of rounds. It trains again, because a job
// with validation records keeps the round that suits them best, which would overstate its gain.
func (t *testbed) treePredictions(ctx context.Context, c boost.Config, rounds int) ([][]float32, error) {
	c.Rounds = rounds
	predictions := make([][]float32, len(t.folds))
	for i, f := range t.folds {
		result, err := boost.Train(ctx, c, t.rows(f.training), boost.Rows{})
		if err != nil {
			return nil, err
		}
		predictor, err := result.Forest.Compile()
		if err != nil {
			return nil, err
		}
		outputs := make([]float64, len(f.validation)*result.Forest.Outputs())
		predictor.Predict32(outputs, result.AppendFeatures(nil, t.rows(f.validation)))
		for _, output := range outputs {
			if c.Classes == 2 { // The only output is the probability of the second class.
				predictions[i] = append(predictions[i], float32(1-output))
			}
			predictions[i] = append(predictions[i], float32(output))
		}
	}
	return predictions, nil
}

func (t *testbed) rows(records []int) boost.Rows {
	var b model.Batch
	t.raw.Batch(records, &b)
	rows := boost.Rows{Numbers: b.Features, Weights: b.Weights}
	for _, index := range b.Categories {
		rows.Keys = append(rows.Keys, t.raw.Keys()[index])
	}
	for _, r := range records {
		rows.Labels = append(rows.Labels, t.labels[r])
	}
	return rows
}
