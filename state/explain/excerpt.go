package explain

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// errorHints are substrings, at least one of which occurs in every line that IsErrorLine accepts.
var errorHints = [][]byte{
	[]byte("Traceback (most recent"), []byte("Error"), []byte("Exception"), []byte("ERROR"), []byte("FATAL"), []byte("CRITICAL"),
	[]byte("error: "), []byte("fatal: "), []byte("panic: "), []byte("panicked at"),
	[]byte("Interrupt"), []byte("Segmentation fault"), []byte("command not found"),
}

// MayContainError is a fast prefilter for IsErrorLine. If it returns false, text contains no error line.
func MayContainError(text []byte) bool {
	return slices.ContainsFunc(errorHints, func(hint []byte) bool { return bytes.Contains(text, hint) })
}

// errorPattern matches the error lines of common languages and tools, but not metrics such as "test error 0.12".
var errorPattern = lazyregexp.New(strings.Join([]string{
	`Traceback \(most recent call last\):$`,
	`^(\[rank\d+\]: ?)?([A-Za-z_][\w.]*\.)?[A-Z]\w*(Error|Exception|Interrupt)(: |$)`, // Python, Node, Java
	`^Exception in thread `,
	`^([^\s:]+:(\d+:)*(\d+:)? ?)?(fatal error|fatal|[Ee]rror|panic): `, // compilers, Go, git
	`^Error in .* : `, // R
	`^thread '.*' panicked at `,
	`(^|[\s\[=":])(ERROR|FATAL|CRITICAL)([\s\]:"|]|$)`, // loggers
	`Segmentation fault`,
	`: command not found$`,
}, "|"))

// IsErrorLine reports whether a log line reports an error.
func IsErrorLine(line string) bool {
	hasHint := slices.ContainsFunc(errorHints, func(hint []byte) bool { return strings.Contains(line, string(hint)) })
	return hasHint && errorPattern().MatchString(strings.TrimRight(line, " \t\r"))
}

// tracebackHeader is the first line of a Python traceback.
const tracebackHeader = "Traceback (most recent call last):"

// Line is one line of a process's output.
type Line struct {
	Text string
	// Stderr identifies the stream. Lines of stdout and stderr may interleave arbitrarily.
	Stderr bool
}

// Excerpt is the part of a log that shows why a process failed.
type Excerpt struct {
	// Lines holds ascending line indexes. ErrorLine is the index in Lines of the line that shows the error, or -1 if
	// Lines is empty.
	Lines     []int
	ErrorLine int
	// Location is the position of the error in the user's program, such as "train.py:12", or empty if it is unknown.
	Location string
}

// FindError finds the error among the last lines of a failed process, and returns it with context: at most limit lines
// in total, mostly preceding ones. exitMessage is the process's exit message, which may be empty. If no line looks like
// an error or contains that message, the last nonblank line is used.
func FindError(lines []Line, exitMessage string, limit int) Excerpt {
	e := findErrorLine(lines, exitMessage, limit)
	if n := len(e.Lines); n > 2*trailingLines && strings.HasSuffix(lines[e.Lines[n-1]].Text, ":") { // The cause is in the next lines.
		e = findErrorLine(lines, exitMessage, limit-trailingLines)
	}
	e.ErrorLine = len(e.Lines) - 1
	if e.ErrorLine < 0 {
		return e
	}
	for i := e.Lines[e.ErrorLine] + 1; i < len(lines) && len(e.Lines) < limit && i <= e.Lines[e.ErrorLine]+trailingLines; i++ {
		e.Lines = append(e.Lines, i)
	}
	return e
}

// trailingLines is the number of lines to include after the error if the limit allows. Some programs print details
// there.
const trailingLines = 4

// findErrorLine returns an excerpt that ends with the error line.
func findErrorLine(lines []Line, exitMessage string, limit int) Excerpt {
	var all, stderr []int
	for i, line := range lines {
		all = append(all, i)
		if line.Stderr {
			stderr = append(stderr, i)
		}
	}
	for _, stream := range [][]int{stderr, all} {
		if e, found := rankError(lines, stream, limit); found {
			return e
		}
		if e, found := lastError(lines, stream, limit); found {
			return e
		}
	}
	exitMessage = strings.TrimSpace(exitMessage)
	if exitMessage != "" {
		for i, line := range slices.Backward(lines) {
			if strings.Contains(line.Text, exitMessage) {
				return upTo(lines, i, limit)
			}
		}
	}
	for _, stream := range [][]int{stderr, all} {
		for _, i := range slices.Backward(stream) {
			if strings.TrimSpace(lines[i].Text) != "" {
				return upTo(lines, i, limit)
			}
		}
	}
	return Excerpt{}
}

// upTo returns an excerpt of at most limit lines that ends with the given line.
func upTo(lines []Line, errorLine, limit int) Excerpt {
	e := Excerpt{Location: locationIn(lines[errorLine].Text)}
	for i := max(errorLine-limit+1, 0); i <= errorLine; i++ {
		e.Lines = append(e.Lines, i)
	}
	return e
}

