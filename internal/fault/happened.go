package fault

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Happened is a line that a process writes about a fault.
type Happened struct {
	At    time.Time
	Fault Fault
	// Version is the one with which the point was reached.
	Version uint64
	// Before and Since are version and time with which a point that is told was reached last. Since is zero if it never was.
	Before uint64
	Since  time.Time
}

// mark begins such lines.
const mark = "planned fault "

func (h Happened) String() string {
	text := fmt.Sprintf("%s%s at version %d, %s", mark, h.Fault, h.Version, h.At.UTC().Format(time.RFC3339Nano))
	if !h.Since.IsZero() {
		text += fmt.Sprintf(", after version %d, %s", h.Before, h.Since.UTC().Format(time.RFC3339Nano))
	}
	return text
}

// ParseHappened finds what Happened.String has written in a line of a log.
func ParseHappened(line string) (h Happened, ok bool) {
	_, text, ok := strings.Cut(line, mark)
	if !ok {
		return h, false
	}
	planned, rest, ok := strings.Cut(strings.TrimSpace(text), " at version ")
	if !ok {
		return h, false
	}
	var err error
	if h.Fault, err = parse(planned); err != nil {
		return h, false
	}
	now, before, again := strings.Cut(rest, ", after version ")
	h.Version, h.At, ok = versionAt(now)
	if again && ok {
		h.Before, h.Since, ok = versionAt(before)
	}
	return h, ok
}

func versionAt(text string) (version uint64, at time.Time, ok bool) {
	number, moment, ok := strings.Cut(text, ", ")
	version, err := strconv.ParseUint(number, 10, 64)
	if !ok || err != nil {
		return 0, at, false
	}
	at, err = time.Parse(time.RFC3339Nano, moment)
	return version, at, err == nil
}

// Count is what the servers of a training have counted at its end, beside what its workers have made. Both are gradients of one replica for one step.
type Count struct{ Counted, Made uint64 }

const countFormat = mark + "count: %d gradients of %d"

func (c Count) String() string { return fmt.Sprintf(countFormat, c.Counted, c.Made) }

// ParseCount finds what Count.String has written in a line of a log.
func ParseCount(line string) (c Count, ok bool) {
	at := strings.Index(line, mark)
	if at < 0 {
		return c, false
	}
	_, err := fmt.Sscanf(line[at:], countFormat, &c.Counted, &c.Made)
	return c, err == nil
}
