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
	"github.com/weir-ml/weir/training/optim"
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

// descent returns a candidate that is trained by gradient descent. The learning rate decays to 0 over the epochs, so an
// earlier epoch of a long job is not what a shorter job would yield. Early stopping therefore trains for ever more
// epochs, until that no longer helps.
func (t *trial) descent(name string, propose func(proposal.Shape) proposal.Training) candidate {
	return func(ctx context.Context) (proposal.TrialEntry, error) {
		shape := proposal.Shape{
			Records: float64(t.raw.Records()), Regression: t.schema.IsNumber(), Categories: len(t.schema.Categories) > 0,
			Words: slices.ContainsFunc(t.schema.Categories, func(c string) bool { return strings.HasPrefix(c, "words(") }),
		}
		training := propose(shape)
		m, err := model.New(specOf(training), t.schema)
		if err != nil {
			return proposal.TrialEntry{}, err
		}
		best, budget := proposal.TrialEntry{Model: name, Skipped: "the table is too wide"}, descentBudget
		perEpoch, usual := t.epochCost(m), training.Epochs
		for _, epochs := range slices.Compact([]int{(usual + 7) / 8, (usual + 2) / 3, usual, 3 * usual}) {
			if budget -= float64(perEpoch * float64(epochs)); budget < 0 || len(t.scaled.Keys())*dimension(m) > maxTableValues {
				break
			}
			training.Epochs = epochs
			loss, foldLosses := 0.0, make([]float64, len(t.folds))
			for i, f := range t.folds {
				predictions, err := t.fit(ctx, m, training, f)
				if err != nil {
					return best, err
				}
				part := t.loss(f, predictions)
				loss, foldLosses[i] = loss+part, part/t.share(f)
			}
			if best.Training != nil && !t.improves(loss, best.Loss, 0.001) {
				break
			}
			if math.IsNaN(loss) || math.IsInf(loss, 0) {
				return proposal.TrialEntry{Model: name, Skipped: "training diverged"}, nil
			}
			shape.Records = float64(t.records)
			final := propose(shape)
			if final.Epochs = min(final.Epochs, epochs); !t.isSample() {
				final.Epochs = epochs
			}
			if name == "linear" && !shape.Words {
				final.Why = "A linear model with one weight per column and value."
			}
			best = proposal.TrialEntry{Model: name, Loss: loss, FoldLosses: foldLosses, Training: &final}
		}
		return best, nil
	}
}

// epochCost estimates the nanoseconds of one epoch on all folds.
func (t *trial) epochCost(m *model.Model) float64 {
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

// parameters is a vector with its optimizer.
type parameters struct {
	optimizer optim.Optimizer
	values    []float32
	state     [][]float32
}

func newParameters(o *proposal.Optimizer, n int, steps uint64) (*parameters, error) {
	optimizer, err := optim.New(optim.Spec{
		Name: o.Name, Rate: float32(o.Rate), WeightDecay: float32(o.WeightDecay), L2: float32(o.L2),
		Schedule: optim.Schedule{Name: "cosine"}.Over(steps),
	})
	p := &parameters{optimizer: optimizer, values: make([]float32, n)}
	for range optimizer.Slots() {
		p.state = append(p.state, make([]float32, n))
	}
	return p, err
}

// fit trains on a fold as a synchronous job would, and returns the predictions for its validation records.
func (t *trial) fit(ctx context.Context, m *model.Model, training proposal.Training, f fold) ([]float32, error) {
	plan := dataloader.Plan{Records: len(f.training), Replicas: 1, Batch: training.Batch * training.Replicas, Epochs: training.Epochs, Seed: seed}
	dense, err := newParameters(training.Optimizer, m.NumParameters(), plan.Steps())
	if err != nil {
		return nil, err
	}
	m.Initialize(dense.values, 0, seed)
	keys, width := t.scaled.Keys(), dimension(m)
	table, err := newParameters(cmp.Or(training.Table, training.Optimizer), len(keys)*width, plan.Steps())
	if err != nil {
		return nil, err
	}
	var (
		ws, gradient = model.NewWorkspace(), make([]float32, m.NumParameters())
		trained      = make([]bool, len(keys))
		positions    = make([]uint32, len(keys)) // in used, plus 1
		rowState     = make([][]float32, len(table.state))
		batch        model.Batch
		records      []int
		used         []int // the offsets of the batch's rows in table
	)
	for step := range plan.Steps() {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		records = plan.Draw(records, step, 0)
		for i, r := range records {
			records[i] = f.training[r]
		}
		t.scaled.Batch(records, &batch)
		used, batch.Table = used[:0], batch.Table[:0]
		for i, key := range batch.Categories {
			if positions[key] == 0 {
				row := table.values[int(key)*width:][:width]
				if !trained[key] {
					m.InitializeRow(row, keys[key], seed)
				}
				used, batch.Table = append(used, int(key)*width), append(batch.Table, row...)
				positions[key], trained[key] = uint32(len(used)), true
			}
			batch.Categories[i] = positions[key] - 1
		}
		m.Gradient(ws, dense.values, batch, gradient)
		rows := ws.TableGradient()
		norm := float32(math.Sqrt(float64(kernel.Dot(gradient, gradient) + kernel.Dot(rows, rows))))
		scale := min(1/float32(len(records)), clipNorm/norm)
		kernel.Scale(scale, gradient)
		kernel.Scale(scale, rows)
		dense.optimizer.Update(step+1, dense.values, dense.state, gradient)
		update := table.optimizer.Step(0, step+1)
		for i, at := range used {
			for slot, state := range table.state {
				rowState[slot] = state[at:][:width]
			}
			update.Update(table.values[at:][:width], rowState, rows[i*width:][:width])
			positions[at/width] = 0
		}
	}
	predictions := make([]float32, 0, len(f.validation)*t.outputs())
	for records := range slices.Chunk(f.validation, 1024) {
		t.scaled.Batch(records, &batch)
		batch.Table = table.values
		first := len(predictions)
		predictions = predictions[:first+len(records)*t.outputs()]
		if err := m.Predict(ws, dense.values, batch, predictions[first:]); err != nil {
			return nil, err
		}
	}
	return predictions, nil
}
