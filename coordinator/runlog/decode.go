package runlog

import (
	"bytes"
	"encoding/json"
	"strings"
	"time"
	"unicode/utf8"
)

// Line is one line of a process's output.
type Line struct {
	Time time.Time
	// Stream is "stdout" or "stderr".
	Stream string
	Text   string
}

// Decode parses a chunk, which has one JSON object per line. A corrupt line is returned verbatim as stderr output.
func Decode(chunk []byte) []Line {
	lines := make([]Line, 0, min(bytes.Count(chunk, newline)+1, len(chunk)/minLineBytes+1))
	var last time.Time
	for raw := range bytes.Lines(chunk) {
		line := decodeLine(raw, last)
		last = line.Time
		lines = append(lines, line)
	}
	return lines
}

// decodePart returns lines [from, to) of a chunk without decoding the whole chunk.
func decodePart(chunk []byte, from, to int) []Line {
	start := max(from-1, 0) // A corrupt line inherits the time of its predecessor.
	for range start {
		chunk = chunk[bytes.IndexByte(chunk, '\n')+1:]
	}
	end := 0
	for range to - start {
		next := bytes.IndexByte(chunk[end:], '\n')
		if next < 0 {
			end = len(chunk)
			break
		}
		end += next + 1
	}
	lines := Decode(chunk[:end])
	return lines[min(from-start, len(lines)):]
}

// minLineBytes is the minimum size of a well-formed line.
const minLineBytes = 40

var newline = []byte{'\n'}

// decodeLine parses one line. last is the time of the previous line, which a corrupt line inherits.
func decodeLine(raw []byte, last time.Time) Line {
	if timestamp, stream, text, ok := split(raw); ok && bytes.IndexByte(text, '\\') < 0 && utf8.Valid(text) {
		return Line{Time: timestamp, Stream: stream, Text: string(text)}
	}
	var line struct {
		Time   time.Time `json:"t"`
		Stream string    `json:"s"`
		Text   string    `json:"m"`
	}
	if err := json.Unmarshal(raw, &line); err != nil || !isValidTime(line.Time) {
		return Line{last, "stderr", strings.ToValidUTF8(string(bytes.TrimSpace(raw)), "\uFFFD")}
	}
	return Line{line.Time, line.Stream, line.Text}
}

// isValidTime reports whether t is in the range of a protobuf Timestamp, the years 1 to 9999.
func isValidTime(t time.Time) bool { return t.Year() >= 1 && t.Year() <= 9999 }

// split is a fast path for lines in exactly the format that agents write, and is many times faster than package json.
// The returned text is still JSON-escaped.
func split(raw []byte) (at time.Time, stream string, text []byte, ok bool) {
	rest, ok := bytes.CutPrefix(raw, []byte(`{"t":"`))
	end := bytes.IndexByte(rest, '"')
	if !ok || end < 0 {
		return at, "", nil, false
	}
	at, err := time.Parse(time.RFC3339Nano, string(rest[:end]))
	if err != nil || !isValidTime(at) {
		return at, "", nil, false
	}
	rest = rest[end:]
	for _, name := range [...]string{"stdout", "stderr"} {
		if text, ok = bytes.CutPrefix(rest, []byte(`","s":"`+name+`","m":"`)); ok {
			stream = name
			break
		}
	}
	if text, ok = bytes.CutSuffix(bytes.TrimSuffix(text, newline), []byte(`"}`)); !ok {
		return at, "", nil, false
	}
	for i := bytes.IndexByte(text, '"'); i >= 0; { // Every quote in the text must be escaped.
		if i == 0 || text[i-1] != '\\' {
			return at, "", nil, false
		}
		next := bytes.IndexByte(text[i+1:], '"')
		if next < 0 {
			break
		}
		i += 1 + next
	}
	return at, stream, text, true
}
