package imported

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

// This file handles models whose scores are independent: several labels or regression targets per record.

// scoresAsClassesWarning is for a model for which foreign.Description.TreatsScoresAsClasses holds.
const scoresAsClassesWarning = "the problem_type in config.json gives the model several independent labels or targets, but it was " +
	"registered with classes, so its scores are served and evaluated as the probabilities of one label; push the model again"

// scoresError explains why independent scores are neither classes nor one number.
func scoresError(s *model.Scores) error {
	kind := "a record can have several labels"
	if s.ProblemType != model.MultiLabel {
		kind = "the model predicts several targets"
	}
	return fmt.Errorf("%s sets problem_type to %s, so %s, but evaluation and drift detection need one class or one number per record; "+
		"write the scores with a predict step, and compute the metrics from its table", foreign.ConfigFile, s.ProblemType, kind)
}

// nameScores renames the labels or targets of s, which keeps its outputs.
func (f *Found) nameScores(s *model.Signature, names Names) error {
	if names.Label != "" {
		f.Notes = append(f.Notes, "the model cannot be evaluated against its label: "+scoresError(s.Scores).Error())
	}
	if len(names.Classes) == 0 {
		return nil
	}
	if own := s.Scores.Names; len(own) != len(names.Classes) {
		return fmt.Errorf("the model has %d scores, but there are %d names", len(own), len(names.Classes))
	}
	if err := cmp.Or(checkDistinct(names.Classes), checkNotMoved(s.Scores.Names, names.Classes)); err != nil {
		return err
	}
	s.Scores = &model.Scores{ProblemType: s.Scores.ProblemType, Names: names.Classes}
	f.Description.ScoreNames = names.Classes
	return nil
}

// relabel replaces the first of the outputs "label" and "scores" with the name of each record's highest score.
func relabel(results []protocol.Tensor, names []string) error {
	scores, err := floatsOf(results[1])
	if err != nil {
		return err
	}
	results[0].Data = nil
	for row := range slices.Chunk(scores, len(names)) {
		if err := results[0].AppendString(names[max(slices.Index(row, slices.Max(row)), 0)]); err != nil {
			return err
		}
	}
	return nil
}

// sumTolerance allows for probabilities in half precision.
const sumTolerance = 0.02

// warnOfIndependentScores warns if the values of a record are not a distribution over the classes. Only the files of
// Transformers record whether a model is multi-label. A one-versus-all ensemble of trees is known to have one label.
func (f *Found) warnOfIndependentScores(values []float64, classes int) {
	if classes == 0 || f.Description.Runtime == foreign.Trees {
		return
	}
	for row := range slices.Chunk(values, classes) {
		var sum float64
		for _, p := range row {
			sum += p
		}
		if math.Abs(sum-1) > sumTolerance {
			f.Warnings = append(f.Warnings, fmt.Sprintf("the probabilities of a synthetic record sum to %.3g, but a model with classes is "+
				"served and evaluated with one class per record; if it is a multi-label model, register it without classes", sum))
			return
		}
	}
}
