package workflow

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/wording"
)

// maxProblems bounds the length of a report. Further problems are only counted.
const maxProblems = 20

// Problem is an error or warning at a position in a file.
type Problem struct {
	File string `json:"file"`
	// Line and Column count from 1, in characters.
	Line    int    `json:"line"`
	Column  int    `json:"column"`
	Width   int    `json:"width,omitempty"`
	Message string `json:"message"`
	// Fix, if not empty, is a suggested replacement for the marked text.
	Fix string `json:"fix,omitempty"`
	// Excerpt, if not empty, is the source line with a marker below the position.
	Excerpt string `json:"excerpt,omitempty"`
}

// Problems is the error for an invalid spec. It lists all problems in source order.
type Problems []Problem

func (p Problems) Error() string {
	var text strings.Builder
	for i, problem := range p {
		if i > 0 {
			text.WriteString("\n")
		}
		fmt.Fprintf(&text, "%s:%d:%d: %s", problem.File, problem.Line, problem.Column, problem.Message)
		if problem.Excerpt != "" {
			text.WriteString("\n" + problem.Excerpt)
		}
	}
	return text.String()
}

// reporter holds the source of one file and collects its problems.
type reporter struct {
	file string
	// source has its line breaks normalized to line feeds, so that lines are counted as the parser counts them.
	source string
	lines  []string
	list   []locatedProblem
}

type locatedProblem struct {
	at      span
	message string
}

// newReporter returns a reporter for source. file is used only in messages.
func newReporter(file, source string) *reporter {
	source = strings.TrimPrefix(source, "\ufeff") // Windows editors write a byte order mark.
	source = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(source)
	return &reporter{file: file, source: source, lines: strings.Split(source, "\n")}
}

// report records a problem. Some checks also run inside the replicated state machine, so their text is frozen in the
// source and is reworded here.
func (p *reporter) report(at span, format string, args ...any) {
	p.list = append(p.list, locatedProblem{at, wording.Display(fmt.Sprintf(format, args...))})
}

// line returns the source line that contains a position.
func (p *reporter) line(at span) string {
	if at.line > len(p.lines) {
		return ""
	}
	return p.lines[at.line-1]
}

// err returns the problems in source order as Problems, or nil.
func (p *reporter) err() error {
	if len(p.list) == 0 {
		return nil
	}
	slices.SortStableFunc(p.list, func(a, b locatedProblem) int {
		return cmp.Or(cmp.Compare(a.at.line, b.at.line), cmp.Compare(a.at.column, b.at.column))
	})
	list := slices.Compact(p.list) // A YAML alias repeats the problems of its anchor.
	var result Problems
	for i, problem := range list {
		reported := Problem{File: p.file, Line: problem.at.line, Column: problem.at.column, Width: problem.at.width, Message: problem.message}
		if i == maxProblems {
			reported.Message = fmt.Sprintf("%d more problems not shown", len(list)-i)
			return append(result, reported)
		}
		reported.Excerpt, reported.Fix = p.excerpt(problem.at), p.fix(problem)
		result = append(result, reported)
	}
	return result
}

// excerpt returns the line of a position with a marker below it. A long line is cut to the part around the position.
func (p *reporter) excerpt(at span) string {
	const before, limit = 60, 120
	line := []rune(p.line(at))
	start := min(at.column-1, len(line))
	width := max(min(at.width, len(line)-start), 1)
	if start > limit-20 {
		line = append([]rune("…"), line[start-before:]...)
		start = before + 1
	}
	if len(line) > limit {
		line = append(line[:limit:limit], '…')
		width = max(min(width, limit-start), 1)
	}
	// Tabs are copied, so that the marker stays aligned.
	indent := []rune(strings.Repeat(" ", start))
	for i := range indent {
		if line[i] == '\t' {
			indent[i] = '\t'
		}
	}
	number := strconv.Itoa(at.line)
	return fmt.Sprintf("  %s | %s\n  %s | %s%s", number, string(line), strings.Repeat(" ", len(number)), string(indent), strings.Repeat("^", width))
}

// suggested extracts the wrong name and the correction from a message that ends with a suggestion.
var suggested = regexp.MustCompile(`"([^"\\]+)"[^"]* \(did you mean "([^"\\]+)"\?\)$`)

// fix returns a replacement for the text that a problem marks, or "".
func (p *reporter) fix(problem locatedProblem) string {
	names := suggested.FindStringSubmatch(problem.message)
	line := []rune(p.line(problem.at))
	from := problem.at.column - 1
	if names == nil || from+problem.at.width > len(line) {
		return ""
	}
	written := string(line[from : from+problem.at.width])
	if strings.Count(written, names[1]) != 1 {
		return ""
	}
	return strings.Replace(written, names[1], names[2], 1)
}

// firstSentence returns the first sentence of a description, in a form that fits into another sentence.
func firstSentence(doc string) string {
	first, _, _ := strings.Cut(strings.TrimSuffix(doc, "."), ". ")
	if len(first) > 1 && (first[1] == ' ' || first[1] >= 'a' && first[1] <= 'z') {
		return strings.ToLower(first[:1]) + first[1:]
	}
	return first
}
