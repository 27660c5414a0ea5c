package paramserver

import (
	"cmp"
	"fmt"
	"log/slog"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/training/trainspec"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/server"
)

// reservationError ends a server so that the leader starts it again with this many bytes of memory.
type reservationError uint64

func (e reservationError) Error() string {
	return fmt.Sprintf("the model needs about %d MiB of memory, so the server asks to be restarted with more", e>>20)
}

// checkReservation compares a server's memory with what its dense parameters need. It returns a reservationError if the
// server has the default memory and needs more, and refuses a job that cannot fit a fixed amount.
func checkReservation(task *weirv1.TaskSpec, job *trainspec.Spec, logger *slog.Logger) error {
	has := task.GetResources().GetMemoryBytes()
	least, enough := memoryNeeds(job, task.GetMemoryGrows())
	switch {
	case task.GetMemoryGrows() && has < enough:
		return reservationError(enough)
	case has > 0 && has < least:
		return permanentError{fmt.Errorf("a parameter server has %d MiB of memory, but needs about %d MiB for its share of %d parameters; "+
			"set resources.servers.memory to %[2]dMiB", has>>20, enough>>20+1, job.Model.NumParameters())}
	case has > 0 && has < enough:
		logger.Warn(fmt.Sprintf("this server has %d MiB of memory; if it runs out, set resources.servers.memory to %dMiB", has>>20, enough>>20+1))
	}
	return nil
}

// memoryNeeds returns two memory sizes in bytes. With less than least, the fullest server cannot train even without
// backups. The size enough suffices regardless of which nodes the workers run on. isAutomatic is set if Weir chooses the
// memory.
func memoryNeeds(job *trainspec.Spec, isAutomatic bool) (least, enough uint64) {
	const (
		runtimeBytes  = 8 << 20
		overhead      = 64 << 20
		perConnection = 256 << 10
		// A value has two versions, the optimizer's state and two gradients in flight, and is copied for checkpoints.
		perValue = 8
	)
	c := &job.Config
	servers, partitions := max(c.Servers, 1), max(c.Partitions, 1)
	copies := min(cmp.Or(c.Copies, 2), servers)       // See training.DesiredCopies.
	if isAutomatic && c.Workers >= 3 && servers > 1 { // On a spare node, it may hold twice its share; see training.FavorSpareNodes.
		copies = max(copies, 2)
	}
	share := func(copies int) uint64 {
		return 4 * uint64(job.Model.NumParameters()) * uint64((copies*partitions+servers-1)/servers) / uint64(partitions)
	}
	senders := c.Workers
	if job.Codec != codec.None {
		senders = c.Replicas
	}
	gradients := max(min(senders, server.MaxGradients(c.Replicas))-2, 0)
	least = runtimeBytes + uint64(3+job.Optimizer.Slots())*share(1) // two versions and a gradient
	if job.Precision != codec.Bits32 {                              // The residuals, their copy for a checkpoint, and the changes of two versions.
		least, enough = least+share(1), 3*share(copies)
	}
	enough += tieBytes(job)
	return least, enough + overhead + perValue*share(copies) + uint64(gradients)*share(1) + perConnection*uint64(max(c.Workers-8, 0))
}

// tieBytes returns the most that a server holds of the tensors that are tied between shards. For each replica that it
// relays, it keeps their values and their gradients until the step ends (G13).
func tieBytes(job *trainspec.Spec) (bytes uint64) {
	for _, loan := range job.Division.Loans() {
		if loan.Owner != loan.Borrower {
			bytes += 2 * 4 * uint64(loan.Size)
		}
	}
	relays := max(job.Config.Servers-1, 1) // The others take over the replicas of a server that fails.
	replicas := (job.Config.Replicas + relays - 1) / relays
	return uint64(replicas) * bytes
}
