package leaderboard

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/single"
	"github.com/weir-ml/weir/workflow/proposal"
)

const (
	// descentBudget is the work that one kind of model may take, in estimated nanoseconds.
	descentBudget = 10e9
	// clipNorm is that of a generated workflow.
	clipNorm = 10
	// maxTableValues bounds the embedding table, and with it the memory.
	maxTableValues = 50_000_000
)

// descent returns a candidate that is trained by gradient descent. The learning rate decays to 0 over the epochs, so
// stopping a long job early does not give the same model as running a shorter job. Early stopping is therefore done by
// retraining with more and more epochs, until the result no longer improves.
func (t *testbed) descent(name string, propose func(proposal.Shape) proposal.Training) candidate {
	return func(ctx context.Context) (proposal.Entry, error) {
		shape := proposal.Shape{
			Records: float64(t.raw.Records()), Regression: t.schema.IsNumber(), Categories: len(t.schema.Categories) > 0,
			Words: slices.ContainsFunc(t.schema.Categories, func(c string) bool { return strings.HasPrefix(c, "words(") }),
		}
		training := propose(shape)
		m, err := model.New(specOf(training), t.schema)
		if err != nil {
			return proposal.Entry{}, err
		}
		best := proposal.Entry{Model: name, Skipped: "the table is too wide"}
		budget := descentBudget
		perEpoch, usual := t.epochCost(m), training.Epochs
		for _, epochs := range slices.Compact([]int{(usual + 7) / 8, (usual + 2) / 3, usual, 3 * usual}) {
			budget -= float64(perEpoch * float64(epochs))
			if budget < 0 || len(t.scaled.Keys())*dimension(m) > maxTableValues {
				break
			}
			training.Epochs = epochs
			loss, foldLosses := 0.0, make([]float64, len(t.folds))
			predictions := make([][]float32, len(t.folds))
			for i, f := range t.folds {
				predictions[i], err = t.fit(ctx, m, training, f)
				if err != nil {
					return best, err
				}
				part := t.loss(f, predictions[i])
				loss, foldLosses[i] = loss+part, part/t.share(f)
			}
			if best.Training != nil && !t.improves(loss, best.Loss, 0.001) {
				break
			}
			if math.IsNaN(loss) || math.IsInf(loss, 0) {
				return proposal.Entry{Model: name, Skipped: "training diverged"}, nil
			}
			shape.Records = float64(t.records)
			final := propose(shape)
			final.Epochs = min(final.Epochs, epochs)
			if !t.isSample() {
				final.Epochs = epochs
			}
			if name == "linear" && !shape.Words {
				final.Why = "A linear model with one weight per column and value."
			}
			best = proposal.Entry{Model: name, Loss: loss, FoldLosses: foldLosses, GroupScore: t.groupScore(predictions), Training: &final}
		}
		return best, nil
	}
}

// epochCost estimates the nanoseconds of one epoch on all folds.
func (t *testbed) epochCost(m *model.Model) float64 {
	keys := len(t.scaled.Block(0, t.scaled.Records()).Categories)
	perFold := t.scaled.Records()*(300+m.NumParameters()/5) + keys*(40+2*dimension(m))
	return float64(perFold * len(t.folds) * (maxFolds - 1) / maxFolds)
}

func dimension(m *model.Model) int {
	if tables := m.Tables(); len(tables) > 0 {
		return tables[0].Dimension
	}
	return 0
}

func specOf(t proposal.Training) model.Spec {
	spec := model.Spec{Factors: t.Factors}
	if t.Factors > 0 {
		spec.Pairs = new(false)
	}
	for _, units := range t.Units {
		spec.Layers = append(spec.Layers, model.Layer{Type: "dense", Units: units, Activation: "relu"})
	}
	return spec
}

func newOptimizer(o *proposal.Optimizer, steps uint64) (optim.Optimizer, error) {
	return optim.New(optim.Spec{
		Name: o.Name, Rate: float32(o.Rate), WeightDecay: float32(o.WeightDecay), L2: float32(o.L2),
		Schedule: optim.Schedule{Name: "cosine"}.Over(steps),
	})
}

// fit trains on a fold as a synchronous job would, and returns the predictions for its validation records.
func (t *testbed) fit(ctx context.Context, m *model.Model, training proposal.Training, f fold) ([]float32, error) {
	plan := dataloader.Plan{Records: len(f.training), Replicas: 1, Batch: training.Batch * training.Replicas, Epochs: training.Epochs, Seed: seed}
	optimizer, err := newOptimizer(training.Optimizer, plan.Steps())
	rowOptimizer, rowErr := newOptimizer(cmp.Or(training.Table, training.Optimizer), plan.Steps())
	if err := cmp.Or(err, rowErr); err != nil {
		return nil, err
	}
	var (
		keys, width  = t.scaled.Keys(), dimension(m)
		trainer      = single.New(m, keys, seed, optimizer, rowOptimizer)
		ws, gradient = model.NewWorkspace(), make([]float32, m.NumParameters())
		trained      = make([]bool, len(keys))
		positions    = make([]uint32, len(keys)) // each is an index into ids, plus 1
		batch        model.Batch
		records      []int
		ids          []uint32 // the batch's embedding rows
	)
	load := func(records []int, isTraining bool) {
		t.scaled.Batch(records, &batch)
		ids = ids[:0]
		for i, id := range batch.Categories {
			if positions[id] == 0 {
				ids = append(ids, id)
				positions[id] = uint32(len(ids))
			}
			batch.Categories[i] = positions[id] - 1
		}
		batch.Table = sparse.Resize(batch.Table, len(ids)*width)
		trainer.Gather(ids, batch.Table)
		for i, id := range ids {
			positions[id], trained[id] = 0, trained[id] || isTraining
			if !trained[id] {
				clear(batch.Table[i*width:][:width]) // An exported model has no row for a value that it has not seen.
			}
		}
	}
	err = trainer.Train(ctx, plan.Steps(), func(step uint64) (dense, rows []float32, scale float32, err error) {
		records = plan.Draw(records, step, 0)
		for i, r := range records {
			records[i] = f.training[r]
		}
		load(records, true)
		m.Gradient(ws, trainer.Parameters, batch, gradient)
		rows = ws.TableGradient()
		norm := float32(math.Sqrt(float64(kernel.Dot(gradient, gradient) + kernel.Dot(rows, rows))))
		return gradient, rows, min(1/float32(len(records)), clipNorm/norm), nil
	})
	if err != nil {
		return nil, err
	}
	predictions := make([]float32, 0, len(f.validation)*t.outputs())
	for records := range slices.Chunk(f.validation, 1024) {
		load(records, false)
		first := len(predictions)
		predictions = predictions[:first+len(records)*t.outputs()]
		if err := m.Predict(ws, trainer.Parameters, batch, predictions[first:]); err != nil {
			return nil, err
		}
	}
	return predictions, nil
}
