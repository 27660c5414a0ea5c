package proposal

import (
	"math"

	"github.com/weir-ml/weir/dataloader"
)

// Training is a proposed model with its hyperparameters.
type Training struct {
	// Why explains the choice of the model in one line.
	Why string
	// Units has the size of each dense layer, and is empty for a linear model. Factors is the embedding dimension of a
	// network with categorical features.
	Units   []int
	Factors int
	// Optimizer is the optimizer of the dense parameters, and Table that of the embedding table, or nil if it is the
	// same.
	Optimizer, Table *Optimizer
	Epochs           int
	// Batch is the batch size of each of the Replicas.
	Batch, Replicas int
}

// Optimizer holds the optimizer settings that a proposal uses.
type Optimizer struct {
	Name                  string
	Rate, WeightDecay, L2 float64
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
	// The weight decay is scaled by these factors over the steps of an epoch, so that weights decay at the same rate
	// per epoch for any table size. Classification gets more, because a class carries less information than a number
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
	n := max(float64(records-p.BadRecords)*(1-holdout), 1)
	batch := minBatch
	for float64(batch*stepsPerEpoch) < n && batch < maxBatch {
		batch *= 2
	}
	t := Training{Batch: batch / replicas, Replicas: replicas}
	isLinear := values.textColumns > 0 || values.categories*recordsForValue > effective && len(p.Categories) > p.Features
	steps, epochs := minSteps, maxEpochs
	if isLinear {
		steps, epochs = minSteps/2, 5 // The problem is convex.
	}
	perEpoch := math.Ceil(n / float64(batch))
	t.Epochs = max(min(epochs, int(maxRecords/n)), int(math.Ceil(float64(steps)/perEpoch)), 1)
	if isLinear {
		t.Why = "A linear model with one weight per column and value: there are too few records per value for a larger model."
		t.Optimizer = &Optimizer{Name: "adagrad", Rate: 0.1}
		t.Table = &Optimizer{Name: "adagrad", Rate: 0.1, L2: 0.001}
		if values.textColumns > 0 { // The model averages over the words, so each word needs a large weight.
			t.Why = "A linear model with one weight per column, value and word."
			t.Table = &Optimizer{Name: "adagrad", Rate: 3}
		}
		return t
	}
	t.Why = "A small neural network, with weight_decay to limit overfitting."
	if t.Units = []int{100}; records >= recordsForDepth {
		t.Units = []int{100, 50}
	}
	if len(p.Categories) > 0 {
		t.Factors = 8
		// Adam would move the row of a rare value as far as that of a frequent one.
		t.Table = &Optimizer{Name: "sgd", Rate: 0.1}
	}
	decay := classificationDecay
	if p.Deviation > 0 {
		decay = regressionDecay
	}
	t.Optimizer = &Optimizer{Name: "adam", Rate: 0.003, WeightDecay: min(1, decay*float64(batch)/n)}
	return t
}
