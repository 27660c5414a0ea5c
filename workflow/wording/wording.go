// Package wording defines the messages that the state machine stores, and renders them for users.
//
// Every release must derive the same state from the same log, so stored text cannot be edited. From log format 7 on,
// events and deployment histories therefore store a Code with its arguments, and Display renders them at the API.
// Earlier formats store the same phrases as English sentences. Code.Find reads both, so that no other package depends on
// a wording.
//
// Failure reasons and validation errors are plain text in every format. Write a new one as users should see it. The text of
// a released one cannot change at its source, which also replays the logs of its release; reword it by an entry in table.go.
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
	verbPattern  = regexp.MustCompile(`%[cdeoqrsv]`)
	slotPattern  = regexp.MustCompile(`%[cdeoqrsv]|\(s\)`)
	verbPatterns = map[string]string{
		"%d": `(\d+)`, "%s": `(\S+)`, "%q": `("[^"]*")`, "%v": `(.+?)`, "%c": `([^;]*)`,
		"%r": `(?s:: (.*))?$`, "%o": `(?s:: (.*))?$`,
		"%e": `(waits|is queued|is running|succeeded|failed|was skipped|was cancelled)`,
	}
)

// rules reword plain text: the phrases that have a code, then all others.
var rules = sync.OnceValue(func() (compiled []rule) {
	for _, c := range codes {
		if c.displayed != "" { // What follows the phrase stays as it is, so that later rules apply to it.
			compiled = append(compiled, compile(entry{strings.TrimSuffix(c.stored, "%r"), strings.TrimSuffix(c.displayed, "%r")}))
		}
	}
	for _, e := range table {
		compiled = append(compiled, compile(e))
	}
	return compiled
})

// patternOf compiles a stored wording into an expression with one group per verb.
func patternOf(stored string) *regexp.Regexp {
	stored, atStart := strings.CutPrefix(strings.ReplaceAll(stored, "|", ""), "^")
	stored, atEnd := strings.CutSuffix(stored, "$")
	pattern := verbPattern.ReplaceAllStringFunc(regexp.QuoteMeta(stored), func(v string) string { return verbPatterns[v] })
	if strings.HasSuffix(stored, "%v") { // The text extends to the end of the message.
		pattern = strings.TrimSuffix(pattern, verbPatterns["%v"]) + `(?s:(.*))`
	}
	if atStart {
		pattern = "^" + pattern
	}
	if atEnd {
		pattern += "$"
	}
	return regexp.MustCompile(strings.ReplaceAll(pattern, `\(s\)`, "s?"))
}

func compile(e entry) rule {
	r := rule{pattern: patternOf(e.stored), suffix: strings.HasSuffix(e.stored, "$") && !strings.HasPrefix(e.stored, "^")}
	for _, literal := range verbPattern.Split(strings.ReplaceAll(strings.Trim(e.stored, "^$"), "|", ""), -1) {
		if len(literal) > len(r.needle) {
			r.needle = literal
		}
	}
	group := 0
	r.replacement = verbPattern.ReplaceAllStringFunc(strings.ReplaceAll(e.displayed, "$", "$$"), func(string) string {
		group++
		return "${" + strconv.Itoa(group) + "}"
	})
	return r
}

// Display returns a stored message in the wording that users see. It does not change the output of a program that the
// message quotes.
func Display(message string) string {
	if phrases := decode(message); phrases != nil {
		return join(phrases, phrase.displayed)
	}
	return reword(message)
}

// reword is Display for plain text.
func reword(message string) string {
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
