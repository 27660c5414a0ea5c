package workflow

// A job counts training steps, which users see, and versions, which partitions publish. All counts below follow from
// the settings, so every process of a gang computes the same ones.

const (
	// maxPoints is the approximate number of loss values that a job records, which is enough for a chart of any width.
	maxPoints = 2000
	// maxValidations is the default number of validations. There are fewer if they would read more than
	// 1/validationWork as many records as training does.
	maxValidations = 20
	validationWork = 4
)

// PerVersion returns the number of training steps per version.
func (c *TrainConfig) PerVersion() uint64 {
	if c.Mode == ModeLocal {
		return uint64(max(c.AverageEvery, 1))
	}
	return 1
}

// Versions returns the number of versions that the job produces, unless it stops early.
func (c *TrainConfig) Versions() uint64 {
	plan := c.Plan(0)
	if plan.Validate() != nil {
		return 0
	}
	return (plan.Steps() + c.PerVersion() - 1) / c.PerVersion()
}

// VersionsOf returns the version at which the job pauses after 1/fraction of its length, or Versions if fraction is 0.
// With validation, it rounds up to a version that is scored anyway, because an extra score could change which version
// is finally selected.
func (c *TrainConfig) VersionsOf(fraction uint32) uint64 {
	all := c.Versions()
	if fraction == 0 {
		return all
	}
	every := max(c.ScoreEvery(), 1) * uint64(fraction)
	return min((all+every-1)/every*max(c.ScoreEvery(), 1), all)
}

// PointEvery returns the number of versions between recorded loss values: 1, 2, 5, 10 and so on.
func (c *TrainConfig) PointEvery() uint64 {
	for unit := uint64(1); ; unit *= 10 {
		for _, factor := range [...]uint64{1, 2, 5} {
			if every := factor * unit; c.Versions() <= every*maxPoints {
				return every
			}
		}
	}
}

// ScoreEvery returns the number of versions between validations, or 0 without a validation set. The last version is
// always scored.
func (c *TrainConfig) ScoreEvery() uint64 {
	if c.Validation == nil {
		return 0
	}
	if c.ValidateEvery > 0 {
		return max(uint64(c.ValidateEvery)/c.PerVersion(), 1)
	}
	affordable := c.Data.Records * c.Epochs / (validationWork * max(c.Validation.Records, 1))
	times := uint64(min(max(affordable, 2), maxValidations))
	return max((c.Versions()+times-1)/times, 1)
}
