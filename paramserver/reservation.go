package paramserver

import (
	"cmp"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training"
)

// reservationError ends a server so that the leader starts it again with this many bytes of memory.
type reservationError uint64

func (e reservationError) Error() string {
	return fmt.Sprintf("the model needs about %d MiB of memory, so the server asks to be restarted with more", e>>20)
}

// checkReservation returns a reservationError if the server has the default memory, and its dense parameters need more.
func checkReservation(task *weirv1.TaskSpec, job *training.Spec) error {
	// A value has two versions, the optimizer's state and gradients in flight, and is copied for checkpoints.
	const overhead, bytesPerValue = 64 << 20, 32
	servers := max(job.Config.Servers, 1)
	copies := min(cmp.Or(job.Config.Copies, 2), servers) // See training.DesiredCopies.
	needed := overhead + bytesPerValue*uint64(job.Model.NumParameters())*uint64(copies)/uint64(servers)
	if task.GetMemoryGrows() && needed > task.GetResources().GetMemoryBytes() {
		return reservationError(needed)
	}
	return nil
}
