// Package leaderboard compares a constant, a linear model, gradient-boosted trees and a neural network on a table, in one
// process, so that 'weir init' can propose the best. Start with Run.
//
// All models are scored on the same folds. Their work is bounded by estimates of its cost and never by a clock, so the
// result depends only on the records.
package leaderboard

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/proposal"
)

const (
	// minRecords gives each fold two records, which is enough to show which models overfit badly.
	minRecords = 10
	// seed is the random seed that a generated workflow uses.
	seed = 1
)

// Models returns the kinds of model that Run can try.
func Models() []string { return []string{"linear", "trees", "network"} }

// MaxRecords returns the size of the sample that should stand in for a larger training set.
func MaxRecords(schema model.Schema) int {
	return max(1000, min(100_000, 2_000_000/max(1, len(schema.Features)+len(schema.Categories))))
}

// testbed holds what the candidates share. It is immutable.
type testbed struct {
	data dataloader.Dataset
	// schema is the schema of data, possibly with some categories removed.
	schema model.Schema
	// scaled holds the records with features scaled for gradient descent, and raw holds them unscaled.
	scaled, raw *dataloader.Table
	// labels holds the class or numeric label of each record, and weights holds the weight of each record.
	labels, weights []float32
	groups          []uint64       // nil without groups
	groupIndexes    map[uint64]int // see indexGroups
	folds           []fold
	isForward       bool   // see proposal.Leaderboard
	time            string // see proposal.Leaderboard
	records         int    // the size of the whole training set
	constantLoss    float64
}

// candidate trains a model on every fold. The entry's loss is the mean log loss or squared error.
type candidate func(ctx context.Context) (proposal.Entry, error)

// Run compares the given kinds of model on data, which is all or a sample of a training set with the given number of
// records. The entries have hyperparameters for that whole set. It returns an error if it can try none of the models.
func Run(ctx context.Context, open dataloader.Opener, data dataloader.Dataset, records int, models []string) (proposal.Leaderboard, error) {
	t, err := load(ctx, open, data, records)
	if err != nil {
		return proposal.Leaderboard{}, err
	}
	board, err := t.run(ctx, open, models)
	if err != nil {
		return proposal.Leaderboard{}, err
	}
	board.Recoded, err = t.tryAsCategories(ctx, open, models, board)
	return board, err
}

// run compares the given kinds of model on the columns of t.schema.
func (t *testbed) run(ctx context.Context, open dataloader.Opener, models []string) (proposal.Leaderboard, error) {
	entries, err := t.compare(ctx, models)
	if err != nil {
		return proposal.Leaderboard{}, err
	}
	reduced, err := t.reduce(ctx, open, entries)
	if err != nil {
		return proposal.Leaderboard{}, err
	}
	if !slices.ContainsFunc(entries, isTrained) && reduced == nil {
		return proposal.Leaderboard{}, errors.New(entries[0].Skipped)
	}
	return t.result(rank(append(entries, proposal.Entry{Model: "constant", Loss: t.constantLoss})), reduced), nil
}

