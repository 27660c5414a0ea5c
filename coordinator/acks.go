package coordinator

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
)

// acknowledgments decides which reports of one task stream to acknowledge.
//
// Most reports are acknowledged as soon as they are handled, but a checkpoint's reports are acknowledged only once the
// checkpoint is settled. Settling may require a later checkpoint, and thus further work by the same task. Other reports
// must therefore never wait behind a checkpoint's reports (L11).
type acknowledgments struct {
	// due holds the unacknowledged reports that wait for nothing.
	due []uint64
	// withheld holds the other unacknowledged reports, in ascending order. A server sends one for each of its partitions,
	// and take runs after each, so its cost must not depend on their number.
	withheld map[condition][]uint64
	// last is the highest report number received. All reports up to and including cumulative have been acknowledged.
	last, cumulative uint64
}

// condition is what a report waits for. Implementations are comparable, so that reports can share a condition.
type condition interface {
	isMet(m *state.Machine) bool
}

// add records a report. The number 0 requests no acknowledgment.
func (a *acknowledgments) add(number uint64) {
	if number != 0 {
		a.due = append(a.due, number)
		a.last = number
	}
}

// withhold delays the acknowledgment of a report that was added since the last call of take.
func (a *acknowledgments) withhold(number uint64, until condition) {
	i := slices.Index(a.due, number)
	if i < 0 {
		return
	}
	if a.withheld == nil {
		a.withheld = make(map[condition][]uint64)
	}
	a.due = slices.Delete(a.due, i, i+1)
	a.withheld[until] = append(a.withheld[until], number)
}

// take returns the acknowledgments that have become due. A report that follows a withheld report is acknowledged
// individually.
func (a *acknowledgments) take(m *state.Machine) (orders []*weirv1.TaskOrder) {
	cumulative := a.last
	for until, numbers := range a.withheld {
		if until.isMet(m) {
			a.due = append(a.due, numbers...)
			delete(a.withheld, until)
		} else {
			cumulative = min(cumulative, numbers[0]-1)
		}
	}
	slices.Sort(a.due)
	for _, number := range a.due {
		if number > cumulative {
			orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_ReceivedOnly{ReceivedOnly: number}})
		}
	}
	a.due = nil
	if cumulative > a.cumulative {
		a.cumulative = cumulative
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Received{Received: cumulative}})
	}
	return orders
}

// never is the condition of a report that must not be acknowledged.
type never struct{}

func (never) isMet(*state.Machine) bool { return false }

// checkpointSettled is met once a checkpoint is committed or abandoned.
type checkpointSettled struct {
	training string
	lineage  uint32
	version  uint64
}

func (c checkpointSettled) isMet(m *state.Machine) bool {
	return stateview.CheckpointSettled(m, c.training, c.lineage, c.version)
}
