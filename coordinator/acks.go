package coordinator

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/state"
)

// acknowledgments decides which reports of one task stream to acknowledge.
//
// Most reports are acknowledged as soon as they are handled, but the reports of a checkpoint only once the checkpoint is
// settled. That may need a later checkpoint, and so further work of the same task. No other report may therefore wait for a
// checkpoint's reports (L11).
type acknowledgments struct {
	// open holds the unacknowledged reports, in ascending order.
	open []openReport
	// last is the highest number received, and cumulative the highest one that was acknowledged with all before it.
	last, cumulative uint64
}

type openReport struct {
	number uint64
	// isReady reports whether it can be acknowledged. nil means always.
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

// take returns the acknowledgments that have become due. A report behind a withheld one gets its own. Tasks of release
// 1.0.0 and earlier ignore that, so a cumulative acknowledgment follows as soon as it is possible.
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
