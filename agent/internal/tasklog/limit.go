package tasklog

import (
	"bytes"
	"fmt"
	"slices"
	"time"
)

const (
	// DefaultLimitBytes is the default of 'weir agent --log-limit', and MinLimitBytes its smallest value.
	DefaultLimitBytes = 64 << 20
	MinLimitBytes     = 1 << 20
	// maxTailBytes is the maximum size of the tail that is kept when a log exceeds its limit. The tail of each such log
	// is held in memory.
	maxTailBytes = 1 << 20
	// minLineBytes is the minimum overhead that the encoding adds to the text of a line.
	minLineBytes = len(`{"t":"2006-01-02T15:04:05Z","s":"stdout","m":""}` + "\n")
)

// logLimit bounds the stored size of a log. The head is stored as it is written. Later lines go to a bounded buffer,
// which is stored as the tail when the task exits: readers rely on stored chunks never changing, so old ones cannot be
// rotated out (NH3). It is not safe for concurrent use.
type logLimit struct {
	limitBytes           int64
	headBytes, tailBytes int64 // the bytes left for the head, and the size of the tail

	reachedAt    time.Time // when the head was full; zero before
	tail         []logLine // oldest first
	tailUsed     int64     // lower bound of the encoded size of tail
	droppedLines int64
	droppedBytes int64 // bytes of output, before encoding
}

type logLine struct {
	time         time.Time
	stream, text string
}

// newLogLimit returns a limit of limitBytes. If limitBytes is not positive, it returns nil, which admits every line.
func newLogLimit(limitBytes int64) *logLimit {
	if limitBytes <= 0 {
		return nil
	}
	tail := min(limitBytes/4, maxTailBytes)
	return &logLimit{limitBytes: limitBytes, headBytes: limitBytes - tail, tailBytes: tail}
}

// admit returns what to store now for a line: its encoding, a notice that the limit is reached, or nothing.
func (l *logLimit) admit(line logLine) []byte {
	if l == nil {
		return line.encode()
	}
	var notice []byte
	if l.reachedAt.IsZero() {
		encoded := line.encode()
		l.headBytes -= int64(len(encoded))
		if l.headBytes >= 0 {
			return encoded
		}
		l.reachedAt = line.time
		notice = l.notice("the log has reached its limit of %.4g MiB; "+
			"its last lines will be stored when the task exits (to raise the limit, use 'weir agent --log-limit')",
			float64(l.limitBytes)/(1<<20))
	}
	l.tail = append(l.tail, line)
	l.tailUsed += int64(len(line.text) + minLineBytes)
	for l.tailUsed > l.tailBytes {
		l.dropOldest()
	}
	return notice
}

func (l *logLimit) dropOldest() {
	size := len(l.tail[0].text)
	l.tail[0] = logLine{}
	l.tail = l.tail[1:]
	l.tailUsed -= int64(size + minLineBytes)
	l.droppedLines++
	l.droppedBytes += int64(size) + 1
}

// finish returns the tail, after a notice of how much was dropped. It is called once, after the last line.
func (l *logLimit) finish() []byte {
	if l == nil {
		return nil
	}
	var kept [][]byte // newest first
	remaining := l.tailBytes
	for _, line := range slices.Backward(l.tail) {
		encoded := line.encode()
		remaining -= int64(len(encoded))
		if remaining < 0 {
			break
		}
		kept = append(kept, encoded)
	}
	for len(l.tail) > len(kept) {
		l.dropOldest()
	}
	if l.droppedLines > 0 {
		kept = append(kept, l.notice("%d lines (%d bytes) were dropped here because of the log limit", l.droppedLines, l.droppedBytes))
	}
	slices.Reverse(kept)
	return bytes.Join(kept, nil)
}

// notice encodes a log line written by the agent. The line is stamped with the time of the gap, so that it sorts between
// the head and the tail.
func (l *logLimit) notice(format string, args ...any) []byte {
	return logLine{l.reachedAt, "stderr", "weir: " + fmt.Sprintf(format, args...)}.encode()
}
