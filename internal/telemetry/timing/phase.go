// Package timing names the phases into which package stopwatch divides the time of a worker or parameter server.
package timing

// Phase is what a process is doing. The numbers are stored.
type Phase uint8

// New phases go last. A release ignores the time of those that it does not know.
const (
	// Paused is time in which the process did not run at all; see stopwatch.WatchPauses.
	Paused Phase = iota
	// Start lasts from joining a job through the first training step after that.
	Start
	Validate
	Data
	Compute
	Update
	Replicate
	// Send is time in which a payload is being written to a socket or read from one.
	Send
	Checkpoint
	// WaitServers is a worker's wait for the next version. The leader moves a part of it to WaitWorkers (TM3).
	WaitServers
	WaitWorkers
	Other
	// Copy is time in which the host's CPU moves parameters or gradients between buffers.
	Copy
	// Sum is time in which it adds gradients, checks them and computes their digests.
	Sum
	NumPhases
)

// precedence lists Sum and Copy before the phases within which they occur.
var precedence = [NumPhases]Phase{Paused, Start, Validate, Data, Sum, Copy, Compute, Update, Replicate, Send, Checkpoint, WaitServers, WaitWorkers, Other}

// Foremost returns the phase to which time is attributed while the phases in the bit set active are in progress (TM1). It
// returns idle if there are none.
func Foremost(active uint32, idle Phase) Phase {
	for _, p := range precedence {
		if active&(1<<p) != 0 {
			return p
		}
	}
	return idle
}

var phaseNames = [NumPhases]string{
	"paused", "start", "validate", "data", "compute", "update", "replicate", "send", "checkpoint", "wait_servers", "wait_workers", "other", "copy", "sum",
}

func (p Phase) String() string {
	if p >= NumPhases { // It is from a later release.
		p = Other
	}
	return phaseNames[p]
}

// BlockSteps is the number of consecutive training steps that are traced together (TM5).
const BlockSteps = 4
