package wording

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// A Code identifies a phrase that the state machine stores.
//
// Its wordings are templates as in table.go, with more verbs: %e is the state of a run or step, such as RUNNING; %r is
// an optional reason, which follows a colon and ends the message; %o is like %r for a program's output, which is never
// reworded; %c is text without a semicolon. "(s)" marks the plural of a noun that follows a number.
type Code struct {
	name string
	entry
	pattern func() *regexp.Regexp // matches the stored wording
}

var (
	codes      []*Code
	codeByName = make(map[string]*Code)
)

// define registers a code. displayed is empty if it equals stored.
func define(name, stored, displayed string) *Code {
	c := &Code{name, entry{stored, displayed}, sync.OnceValue(func() *regexp.Regexp { return patternOf(stored) })}
	codes, codeByName[name] = append(codes, c), c
	return c
}

// A Writer formats a phrase for storage. The phrases of one writer can be concatenated.
type Writer func(code *Code, args ...any) string

// marker starts a coded phrase. It is the ASCII record separator, with which no sentence starts.
const marker = "\x1e"

// Coded is the Writer from log format 7 on. It writes the marker and the code's name, then a space, the length in bytes,
// a colon and the text of each argument.
var Coded Writer = func(code *Code, args ...any) string {
	var text strings.Builder
	text.WriteString(marker + code.name)
	for _, arg := range formatAll(args) {
		fmt.Fprintf(&text, " %d:%s", len(arg), arg)
	}
	return text.String()
}

// Plain is the Writer of earlier formats. It writes the stored wording.
var Plain Writer = func(code *Code, args ...any) string { return phrase{code, formatAll(args)}.stored() }

// Sentence returns a message as Plain would have written it.
func Sentence(message string) string {
	if phrases := decode(message); phrases != nil {
		return join(phrases, phrase.stored)
	}
	return message
}

// Find returns the arguments of the code's first phrase in a message from either Writer, or nil. It is the only place
// that reads a stored sentence.
func (c *Code) Find(message string) (args []string) {
	if phrases := decode(message); phrases != nil {
		for _, p := range phrases {
			if p.code == c {
				return p.args
			}
		}
		return nil
	}
	match := c.pattern().FindStringSubmatch(message)
	if match == nil {
		return nil
	}
	for i, verb := range verbPattern.FindAllString(c.stored, -1) {
		if verb == "%e" {
			match[i+1] = stateOf(match[i+1])
		}
	}
	return match[1:]
}

// In reports whether a message contains the code's phrase.
func (c *Code) In(message string) bool { return c.Find(message) != nil }

// Remove returns plain text without the code's phrases.
func (c *Code) Remove(text string) string { return c.pattern().ReplaceAllString(text, "") }

// phrase is a code with its arguments.
type phrase struct {
	code *Code
	args []string
}

// decode returns the phrases of a coded message, or nil if it is plain text.
func decode(message string) (phrases []phrase) {
	for message != "" {
		rest, ok := strings.CutPrefix(message, marker)
		if !ok {
			return nil
		}
		name := rest[:strings.IndexAny(rest+marker, " "+marker)]
		p := phrase{codeByName[name], []string{}}
		for message = rest[len(name):]; strings.HasPrefix(message, " "); {
			digits, text, _ := strings.Cut(message[1:], ":")
			size, err := strconv.Atoi(digits)
			if err != nil || size < 0 || size > len(text) {
				return nil
			}
			p.args, message = append(p.args, text[:size]), text[size:]
		}
		if p.code == nil || len(p.args) != p.code.arity() {
			return nil
		}
		phrases = append(phrases, p)
	}
	return phrases
}

func (p phrase) stored() string {
	return p.fill(strings.Trim(p.code.stored, "^$"), func(text string) string { return text })
}

func (p phrase) displayed() string {
	return p.fill(cmp.Or(p.code.displayed, strings.Trim(p.code.stored, "^$")), reword)
}

// fill replaces the verbs of a template. It applies edit to the arguments that are text from other parts of Weir.
func (p phrase) fill(template string, edit func(string) string) string {
	next := 0
	return slotPattern.ReplaceAllStringFunc(template, func(verb string) string {
		if verb == "(s)" {
			if p.args[next-1] == "1" {
				return ""
			}
			return "s"
		}
		arg := p.args[next]
		next++
		if verb == "%v" || verb == "%r" {
			arg = edit(arg)
		}
		switch {
		case verb == "%e":
			return stateWording[arg]
		case (verb == "%r" || verb == "%o") && arg != "":
			return ": " + arg
		}
		return arg
	})
}

var stateWording = map[string]string{
	"PENDING": "waits", "WAITING": "waits", "QUEUED": "is queued", "RUNNING": "is running",
	"SUCCEEDED": "succeeded", "FAILED": "failed", "SKIPPED": "was skipped", "CANCELLED": "was cancelled",
}

// stateOf is the inverse of stateWording. Where a run and a step share a wording, it returns the state of the step.
func stateOf(wording string) string {
	for state, w := range stateWording {
		if w == wording && state != "PENDING" {
			return state
		}
	}
	return ""
}

func formatAll(args []any) []string {
	texts := make([]string, len(args))
	for i, arg := range args {
		texts[i] = fmt.Sprint(arg)
	}
	return texts
}

func join(phrases []phrase, format func(phrase) string) string {
	var text strings.Builder
	for _, p := range phrases {
		text.WriteString(format(p))
	}
	return text.String()
}

// arity returns the number of arguments. A percent sign before a space is not a verb.
func (c *Code) arity() int { return strings.Count(c.stored, "%") - strings.Count(c.stored, "% ") }
