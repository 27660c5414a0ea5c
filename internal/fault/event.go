package fault

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Event is the log record that a process writes when a fault fires or a traced point is reached.
type Event struct {
	At    time.Time
	Fault Fault
	// Version is the number of completed training steps when the point was reached.
	Version uint64
	// Before and Since are the version and time at which a traced point was previously reached. Since is zero on the
	// first visit.
	Before uint64
	Since  time.Time
}

// logPrefix starts the log line of an Event or a Count.
const logPrefix = "planned fault "

func (e Event) String() string {
	text := fmt.Sprintf("%s%s at version %d, %s", logPrefix, e.Fault, e.Version, e.At.UTC().Format(time.RFC3339Nano))
	if !e.Since.IsZero() {
		text += fmt.Sprintf(", after version %d, %s", e.Before, e.Since.UTC().Format(time.RFC3339Nano))
	}
	return text
}

// ParseEvent extracts the output of Event.String from a log line.
func ParseEvent(line string) (e Event, ok bool) {
	_, text, ok := strings.Cut(line, logPrefix)
	if !ok {
		return e, false
	}
	spec, rest, ok := strings.Cut(strings.TrimSpace(text), " at version ")
	if !ok {
		return e, false
	}
	var err error
	if e.Fault, err = parse(spec); err != nil {
		return e, false
	}
	current, previous, hasPrevious := strings.Cut(rest, ", after version ")
	e.Version, e.At, ok = versionAt(current)
	if hasPrevious && ok {
		e.Before, e.Since, ok = versionAt(previous)
	}
	return e, ok
}

func versionAt(text string) (version uint64, at time.Time, ok bool) {
	number, timestamp, ok := strings.Cut(text, ", ")
	version, err := strconv.ParseUint(number, 10, 64)
	if !ok || err != nil {
		return 0, at, false
	}
	at, err = time.Parse(time.RFC3339Nano, timestamp)
	return version, at, err == nil
}

// Count compares the gradients that the parameter servers accumulated (Counted) with those that the workers computed
// (Made) at the end of a training job. The unit is one replica's gradient for one step.
type Count struct{ Counted, Made uint64 }

const countFormat = logPrefix + "count: %d gradients of %d"

func (c Count) String() string { return fmt.Sprintf(countFormat, c.Counted, c.Made) }

// ParseCount extracts the output of Count.String from a log line.
func ParseCount(line string) (c Count, ok bool) {
	start := strings.Index(line, logPrefix)
	if start < 0 {
		return c, false
	}
	_, err := fmt.Sscanf(line[start:], countFormat, &c.Counted, &c.Made)
	return c, err == nil
}
