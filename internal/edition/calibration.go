package edition

// Comparisons and rollouts in edition 9.
const (
	// CalibrationLimits adds a limit on calibration to compare, and limits on calibration and log loss to a canary.
	CalibrationLimits Edition = 9
	// DroppedInputs lets a version replace one that has further inputs.
	DroppedInputs Edition = 9
)
