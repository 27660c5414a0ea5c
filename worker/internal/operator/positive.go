package operator

import (
	"fmt"

	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
)

// choosePositive makes the positive class the second class of s.collected, which must be empty. The positive class is the
// class with the given name, or else the class of the model's decision threshold, or else s.storedPositive.
func (s *Scorer) choosePositive(name string) (err error) {
	records, positive := s.collected, 1
	switch decision := s.Predictor.Info().Decision; {
	case name != "" && len(records.Classes) != 2:
		return Permanent(fmt.Errorf("positive: only a binary classifier has a choice of its positive class, but this is a %s model; remove the setting",
			records.Task))
	case name != "":
		first, err := scoring.WithClasses(s.Predictor, []string{name})
		if err != nil {
			return Permanent(fmt.Errorf("positive: %q is not a class of the model; specify %q or %q", name, records.Classes[0], records.Classes[1]))
		}
		positive = scoring.OwnClass(first, 0)
	case decision != nil:
		positive = decision.Class
	case len(records.Classes) != 2:
	case s.storedPositive == model.FirstIsPositive:
		positive = 0
	case s.storedPositive == model.NeitherIsPositive:
		s.isPositiveAssumed = true
	}
	if positive == 0 {
		records.Classes = []string{records.Classes[1], records.Classes[0]}
		s.swapped, err = scoring.WithClasses(s.Predictor, records.Classes)
	}
	return err
}

// requirePositive returns an error if choosePositive has had to assume the class. what names the decision that depends on it.
func (s *Scorer) requirePositive(what, remedy string) error {
	if !s.isPositiveAssumed {
		return nil
	}
	classes := s.collected.Classes
	return Permanent(fmt.Errorf("%s depends on the positive class, and neither %q nor %q is clearly rarer; %s", what, classes[0], classes[1], remedy))
}

// positive returns the index of the positive class in the classes of s.Predictor.
func (s *Scorer) positive() int {
	if s.swapped != nil {
		return 0
	}
	return 1
}

// addRecord adds a record, whose classes and values are in the order of s.Predictor, to s.collected.
func (s *Scorer) addRecord(record evaluation.Record, values []float64) {
	if s.swapped != nil {
		record.Label = 1 - record.Label
		record.Class = 1 - record.Class
		values = []float64{values[1], values[0]}
	}
	s.collected.Add(record, values)
}

// correctCalibration makes the calibration in metrics refer to the positive class of records. Calibration is the only
// metric of a model.Evaluation that depends on the order of two classes.
func (s *Scorer) correctCalibration(metrics map[string]any, records *evaluation.Records) {
	if s.swapped == nil {
		return
	}
	delete(metrics, "calibration")
	if calibration, defined := records.Calibration(); defined {
		metrics["calibration"] = calibration
	}
}
