package liveness

import (
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait/timescale"
	"github.com/weir-ml/weir/state/stateview"
)

// A process that has exited is known to have failed, but a silent process may only be slow. The timeout for silence
// therefore grows with the cost of a wrong verdict (L5).

const (
	// maxCostlyTimeout caps the longer timeout of a process whose loss would roll the job back to a checkpoint.
	maxCostlyTimeout = 10 * time.Second
	// rebuildBytesPerSecond is a cautious rate at which a process receives state and fills new memory with it.
	rebuildBytesPerSecond = 50_000_000
	// startingRebuildTime stands in for the cost of a job whose programs are starting, and whose size is still unknown.
	startingRebuildTime = 5 * time.Second
	// maxRebuildTime caps the cost, so that even the doubled cost does not exceed replaceLateAfter.
	maxRebuildTime = replaceLateAfter / 2
)

// timeoutFor returns the probe timeout of a process, which is roughly the cost of continuing without it.
func timeoutFor(task stateview.TrainingTask, w stateview.TrainingStatus, stepTime time.Duration, now time.Time) time.Duration {
	return timeoutAtLeast(max(stepTime/2, rebuildTime(task, w)), task, w, now)
}

// timeoutAtLeast is timeoutFor with the given minimum for a redundant process.
func timeoutAtLeast(minimum time.Duration, task stateview.TrainingTask, w stateview.TrainingStatus, now time.Time) time.Duration {
	timeout := max(timescale.Of(probeTimeout)<<min(task.Lapses, maxLapses), minimum)
	if !task.Redundant { // No other process can take over, so it would be replaced.
		timeout *= 2
	}
	if task.LastCopy {
		timeout = max(timeout, min(now.Sub(w.Saved)/4, maxCostlyTimeout))
	}
	return timeout
}

// rebuildTime returns how long a process may be silent, given its size and start-up time. This is the time to transfer
// its state, plus a quarter of the start-up time that replacing it would cost.
func rebuildTime(task stateview.TrainingTask, w stateview.TrainingStatus) time.Duration {
	bytes := w.Footprint.GetModelBytes()
	startup := time.Duration(w.Footprint.GetStartupMs()) * time.Millisecond
	var cost time.Duration
	switch {
	case w.RunsProgram && startup == 0:
		cost = startingRebuildTime
	case task.Role == weirv1.Role_ROLE_WORKER && (!task.Redundant || w.Footprint.GetRestartsReplicas()):
		cost = startup / 4
	}
	if task.Role == weirv1.Role_ROLE_PS || task.LastCopy {
		bytes = max(bytes, w.ServerBytes)
	}
	seconds := min(cost.Seconds()+float64(bytes)/rebuildBytesPerSecond, maxRebuildTime.Seconds())
	return time.Duration(seconds * float64(time.Second))
}

// timeoutAfterDisconnect replaces timeoutFor for a process that has closed its stream together with its agent. A live
// process would reconnect at once, however large it is and however long its training steps are. So the process gets more
// time only if its state would be lost.
func timeoutAfterDisconnect(task stateview.TrainingTask, w stateview.TrainingStatus, stepTime time.Duration, now time.Time) time.Duration {
	if task.LastCopy {
		return timeoutAtLeast(stepTime/2, task, w, now)
	}
	return probeTimeout << min(task.Lapses, maxLapses)
}
