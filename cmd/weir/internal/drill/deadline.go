package drill

import (
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

// TimeLimit returns how long a drill may take if it repeats its faults for the given duration. The last round can start
// just before that duration ends, so the limit adds the plan's timeout and the time for one round. For each fault, a
// round takes the interval before the fault, the fault's duration, and the longest recovery that the plan expects.
func (p *Plan) TimeLimit(repeat time.Duration) time.Duration {
	perFault := float64(p.Random.EveryMS) + float64(max(p.Expect.NextStepMS, p.Expect.GoBackMS))
	numDrawn := p.Random.Faults
	if p.Each != "" {
		for _, info := range fault.AllPoints() {
			numDrawn += len(info.Roles)
		}
	}
	ms := float64(max(repeat, 0).Milliseconds()) + float64(p.TimeoutMS) + float64(numDrawn)*(float64(p.Random.ForMS)+perFault)
	for _, f := range p.Faults {
		ms += float64(f.For.Milliseconds()) + perFault
	}
	const maxMS = 1 << 42 // 139 years, which a Duration can hold
	return time.Duration(min(ms, maxMS)) * time.Millisecond
}
