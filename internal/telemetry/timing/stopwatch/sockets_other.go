//go:build !linux

package stopwatch

import "syscall"

const hasCounters = false

func readCounters(syscall.RawConn) (counters, bool) { return counters{}, false }
