// Package goroutines logs the stacks of a process's goroutines.
package goroutines

import (
	"fmt"
	"log/slog"
	"maps"
	"path"
	"runtime"
	"slices"
	"strings"
)

// Log writes one record for each distinct stack, with the innermost frame first.
func Log(logger *slog.Logger) {
	counts := make(map[string]int)
	for _, record := range profile() {
		counts[format(record.Stack())]++
	}
	for _, stack := range slices.Sorted(maps.Keys(counts)) {
		logger.Warn("goroutine stack", "count", counts[stack], "frames", stack)
	}
}

func profile() []runtime.StackRecord {
	for {
		records := make([]runtime.StackRecord, 2*runtime.NumGoroutine())
		if n, fits := runtime.GoroutineProfile(records); fits {
			return records[:n]
		}
	}
}

// format returns a stack on one line, without the frames of the runtime.
func format(stack []uintptr) string {
	var calls []string
	frames := runtime.CallersFrames(stack)
	for {
		frame, more := frames.Next()
		if !strings.HasPrefix(frame.Function, "runtime.") {
			calls = append(calls, fmt.Sprintf("%s (%s:%d)", path.Base(frame.Function), path.Base(frame.File), frame.Line))
		}
		if !more {
			return strings.Join(calls, " < ")
		}
	}
}
