package syntax

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/text/textfile"
	"github.com/weir-ml/weir/workflow/wording"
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

// Reporter holds the source of one file and collects its problems.
type Reporter struct {
	File string
	// Source has its line breaks normalized to line feeds, so that lines are counted as the parser counts them.
	Source   string
	Lines    []string
	Reported []locatedProblem
}

type locatedProblem struct {
	at      Span
	message string
}

// NewReporter returns a reporter for source. file is used only in messages.
func NewReporter(file, source string) *Reporter {
	source = textfile.Decode(source)
	source = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(source)
	return &Reporter{File: file, Source: source, Lines: strings.Split(source, "\n")}
}

// Report records a problem. Some checks also run inside the replicated state machine, so their text is frozen in the
// source and is reworded here.
func (p *Reporter) Report(at Span, format string, args ...any) {
	p.Reported = append(p.Reported, locatedProblem{at, wording.Display(fmt.Sprintf(format, args...))})
}

// line returns the source line that contains a position.
func (p *Reporter) line(at Span) string {
	if at.Line > len(p.Lines) {
		return ""
	}
	return p.Lines[at.Line-1]
}

// Err returns the problems in source order as Problems, or nil.
func (p *Reporter) Err() error {
	if len(p.Reported) == 0 {
		return nil
	}
	slices.SortStableFunc(p.Reported, func(a, b locatedProblem) int {
		return cmp.Or(cmp.Compare(a.at.Line, b.at.Line), cmp.Compare(a.at.Column, b.at.Column))
	})
	p.Reported = slices.Compact(p.Reported) // A YAML alias repeats the problems of its anchor.
	list := p.Reported
	var result Problems
	for i, problem := range list {
		reported := Problem{File: p.File, Line: problem.at.Line, Column: problem.at.Column, Width: problem.at.Width, Message: problem.message}
		if i == maxProblems {
			reported.Message = fmt.Sprintf("%d more problems not shown", len(list)-i)
			return append(result, reported)
		}
		reported.Excerpt, reported.Fix = p.excerpt(problem.at), p.suggestFix(problem)
		result = append(result, reported)
	}
	return result
}

// excerpt returns the line of a position with a marker below it. A long line is cut to the part around the position.
func (p *Reporter) excerpt(at Span) string {
	const leadingContext, limit = 60, 120
	line := []rune(p.line(at))
	start := min(at.Column-1, len(line))
	width := max(min(at.Width, len(line)-start), 1)
	if start > limit-20 {
		line = append([]rune("…"), line[start-leadingContext:]...)
		start = leadingContext + 1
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
	number := strconv.Itoa(at.Line)
	return fmt.Sprintf("  %s | %s\n  %s | %s%s", number, string(line), strings.Repeat(" ", len(number)), string(indent), strings.Repeat("^", width))
}

// suggestionPattern extracts the wrong name and the correction from a message that ends with a suggestion.
var suggestionPattern = regexp.MustCompile(`"([^"\\]+)"[^"]* \(did you mean "([^"\\]+)"\?\)$`)

// suggestFix returns a replacement for the text that a problem marks, or "".
func (p *Reporter) suggestFix(problem locatedProblem) string {
	names := suggestionPattern.FindStringSubmatch(problem.message)
	line := []rune(p.line(problem.at))
	from := problem.at.Column - 1
	if names == nil || from+problem.at.Width > len(line) {
		return ""
	}
	marked := string(line[from : from+problem.at.Width])
	if strings.Count(marked, names[1]) != 1 {
		return ""
	}
	return strings.Replace(marked, names[1], names[2], 1)
}
