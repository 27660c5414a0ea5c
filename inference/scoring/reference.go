package scoring

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/model/drift"
)

// InvertedAUC is the AUC below which a classifier's classes are probably named in the wrong order.
const InvertedAUC = 0.4

// minDeviations is how many standard errors an AUC must be below 0.5, so that a rare class raises no false alarm.
const minDeviations = 4

// UseReference sets the drift baselines of a model from a table that resembles its training data. It fails unless the
// model can score a sample of that table, and also if the predictions contradict the table's labels.
func UseReference(ctx context.Context, found *imported.Found, source dataloader.Source, open dataloader.Opener) error {
	r, err := readReference(ctx, found.Description.Signature, source, open)
	if err != nil {
		return err
	}
	found.Description.Baseline = r.baseline()
	if found.Coupled { // Such a model cannot score any table.
		return nil
	}
	loaded, err := found.Load(ctx)
	if err != nil {
		return err
	}
	defer loaded.Close() // No prediction is pending.
	m, err := Imported(loaded, found.Description.Signature)
	if err != nil || m.Info().TakesFiles { // The table does not have the content of the files.
		return err
	}
	s, err := scoreSample(ctx, m, source, open, r.records, r.label)
	if err != nil {
		return fmt.Errorf("the model cannot score this table: %w", err)
	}
	categories := StringColumns(found.Description.Signature)
	found.Description.OutputBaseline = drift.NewOutputs(predictionNames(m.Info()), categories, s.Scored, drift.Scored{})
	labels := r.classesOf(s.labels)
	for class, name := range m.Info().Classes {
		if auc, positives, negatives := classAUC(s.values, labels, class); IsInverted(auc, positives, negatives) {
			return fmt.Errorf("the model is worse than chance on this table: its auc for the class %.40q is %.2f; %s", name, auc, ClassOrderAdvice(m))
		}
	}
	return checkSingleClass(m.Info(), s, labels)
}

// minOtherRecords is how many records of other classes show that a model must not predict only one.
const minOtherRecords = 10

// checkSingleClass fails if a model predicts one class for every record, and the labels refute that. A correct model of a
// rare event, such as a click, may never reach the probability 0.5. But then it predicts the majority, and its probabilities
// vary and account for the rare records.
func checkSingleClass(info Info, s *sample, labels []int) error {
	hasChosenThreshold := info.Decision != nil
	if len(s.classes) == 0 || slices.Min(s.classes) != slices.Max(s.classes) || hasChosenThreshold {
		return nil
	}
	class := int(s.classes[0])
	var numOwn, numOthers int
	var expectedOthers float64
	isConstant := true
	for record, label := range labels {
		if label < 0 {
			continue
		}
		p := s.values[record*info.Width()+class]
		expectedOthers += 1 - p
		isConstant = isConstant && p == s.values[class]
		if label == class {
			numOwn++
		} else {
			numOthers++
		}
	}
	excess := float64(numOthers) - expectedOthers
	isUnexpected := excess > max(expectedOthers, minDeviations*math.Sqrt(max(expectedOthers, 1)))
	isRareEvent := numOthers < numOwn && !isConstant && !isUnexpected
	if numOwn == 0 || numOthers < minOtherRecords || isRareEvent {
		return nil
	}
	return fmt.Errorf("the model predicts the class %.40q for all %d scored records of this table, although %d have another label; "+
		"check that 'columns' has the order of training, and that the model includes its preprocessing, such as a scaler",
		info.Classes[class], len(labels), numOthers)
}

// IsInverted reports whether an AUC on the given numbers of records is too far below 0.5 for a model that merely has no skill.
func IsInverted(auc float64, numPositives, numNegatives int) bool {
	pairs := float64(numPositives) * float64(numNegatives)
	standardError := math.Sqrt(float64(numPositives+numNegatives+1) / (12 * pairs))
	return auc < InvertedAUC && 0.5-auc > minDeviations*standardError
}

// ClassOrderAdvice returns a hint on how to check the class order of an imported classifier.
func ClassOrderAdvice(m Model) string {
	if r, ok := m.(*reordered); ok {
		m = r.Model
	}
	return fmt.Sprintf("its classes are named in the order %.200s; register it with 'classes' in the order of its probabilities, "+
		"which for an estimator is classes_ and usually sorted, or correct the table's labels", strings.Join(m.Info().Classes, ", "))
}

// classesOf returns the class of each label, or -1 if it has none.
func (r *reference) classesOf(labels []string) []int {
	classes := make([]int, len(labels))
	for i, label := range labels {
		class, known := r.classes[imported.CategoryKey(label)]
		classes[i] = class
		if !known {
			classes[i] = -1
		}
	}
	return classes
}

// classAUC returns the AUC of one class against the others, and the number of records on each side. The AUC is NaN unless
// both kinds of records occur.
func classAUC(probabilities []float64, labels []int, class int) (auc float64, numPositives, numNegatives int) {
	var positives, negatives []float64
	for record, label := range labels {
		p := probabilities[record*(len(probabilities)/len(labels))+class]
		if label == class {
			positives = append(positives, p)
		} else if label >= 0 {
			negatives = append(negatives, p)
		}
	}
	balance := 0 // pairs in the right order minus those in the wrong order
	for _, p := range positives {
		for _, q := range negatives {
			balance += cmp.Compare(p, q)
		}
	}
	pairs := len(positives) * len(negatives)
	return float64(pairs+balance) / float64(2*pairs), len(positives), len(negatives)
}
