// Package timescale widens Weir's short timeouts in the binaries that tests build. Tests share a machine, and stall each
// other's processes for longer than a production machine does.
//
// Apply Of to a timeout whose expiry makes a healthy process look dead, and that a stall of one second can exceed. Do
// not apply it to a poll interval, to the wait after a closed connection, or to anything that the replicated state
// computes.
package timescale

import "time"

// testFactor is the smallest factor with which the shortest default failure detectors, Raft's leader lease and the probe
// of a training process (both 500 ms), outlast a stall of one second.
const testFactor = 3

// build is "test" if the linker has set it; see hang.LinkerFlags. No flag or environment variable changes it.
var build string

// Of returns the timeout that this binary uses for d. That is d itself, except in a test build.
func Of(d time.Duration) time.Duration {
	if build == "test" {
		return testFactor * d
	}
	return d
}
