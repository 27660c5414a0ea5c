package optim

// Earlier is the learning rate that a job had up to a training step, before the job was forked with a different rate.
type Earlier struct {
	// Until is the last training step with this rate.
	Until uint64
	Rate  float32
	// Schedule is nil if it is that of the Spec.
	Schedule *Schedule
	// Next has the rate of the following steps. If Next is nil, the rate in the Spec applies.
	Next *Earlier
}

// rateOf returns the full learning rate and the schedule that apply to a training step, counted from 1.
func (s *Spec) rateOf(step uint64) (float32, *Schedule) {
	for e := s.Earlier; e != nil; e = e.Next {
		if step > e.Until {
			continue
		}
		if e.Schedule == nil {
			return e.Rate, &s.Schedule
		}
		return e.Rate, e.Schedule
	}
	return s.Rate, &s.Schedule
}
