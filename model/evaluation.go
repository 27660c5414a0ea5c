package model

import (
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/internal/stats"
)

// maxAUCClasses is the largest number of classes for which AUC is computed, since it needs one value per record and
// class.
const maxAUCClasses = 20

// Evaluation accumulates a model's metrics over batches of records. It is not safe for concurrent use.
type Evaluation struct {
	model     *Model
	workspace *Workspace
	records   int
	weight    float64 // the total weight of all records, or their number of tokens
	loss      float64
	correct   float64 // weight of the records whose class is predicted
	classes   []int32 // predicted for the current batch
	// scores holds, per class, the scores of its negative and its positive records. With two classes there is one
	// entry, whose scores are logit margins; otherwise the scores are probabilities.
	scores   [][2][]float32
	weighted [][2]stats.WeightedScores // replaces scores if the batches have weights
	grouped  []stats.GroupedScore      // only for two classes and records with groups

	visit func(b Batch, predictions []float32, classes []int32) // see Observe

	regressionLoss float64 // weighted sum; see Model.RegressionLoss

	outcomes *outcomes // nil unless CompareBy was called

	values  int // number of categorical values
	unknown int // number of categorical values without an embedding row

	tasks []*Evaluation // one per label, if the model has several

	invalid int // 1-based; see Invalid

	worst       int // the record with the largest loss; see Dominant
	worstLoss   float64
	worstWeight float64
}

// NewEvaluation returns an empty evaluation.
func (m *Model) NewEvaluation() *Evaluation {
	e := &Evaluation{model: m, workspace: NewWorkspace()}
	switch {
	case m.classes == 2:
		e.scores = make([][2][]float32, 1)
	case m.classes <= maxAUCClasses:
		e.scores = make([][2][]float32, m.classes)
	}
	return e
}

// AddUnknown counts some categorical values, and those of them that the model never saw in training.
func (e *Evaluation) AddUnknown(unknown, values int) {
	e.unknown, e.values = e.unknown+unknown, e.values+values
}

// UnknownShare returns the fraction of the categorical values so far that are unknown, or 0 if there are none.
func (e *Evaluation) UnknownShare() float64 { return float64(e.unknown) / float64(max(e.values, 1)) }

// Observe makes Add pass each batch to visit, with the groups that the metrics use, the values of Model.Predict, and the
// predicted classes. visit may change the classes, as a Decision requires. It must not retain its arguments.
func (e *Evaluation) Observe(visit func(b Batch, predictions []float32, classes []int32)) {
	e.visit = visit
}

// Add adds the records of b. Losses are summed per batch first, so the batch size affects rounding. Either all batches
// have weights or none. If the model has a group category, all batches must share one table. It fails for a model that needs a Network.
func (e *Evaluation) Add(params []float32, b Batch) error {
	if b.Rows == 0 {
		return nil
	}
	outputs, err := e.model.Infer(e.workspace, params, b)
	if err == nil {
		e.AddInferred(b, outputs)
	}
	return err
}

// AddInferred is Add for a batch that is not empty, given the result of Model.Infer, which it may overwrite. Of the model's
// inputs, it reads only the category that defines the groups.
func (e *Evaluation) AddInferred(b Batch, outputs []float32) {
	switch {
	case e.model.ownLoss:
		e.addOwnLosses(outputs)
	case e.model.tasks != nil:
		e.addTasks(b, outputs)
	default:
		e.addOutputs(b, outputs)
	}
}

