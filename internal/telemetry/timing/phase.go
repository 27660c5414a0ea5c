// Package timing names the phases into which package stopwatch divides the time of a worker or parameter server.
package timing

// Phase is what a process is doing. The numbers are stored.
type Phase uint8

// If several phases are in progress, the time is attributed to the phase that is listed first here (TM1).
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
	NumPhases
)

var phaseNames = [NumPhases]string{
	"paused", "start", "validate", "data", "compute", "update", "replicate", "send", "checkpoint", "wait_servers", "wait_workers", "other",
}

func (p Phase) String() string { return phaseNames[min(p, Other)] }

// BlockSteps is the number of consecutive training steps that are traced together (TM5).
const BlockSteps = 4
