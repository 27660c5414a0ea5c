package coordinator

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
)

// acknowledgments decides which reports of one task stream to acknowledge.
//
// Most reports are acknowledged as soon as they are handled, but a checkpoint's reports are acknowledged only once the
// checkpoint is settled. Settling may require a later checkpoint, and thus further work by the same task. Other reports
// must therefore never wait behind a checkpoint's reports (L11).
type acknowledgments struct {
	// open holds the unacknowledged reports, in ascending order.
	open []openReport
	// last is the highest report number received. All reports up to and including cumulative have been acknowledged.
	last, cumulative uint64
}

type openReport struct {
	number uint64
	// isReady reports whether this report can be acknowledged. If isReady is nil, the report is always ready.
	isReady func(m *state.Machine) bool
}

// add records a report. The number 0 requests no acknowledgment.
func (a *acknowledgments) add(number uint64) {
	if number != 0 {
		a.open = append(a.open, openReport{number: number})
		a.last = number
	}
}

// withhold delays the acknowledgment of a report until isReady returns true.
func (a *acknowledgments) withhold(number uint64, isReady func(m *state.Machine) bool) {
	if i := slices.IndexFunc(a.open, func(r openReport) bool { return r.number == number }); i >= 0 {
		a.open[i].isReady = isReady
	}
}

// take returns the acknowledgments that have become due. A report that follows a withheld report is acknowledged
// individually.
func (a *acknowledgments) take(m *state.Machine) (orders []*weirv1.TaskOrder) {
	var withheld []openReport
	for _, r := range a.open {
		switch {
		case r.isReady != nil && !r.isReady(m):
			withheld = append(withheld, r)
		case len(withheld) > 0:
			orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_ReceivedOnly{ReceivedOnly: r.number}})
		}
	}
	a.open = withheld
	cumulative := a.last
	if len(withheld) > 0 {
		cumulative = withheld[0].number - 1
	}
	if cumulative > a.cumulative {
		a.cumulative = cumulative
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Received{Received: cumulative}})
	}
	return orders
}
