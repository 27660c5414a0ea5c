package slurm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// signals lists Linux's signals by number. Machines exchange signals by name, because numbers differ between systems.
var signals = strings.Fields(`- HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU
	URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS`)

// ParseSignal parses a signal such as USR1, SIGUSR1 or 10, and returns its full name, "SIGUSR1".
func ParseSignal(text string) (string, error) {
	number, err := strconv.Atoi(text)
	if err != nil {
		number = SignalNumber(strings.ToUpper(text))
	}
	if number < 1 || number >= len(signals) {
		return "", fmt.Errorf("invalid signal %q; use a name such as USR1, or a number", text)
	}
	return "SIG" + signals[number], nil
}

// SignalNumber returns the number of a signal such as "SIGKILL", or 0.
func SignalNumber(name string) int {
	return max(slices.Index(signals, strings.TrimPrefix(name, "SIG")), 0)
}
