package profile

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
)

// traceEvent is an event of the Chrome trace format. Times are in microseconds.
type traceEvent struct {
	Name     string         `json:"name"`
	Type     string         `json:"ph"`
	Process  int            `json:"pid"`
	Thread   int            `json:"tid"`
	Time     uint64         `json:"ts"`
	Duration uint64         `json:"dur,omitempty"`
	Args     map[string]any `json:"args,omitempty"`
}

// Trace returns the training steps that the most processes have traced, in the Chrome trace format. No clocks are
// compared: each step begins at the same time in all processes, when the slowest has ended the one before (TM5).
func (a *Analysis) Trace() ([]byte, error) {
	steps := make(map[uint64]map[int]*weirv1.TracedStep) // by version, then by index in a.all
	events, most := []traceEvent{}, 0
	for i, s := range a.all {
		events = append(events,
			traceEvent{Name: "process_name", Type: "M", Process: i + 1, Args: map[string]any{"name": s.name()}},
			traceEvent{Name: "process_sort_index", Type: "M", Process: i + 1, Args: map[string]any{"sort_index": i}})
		for _, step := range s.process.Traced {
			if steps[step.Version] == nil {
				steps[step.Version] = make(map[int]*weirv1.TracedStep)
			}
			steps[step.Version][i] = step
			most = max(most, len(steps[step.Version]))
		}
	}
	maps.DeleteFunc(steps, func(_ uint64, traced map[int]*weirv1.TracedStep) bool { return len(traced) < most })
	var start uint64
	for _, version := range slices.Sorted(maps.Keys(steps)) {
		end := start
		for _, i := range slices.Sorted(maps.Keys(steps[version])) {
			step, at, whole := steps[version][i], start, len(events)
			events = append(events, traceEvent{Name: fmt.Sprint("step ", version), Type: "X", Process: i + 1, Thread: i + 1, Time: start})
			for j := range min(len(step.Phases), len(step.Micros)) {
				name := timing.Phase(step.Phases[j]).String()
				if name == timing.WaitServers.String() {
					name = "wait" // Only sums can be divided by their cause.
				}
				if step.Micros[j] > 0 {
					events = append(events, traceEvent{Name: name, Type: "X", Process: i + 1, Thread: i + 1, Time: at, Duration: step.Micros[j]})
				}
				at += step.Micros[j]
			}
			events[whole].Duration, end = at-start, max(end, at)
		}
		start = end
	}
	return json.Marshal(map[string]any{"traceEvents": events, "displayTimeUnit": "ms"})
}
