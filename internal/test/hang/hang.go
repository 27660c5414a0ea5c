// Package hang holds the time limits of tests that wait for real processes.
package hang

import (
	"time"

	"github.com/weir-ml/weir/internal/test/soak"
)

// Timeout bounds a wait that is expected to succeed. It detects a hang, and asserts nothing about speed: the longest
// such wait takes under a minute on an idle machine, but other tests can slow it down several times.
const Timeout = 6 * time.Minute

// scaleTimeouts is the linker flag that makes a test build; see package timescale. The Makefile has a copy of it.
const scaleTimeouts = "-X github.com/weir-ml/weir/internal/wait/timescale.build=test"

// LinkerFlags returns the value of -ldflags for a weir binary that a test starts. Such a binary has wider timeouts,
// except in the soak, which checks the real ones.
func LinkerFlags() string {
	if soak.Enabled() {
		return "-s -w"
	}
	return "-s -w " + scaleTimeouts
}