// addOutputs adds a batch with one label, given the outputs of the last layer, which it may overwrite.
func (e *Evaluation) addOutputs(b Batch, outputs []float32) {
	b.Groups = e.groupsOf(&b)
	e.predict(b, outputs)
	loss := e.metricLoss(b, outputs)
	if e.invalid == 0 && !kernel.Finite(outputs) {
		// An infinite logit is valid if the loss is finite: a module may rule out a class with it.
		finiteLoss := loss*0 == 0
		if i := slices.IndexFunc(outputs, func(y float32) bool { return y != y || (y*0 != 0 && !finiteLoss) }); i >= 0 {
			e.invalid = 1 + e.records + i/(len(outputs)/b.Rows)
		}
	}
	e.findWorst(b, outputs)
	e.records += b.Rows
	e.loss += loss
	e.addRegressionLosses(b, outputs)
	if e.outcomes != nil {
		e.addOutcomes(b, outputs)
	}
	if b.Weights != nil && e.weighted == nil {
		e.weighted = make([][2]stats.WeightedScores, len(e.scores))
	}
	for r := range b.Rows {
		e.weight += float64(b.weight(r))
	}
	for r, label := range b.Labels {
		if e.classes[r] == label {
			e.correct += float64(b.weight(r))
		}
		if e.model.classes != 2 {
			continue
		}
		width := len(outputs) / b.Rows
		_, margin := predictClass(outputs[r*width : (r+1)*width])
		e.addScore(0, int(label), margin, b.weight(r))
		if b.Groups != nil {
			e.grouped = append(e.grouped, stats.GroupedScore{Group: b.Groups[r], Class: label, Score: margin, Weight: b.weight(r)})
		}
	}
	if len(e.scores) > 1 {
		e.addProbabilities(b, outputs)
	}
}

// groupsOf returns the group of each record, or nil. As in the ranking loss, the model's group category takes precedence
// over the groups of the data.
func (e *Evaluation) groupsOf(b *Batch) []uint64 {
	if e.model.group < 0 {
		return b.Groups
	}
	groups := make([]uint64, b.Rows)
	for r := range groups {
		groups[r] = uint64(e.model.groupOf(b, r))
	}
	return groups
}

// predict sets e.classes for a batch, and calls the observer.
func (e *Evaluation) predict(b Batch, outputs []float32) {
	width := len(outputs) / b.Rows
	e.classes = e.classes[:0]
	for r := range b.Labels {
		class, _ := predictClass(outputs[r*width : (r+1)*width])
		e.classes = append(e.classes, int32(class))
	}
	if e.visit != nil {
		predictions := make([]float32, b.Rows*e.model.NumOutputs())
		e.model.link.apply(e.model, predictions, slices.Clone(outputs))
		e.visit(b, predictions, e.classes)
	}
}

// addScore records the score of a negative (side 0) or positive (side 1) record in entry i of e.scores.
func (e *Evaluation) addScore(i, side int, score, weight float32) {
	if e.weighted != nil {
		e.weighted[i][side].Add(score, weight)
	} else {
		e.scores[i][side] = append(e.scores[i][side], score)
	}
}

// metricLoss returns the sum from which rmse or log_loss derives, whatever the training loss. For regression, it first
// converts outputs in place to normalized predictions.
func (e *Evaluation) metricLoss(b Batch, outputs []float32) float64 {
	m, loss := e.model, e.model.loss
	switch loss.metrics {
	case probabilityMetrics:
		loss = crossEntropy
	case regressionMetrics:
		loss = squaredError
		if m.link != IdentityLink {
			m.link.apply(m, outputs, outputs)
			for i, y := range outputs {
				outputs[i] = (y - m.target.Offset) * m.target.Scale
			}
		}
	}
	return m.evalLoss(loss, e.workspace, b, outputs, resize(&e.workspace.deltas[0], len(outputs)))
}

// Invalid returns the index of the first record whose prediction is not finite. If there is one, the metrics are
// meaningless.
func (e *Evaluation) Invalid() (record int, found bool) { return e.invalid - 1, e.invalid > 0 }

// addProbabilities records the class probabilities of a multiclass batch. It overwrites outputs.
func (e *Evaluation) addProbabilities(b Batch, outputs []float32) {
	classes := len(e.scores)
	kernel.Softmax(outputs, outputs, b.Rows, classes)
	for i, p := range outputs {
		isPositive := 0
		if int(b.Labels[i/classes]) == i%classes {
			isPositive = 1
		}
		e.addScore(i%classes, isPositive, p, b.weight(i/classes))
	}
}

