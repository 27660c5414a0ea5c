package operator

import (
	"fmt"
	"math"

	"github.com/weir-ml/weir/model/evaluation"
)

// measureCalibration prepares s, which has not scored v yet, for checkCalibration.
func (v *scoredModel) measureCalibration(s *Scorer) error {
	if task := s.collect(v.data).Task; task != evaluation.Binary {
		return Permanent(fmt.Errorf("calibration: only a binary classifier has one, but this is a %s model; remove the setting", task))
	}
	v.scorer = s
	return s.choosePositive("")
}

// checkCalibration reports whether the model's calibration is within limit of 1, and adds it to outputs. If it is not, a note
// gives the reason. A limit of 0 accepts every model.
func (v *scoredModel) checkCalibration(step Step, limit float64, outputs map[string]any) bool {
	if limit == 0 {
		return true
	}
	records := v.scorer.collected
	metrics := metricsOf(v.evaluation, len(v.labels))
	v.scorer.correctCalibration(metrics, records)
	calibration, isDefined := metrics["calibration"].(float64)
	if !isDefined {
		step.Notes.Notef("the model is not better, because no record has the class %q, so its calibration is undefined", records.Classes[1])
		return false
	}
	outputs["calibration"] = calibration
	if math.Abs(calibration-1) <= limit {
		return true
	}
	step.Notes.Notef("the model is not better, because its calibration is outside the limit of %.4g to %.4g: "+
		"it predicts %.4g times the observed rate of the class %q", 1-limit, 1+limit, calibration, records.Classes[1])
	return false
}
