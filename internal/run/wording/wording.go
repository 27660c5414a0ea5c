// Package wording translates messages from the wording in which they are stored to the wording that users see.
//
// Text that the state machine writes, such as events and failure reasons, is part of the replicated state. Every release
// must derive the same state from the same log, so that text cannot be edited in the source. Display rewords it on the
// way out instead, which also covers runs that earlier releases recorded. To reword such a message, add an entry to
// table.go. Code in the coordinator always sees the stored wording, and clients always see the displayed wording.
//
// The package is pure and safe for concurrent use.
package wording

import (
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// rule is a compiled table entry.
type rule struct {
	// needle is the longest literal part of pattern. Searching for it first is much cheaper than running pattern.
	needle      string
	pattern     *regexp.Regexp
	replacement string
	// suffix is set if the state machine appends the phrase to a message, possibly after the output of a program.
	suffix bool
}

var (
	verbPattern  = regexp.MustCompile(`%[dsqv]`)
	verbPatterns = map[string]string{"%d": `(\d+)`, "%s": `(\S+)`, "%q": `("[^"]*")`, "%v": `(.+?)`}
)

var rules = sync.OnceValue(func() []rule {
	compiled := make([]rule, len(table))
	for i, e := range table {
		compiled[i] = compile(e)
	}
	return compiled
})

func compile(e entry) rule {
	stored, atStart := strings.CutPrefix(strings.ReplaceAll(e.stored, "|", ""), "^")
	stored, atEnd := strings.CutSuffix(stored, "$")
	r := rule{suffix: atEnd && !atStart}
	for _, literal := range verbPattern.Split(stored, -1) {
		if len(literal) > len(r.needle) {
			r.needle = literal
		}
	}
	pattern := verbPattern.ReplaceAllStringFunc(regexp.QuoteMeta(stored), func(v string) string { return verbPatterns[v] })
	if atStart {
		pattern = "^" + pattern
	}
	if atEnd {
		pattern += "$"
	}
	group := 0
	r.pattern = regexp.MustCompile(pattern)
	r.replacement = verbPattern.ReplaceAllStringFunc(strings.ReplaceAll(e.displayed, "$", "$$"), func(string) string {
		group++
		return "${" + strconv.Itoa(group) + "}"
	})
	return r
}

// Display returns a message with every stored phrase replaced by its displayed wording. It does not change the output
// of a program that the message quotes.
func Display(message string) string {
	processOutput := ""
	if start := strings.Index(message, "exited with code "); start >= 0 { // The output of the process follows.
		message, processOutput = message[:start], message[start:]
	}
	for _, r := range rules() {
		text := &message
		if r.suffix && processOutput != "" {
			text = &processOutput
		}
		if strings.Contains(*text, r.needle) {
			*text = r.pattern.ReplaceAllString(*text, r.replacement)
		}
	}
	return message + processOutput
}