// lastError finds the last error in one stream, which is given as indexes into lines.
func lastError(lines []Line, stream []int, limit int) (e Excerpt, found bool) {
	streamLines := make([]string, len(stream))
	for i, line := range stream {
		streamLines[i] = lines[line].Text
	}
	last := len(streamLines) - 1
	for last >= 0 && (!IsErrorLine(streamLines[last]) || strings.Contains(streamLines[last], "Exception ignored in")) {
		last--
	}
	if last < 0 {
		return Excerpt{}, false
	}
	for start := last; start >= 0; start-- {
		column := strings.Index(streamLines[start], tracebackHeader)
		if column < 0 {
			continue
		}
		errorLine, location := parseTraceback(streamLines, start, streamLines[start][:column])
		if errorLine < last { // This traceback belongs to an earlier error.
			break
		}
		if errorLine-start >= limit {
			e := Excerpt{Location: location}
			for _, i := range abridgeTraceback(streamLines[:errorLine+1], start, limit) {
				e.Lines = append(e.Lines, stream[i])
			}
			return e, true
		}
		// Omit interleaved lines of the other stream.
		e := upTo(lines, stream[start], limit)
		e.Lines = append(e.Lines, stream[start+1:errorLine+1]...)
		return Excerpt{Lines: e.Lines[max(len(e.Lines)-limit, 0):], Location: location}, true
	}
	e = upTo(lines, stream[last], limit)
	e.Location = locationNear(streamLines, last)
	return e, true
}

// pythonFrame matches a frame of a Python traceback.
var pythonFrame = lazyregexp.New(`File "([^"]+)", line (\d+)`)

// parseTraceback parses the traceback that starts at lines[begin]. Frames are indented, and the exception that follows
// them is not. It returns the exception's index, or -1, and the innermost frame, preferring the user's code.
func parseTraceback(lines []string, begin int, prefix string) (errorLine int, location string) {
	libraryLocation := ""
	for i := begin + 1; i < len(lines); i++ {
		line := strings.TrimPrefix(lines[i], prefix)
		if found := pythonFrame().FindStringSubmatch(line); found != nil && strings.HasPrefix(line, " ") {
			frameLocation := trimWorkDir(found[1]) + ":" + found[2]
			if isUserFile(found[1]) {
				location = frameLocation
			} else {
				libraryLocation = frameLocation
			}
			continue
		}
		if line != "" && !strings.HasPrefix(line, " ") {
			location = cmp.Or(location, libraryLocation)
			return i, location
		}
	}
	return -1, ""
}

// abridgeTraceback selects at most limit lines of a traceback that spans lines[begin:]. It prefers the user's frames to
// library frames, and inner frames to outer ones.
func abridgeTraceback(lines []string, begin, limit int) []int {
	type frame struct {
		first, end int
		isUser     bool
	}
	last := len(lines) - 1
	var frames []frame
	for i := begin + 1; i < last; i++ {
		if found := pythonFrame().FindStringSubmatch(lines[i]); found != nil {
			frames = append(frames, frame{i, i, isUserFile(found[1])})
		}
		if len(frames) > 0 {
			frames[len(frames)-1].end = i + 1
		}
	}
	slices.Reverse(frames)
	slices.SortStableFunc(frames, func(a, b frame) int {
		if a.isUser == b.isUser {
			return 0
		} else if a.isUser {
			return -1
		}
		return 1
	})
	selected := []int{last}
	if limit > 1 {
		selected = append(selected, begin)
	}
	for _, f := range frames {
		if len(selected)+f.end-f.first > limit {
			break
		}
		for i := f.first; i < f.end; i++ {
			selected = append(selected, i)
		}
	}
	slices.Sort(selected)
	return selected
}

// weirPackage matches the paths from which programs import Weir's Python package on a node.
var weirPackage = lazyregexp.New(`^/proc/\d+/fd/\d+/weir/|/python/weir/`)

// isUserFile reports whether a file belongs to the user's program rather than to a runtime or library.
func isUserFile(path string) bool {
	libraries := []string{"site-packages/", "dist-packages/", "/lib/python", "node_modules/", "<", "node:", "/go/pkg/mod/", "/usr/local/go/", "/usr/lib/"}
	return !weirPackage().MatchString(path) &&
		!slices.ContainsFunc(libraries, func(part string) bool { return strings.Contains(path, part) })
}

// workDir matches the directory in which an agent stores a command's files, or a worker stores a training script or
// module.
var workDir = lazyregexp.New(`^.*/(command-\w+/(work/)?|worker-\w+/model/)`)

// trimWorkDir removes the work directory from a path.
func trimWorkDir(path string) string {
	return strings.TrimPrefix(workDir().ReplaceAllString(path, ""), "./")
}

// locationPatterns match source locations. The first group is the path and the second is the line number.
var locationPatterns = []func() *regexp.Regexp{
	pythonFrame,
	lazyregexp.New(`([\w./-]+\.\w+): line (\d+):`),                // shells
	lazyregexp.New(`([\w./-]+\.[A-Za-z]\w*):(\d+)(?::\d+)?\b`),    // compilers, Go, Rust, Node, Java
	lazyregexp.New(`([\w./-]+\.[A-Za-z]\w*), line (\d+)\b`),       // others
	lazyregexp.New(`at ([\w./-]+\.[A-Za-z]\w*) line (\d+)\b\.?$`), // Perl
}

// locationIn returns the location in the user's program that a line mentions, or "".
func locationIn(line string) string {
	for _, pattern := range locationPatterns {
		if found := pattern().FindStringSubmatch(line); found != nil && isUserFile(found[1]) {
			return trimWorkDir(found[1]) + ":" + found[2]
		}
	}
	return ""
}

// nearLines is the number of lines after an error that are searched for a stack frame.
const nearLines = 12

// locationNear searches for a location in the error line, then in the stack after it, and then in the lines just before
// it.
func locationNear(lines []string, errorLine int) string {
	if location := locationIn(lines[errorLine]); location != "" {
		return location
	}
	for _, line := range lines[errorLine+1 : min(errorLine+1+nearLines, len(lines))] {
		if location := locationIn(line); location != "" {
			return location
		}
	}
	for i := errorLine - 1; i >= max(errorLine-4, 0); i-- {
		if location := locationIn(lines[i]); location != "" {
			return location
		}
	}
	return ""
}
