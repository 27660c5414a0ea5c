package proposal

import (
	"math"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model/boost"
)

// defaultFactors is the embedding dimension of a network with categorical columns.
const defaultFactors = 8

// Training is a proposed model with its hyperparameters.
type Training struct {
	// Why explains the choice of the model in one line.
	Why string
	// Units has the size of each dense layer, and is empty for a linear model. Factors is the embedding dimension of a
	// network with categorical features.
	Units   []int
	Factors int
	// Optimizer is the optimizer of the dense parameters. Table is the optimizer of the embedding table, or nil if the
	// table uses Optimizer too.
	Optimizer, Table *Optimizer
	Epochs           int
	// Batch is the batch size of each of the Replicas.
	Batch, Replicas int
	// Trees, if not nil, replaces all fields above except Why. If Patience is not 0, the trees stop early on a validation
	// set.
	Trees    *boost.Params
	Patience int
}

// Optimizer holds the optimizer settings that a proposal uses.
type Optimizer struct {
	Name                  string
	Rate, WeightDecay, L2 float64
	// IsConstant keeps the learning rate from decaying.
	IsConstant bool `json:",omitempty"`
}

const (
	replicas = 2
	// The global batch size is small for a small table, and grows so that an epoch of a large table has about
	// stepsPerEpoch steps.
	minBatch, maxBatch = 32, 4096
	stepsPerEpoch      = 1000
	// minSteps keeps the result for a small table from depending on the seed.
	minSteps = 1000
	// maxEpochs and maxRecords, the total over all epochs, keep training under a minute.
	maxEpochs, maxRecords = 40, 2_000_000
	// recordsForValue is the mean number of records per categorical value that a network needs. With fewer it overfits,
	// and a linear model is better, unless most columns are numeric. For imbalanced classes, only the effective records
	// count.
	recordsForValue = 20
	// recordsForDepth is the number of records that a second layer needs.
	recordsForDepth = 5000
	// The weight decay is one of these factors divided by the steps per epoch, so that weights decay at the same rate per
	// epoch for any table size. Classification gets more decay, because a class carries less information than a number
	// and is easier to overfit.
	classificationDecay, regressionDecay = 64.0, 16.0
)

// effectiveRecords discounts class imbalance: it returns at most twice the number of records outside the most frequent
// class.
func (p *Proposal) effectiveRecords(label dataloader.Column, records int) int {
	if p.Deviation > 0 || len(label.Frequent) == 0 {
		return records
	}
	return min(records, 2*(records-label.Missing-label.Frequent[0].Records))
}

// chooseTraining proposes a small neural network, or a linear model if there is free text or too few records per
// categorical value.
func (p *Proposal) chooseTraining(records, effective int, values valueCount) Training {
	s := Shape{
		Records: max(float64(records-p.BadRecords)*(1-holdout), 1), Regression: p.Deviation > 0,
		Categories: len(p.Categories) > 0, Words: values.textColumns > 0,
	}
	if s.Words || (values.categories*recordsForValue > effective && len(p.Categories) > p.Features) {
		return s.Linear()
	}
	return s.network(records >= recordsForDepth)
}

// Shape describes a training set, as far as the hyperparameters of a model depend on it.
type Shape struct {
	Records float64
	// Regression is set for a numeric label, Categories for categorical features, and Words if some are free text.
	Regression, Categories, Words bool
}

// schedule returns a Training with a batch size and a number of epochs. The given epochs are capped by maxRecords, and
// then raised if they amount to fewer than the given steps.
func (s Shape) schedule(steps, epochs int) Training {
	batch := minBatch
	for float64(batch*stepsPerEpoch) < s.Records && batch < maxBatch {
		batch *= 2
	}
	perEpoch := math.Ceil(s.Records / float64(batch))
	epochs = max(min(epochs, int(maxRecords/s.Records)), int(math.Ceil(float64(steps)/perEpoch)), 1)
	return Training{Epochs: epochs, Batch: batch / replicas, Replicas: replicas}
}

// Linear proposes a linear model.
func (s Shape) Linear() Training {
	t := s.schedule(minSteps/2, 5) // The problem is convex.
	t.Why = "A linear model with one weight per column and value: there are too few records per value for a larger model."
	t.Optimizer = &Optimizer{Name: "adagrad", Rate: 0.1}
	if s.Categories {
		t.Table = &Optimizer{Name: "adagrad", Rate: 0.1, L2: 0.001}
	}
	if s.Words { // The model averages over the words, so each word needs a large weight.
		t.Why = "A linear model with one weight per column, value and word."
		t.Table = &Optimizer{Name: "adagrad", Rate: 3}
	}
	return t
}

// Network proposes a small neural network.
func (s Shape) Network() Training { return s.network(s.Records >= recordsForDepth*(1-holdout)) }

func (s Shape) network(deep bool) Training {
	t := s.schedule(minSteps, maxEpochs)
	t.Why = "A small neural network, with weight_decay to limit overfitting."
	t.Units = []int{100}
	if deep {
		t.Units = []int{100, 50}
	}
	if s.Categories {
		t.Factors = defaultFactors
		// Adam would move the row of a rare value as far as that of a frequent one.
		t.Table = &Optimizer{Name: "sgd", Rate: 0.1}
	}
	decay := classificationDecay
	if s.Regression {
		decay = regressionDecay
	}
	t.Optimizer = &Optimizer{Name: "adam", Rate: 0.003, WeightDecay: min(1, decay*float64(t.Batch*replicas)/s.Records)}
	return t
}
