package admin

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// checkClock reports whether the kernel's clock is synchronized. Weir's safety does not depend on clocks, but comparing
// log timestamps across machines does.
func checkClock() finding {
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	switch {
	case err != nil:
		return finding{"clock", "warning", fmt.Sprintf("cannot read the synchronization status: %v", err)}
	case state == unix.TIME_ERROR:
		return finding{"clock", "warning", "not synchronized; log timestamps from different machines will not line up"}
	default:
		return finding{"clock", "ok", "synchronized"}
	}
}