// compare returns the ranked entries of the given kinds of model.
func (t *testbed) compare(ctx context.Context, models []string) ([]proposal.Entry, error) {
	var candidates []candidate
	if slices.Contains(models, "network") {
		candidates = append(candidates, t.descent("network", proposal.Shape.Network))
	}
	if slices.Contains(models, "trees") {
		candidates = append(candidates, t.trees()...)
	}
	if slices.Contains(models, "linear") {
		candidates = append(candidates, t.descent("linear", proposal.Shape.Linear))
	}
	entries := make([]proposal.Entry, len(candidates))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(runtime.GOMAXPROCS(0))
	for i, c := range candidates {
		group.Go(func() (err error) {
			entries[i], err = c(ctx)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return rank(entries), nil
}

// rank orders the entries, and keeps the best of each kind.
func rank(entries []proposal.Entry) (ranked []proposal.Entry) {
	slices.SortStableFunc(entries, proposal.Entry.Compare)
	for _, e := range entries {
		if !slices.ContainsFunc(ranked, func(better proposal.Entry) bool { return better.Model == e.Model }) {
			ranked = append(ranked, e)
		}
	}
	return ranked
}

// result returns the leaderboard, and converts the losses of its entries to its metric.
func (t *testbed) result(entries, reduced []proposal.Entry) proposal.Leaderboard {
	result := proposal.Leaderboard{
		Metric: model.LogLoss, Folds: len(t.folds), Effective: t.effectiveRecords(), Entries: entries, Reduced: reduced,
		IsForward: t.isForward, Time: t.time, Group: t.schema.Group,
	}
	for _, f := range t.folds {
		result.Records += len(f.validation)
	}
	if !t.schema.IsNumber() {
		return result
	}
	result.Metric = model.RMSE
	for _, list := range [][]proposal.Entry{entries, reduced} {
		for i := range list {
			list[i].Loss = math.Sqrt(list[i].Loss)
			for j, loss := range list[i].FoldLosses {
				list[i].FoldLosses[j] = math.Sqrt(loss)
			}
		}
	}
	return result
}

// effectiveRecords returns Kish's effective sample size of the scored records. A group counts as one record, since its
// labels may all be alike.
func (t *testbed) effectiveRecords() float64 {
	var sum, squares float64
	groupWeights := make(map[uint64]float64)
	for _, f := range t.folds {
		for _, r := range f.validation {
			w, before := float64(t.weights[r]), 0.0
			if t.groups != nil {
				before = groupWeights[t.groups[r]]
				groupWeights[t.groups[r]] += w
			}
			sum, squares = sum+w, squares+float64(w*(before+before+w))
		}
	}
	return sum * sum / squares
}

func load(ctx context.Context, open dataloader.Opener, data dataloader.Dataset, records int) (t *testbed, err error) {
	if data.Records < minRecords {
		return nil, fmt.Errorf("%d training records are too few to compare models", data.Records)
	}
	t = &testbed{data: data, schema: data.Schema, records: records}
	if err := t.read(ctx, open); err != nil {
		return nil, err
	}
	all := t.raw.Block(0, data.Records)
	t.labels = slices.Clone(all.Targets)
	t.weights = all.Weights
	t.groups = all.Groups
	for _, class := range all.Labels {
		t.labels = append(t.labels, float32(class))
	}
	if t.weights == nil {
		t.weights = slices.Repeat([]float32{1}, data.Records)
	}
	s := data.Selection
	t.divide(s != nil && (s.From > 0 || s.Middle > 0 || s.Last))
	for _, f := range t.folds {
		if t.weight(f.training) == 0 || t.weight(f.validation) == 0 {
			return nil, errors.New("too few groups or records with a weight to compare models")
		}
	}
	t.groupIndexes = t.indexGroups()
	t.constantLoss = t.constant()
	return t, nil
}

// read loads the columns of t.schema.
func (t *testbed) read(ctx context.Context, open dataloader.Opener) (err error) {
	data := t.data
	data.Schema = t.schema
	if t.scaled, err = dataloader.Open(ctx, open, data); err != nil {
		return err
	}
	data.Schema = t.schema.Unscaled()
	t.raw, err = dataloader.Open(ctx, open, data)
	return err
}

func (t *testbed) weight(records []int) (sum float64) {
	for _, r := range records {
		sum += float64(t.weights[r])
	}
	return sum
}

// share returns the weight of a fold in the mean loss over all folds.
func (t *testbed) share(f fold) float64 {
	total := 0.0
	for _, other := range t.folds {
		total += t.weight(other.validation)
	}
	return t.weight(f.validation) / total
}

// outputs returns the number of values in a prediction.
func (t *testbed) outputs() int { return max(1, len(t.schema.Classes)) }

// loss returns a fold's part of the mean loss, given the predictions for its validation records.
func (t *testbed) loss(f fold, predictions []float32) (sum float64) {
	for i, r := range f.validation {
		sum += float64(t.recordLoss(r, predictions[i*t.outputs():]) * float64(t.weights[r]))
	}
	return float64(sum / t.weight(f.validation) * t.share(f))
}

// recordLoss returns the squared error or the log loss of the prediction for record r.
func (t *testbed) recordLoss(r int, prediction []float32) float64 {
	if t.schema.IsNumber() {
		d := float64(prediction[0]) - float64(t.labels[r])
		return float64(d * d)
	}
	p := []float32{max(prediction[int(t.labels[r])], 1e-15)}
	kernel.Log(p, p)
	return -float64(p[0])
}

// constant returns the loss of the constant predictions.
func (t *testbed) constant() (loss float64) {
	for _, f := range t.folds {
		loss += t.loss(f, slices.Repeat(t.constantPrediction(f), len(f.validation)))
	}
	return loss
}

// constantPrediction returns the mean label of a fold's training records, or the frequencies of their classes.
func (t *testbed) constantPrediction(f fold) []float32 {
	sums, prediction := make([]float64, t.outputs()), make([]float32, t.outputs())
	for _, r := range f.training {
		w := float64(t.weights[r])
		if t.schema.IsNumber() {
			sums[0] += float64(w * float64(t.labels[r]))
		} else {
			sums[int(t.labels[r])] += w
		}
	}
	weight := t.weight(f.training)
	for i, sum := range sums {
		if sum == 0 && !t.schema.IsNumber() { // A probability of 0 for an unseen class would make any model look good.
			sum = weight / float64(2*len(f.training))
		}
		prediction[i] = float32(sum / weight)
	}
	return prediction
}

// improves reports whether loss is lower than other by enough to make longer training worthwhile. share is the minimum
// relative gain. The constantLoss term adds an absolute margin, which ends training on a label that can be predicted
// exactly, whose loss would fall forever.
func (t *testbed) improves(loss, other, share float64) bool {
	return loss < float64(other*(1-share))-float64(t.constantLoss*share/100)
}

func (t *testbed) isSample() bool { return t.raw.Records() < t.records }