// predictClass returns the most probable class, or the first in case of a tie. With two classes, it also returns the
// logit margin of the second class. If there is only one output, that output is the margin.
func predictClass(outputs []float32) (class int, margin float32) {
	switch len(outputs) {
	case 1:
		margin = outputs[0]
	case 2:
		margin = outputs[1] - outputs[0]
	default:
		return argmax(outputs), 0
	}
	if margin > 0 {
		return 1, margin
	}
	return 0, margin
}

// Metrics returns the metrics by name, or nil if no record has any weight. All but unknown_share are weighted. A
// classifier has
//
//	accuracy           fraction of records whose class is the most probable; the first class wins ties
//	log_loss           mean negative log probability of the true class
//	auc                area under the ROC curve, if all classes occur; mean one-vs-rest for 3 to 20 classes
//	calibration        for two classes: mean probability of the second, divided by its frequency
//	calibration_error  for two classes: expected calibration error
//	group_auc          with groups: mean AUC of the groups that have both classes, weighted by size
//
// A ranking model has only auc and group_auc, because its outputs are not probabilities. A regression model has
//
//	rmse               root mean squared error, in the units of the label
//	pinball_loss       for the quantile loss: mean pinball loss at the model's quantile
//	poisson_deviance   for the poisson loss: mean Poisson deviance, unless a label is negative
//	tweedie_deviance   likewise for the tweedie loss, at the model's variance power
//
// A module that returns its own loss has only
//
//	loss               mean over the tokens
//	perplexity         exp(loss), unless that overflows
//
// Any other model with categories also has
//
//	unknown_share      fraction of categorical values that were not seen in training
func (e *Evaluation) Metrics() map[string]float64 {
	if e.weight == 0 {
		return nil
	}
	if e.model.ownLoss {
		return e.ownLossMetrics()
	}
	if e.model.tasks != nil {
		return e.taskMetrics()
	}
	metrics := make(map[string]float64)
	if e.values > 0 {
		metrics["unknown_share"] = e.UnknownShare()
	}
	mean := e.loss / e.weight
	if e.model.loss.metrics == regressionMetrics {
		metrics["rmse"] = math.Sqrt(mean) / float64(e.model.target.Scale)
		if name := e.model.regressionLoss.Metric; name != "" && !math.IsNaN(e.regressionLoss) {
			metrics[name] = e.regressionLoss / e.weight
		}
		return metrics
	}
	if auc, ok := e.auc(); ok {
		metrics["auc"] = auc
	}
	if auc, ok := stats.GroupAUC(e.grouped, e.weighted != nil); ok {
		metrics["group_auc"] = auc
	}
	if e.model.loss.RanksOnly() {
		return metrics
	}
	metrics["accuracy"], metrics["log_loss"] = e.correct/e.weight, mean
	switch {
	case e.model.classes != 2:
	case e.weighted != nil && e.weighted[0][1].Len() > 0:
		metrics["calibration"], metrics["calibration_error"] = stats.CalibrateWeighted(&e.weighted[0])
	case len(e.scores[0][1]) > 0:
		metrics["calibration"], metrics["calibration_error"] = stats.Calibrate(e.scores[0][0], e.scores[0][1])
	}
	return metrics
}

// auc returns the mean AUC over all classes. ok is false unless every class occurs.
func (e *Evaluation) auc() (mean float64, ok bool) {
	if e.weighted != nil {
		for i := range e.weighted {
			auc, ok := stats.WeightedAUC(&e.weighted[i])
			if !ok {
				return 0, false
			}
			mean += auc / float64(len(e.weighted))
		}
		return mean, len(e.weighted) > 0
	}
	for _, class := range e.scores {
		if len(class[0]) == 0 || len(class[1]) == 0 {
			return 0, false
		}
		mean += AUC(class[0], class[1]) / float64(len(e.scores))
	}
	return mean, len(e.scores) > 0
}

// AUC returns the fraction of negative-positive pairs in which the positive record has the higher score, with ties
// counting half. It sorts both slices.
func AUC(negative, positive []float32) float64 { return stats.AUC(negative, positive) }
