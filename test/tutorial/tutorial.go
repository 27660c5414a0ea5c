// Package tutorial parses the tutorials in docs/start, so that tests can run their commands and check their output.
//
// A tutorial uses three kinds of code block:
//
//   - An sh block is a script. A first line such as "# On node1 and node2" names the machines that run it.
//   - A text block is the expected output of the preceding script. "..." matches any text within a line.
//   - Any other block is a file, whose first line is a comment with its path.
package tutorial

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Step is a script to run or a file to write.
type Step struct {
	// File is the path to which Text is written. It is empty for a script.
	File string
	Text string
	// Machines lists the machines that run the script. It is empty in a single-machine tutorial.
	Machines []string
	// Output lists the lines that the script must print, in order. Other lines may appear between them.
	Output []string
}

var (
	codeBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	listItems = regexp.MustCompile(`, | and `)
)

// Parse returns the steps of a Markdown page.
func Parse(page string) ([]Step, error) {
	var steps []Step
	for _, block := range codeBlock.FindAllStringSubmatch(page, -1) {
		language, text := block[1], block[2]
		first, rest, _ := strings.Cut(text, "\n")
		switch language {
		case "sh":
			if machines, ok := strings.CutPrefix(first, "# On "); ok {
				steps = append(steps, Step{Text: rest, Machines: listItems.Split(machines, -1)})
			} else {
				steps = append(steps, Step{Text: text})
			}
		case "text":
			if len(steps) == 0 || steps[len(steps)-1].File != "" {
				return nil, fmt.Errorf("output %q does not follow a script", first)
			}
			last := &steps[len(steps)-1]
			last.Output = append(last.Output, strings.Split(strings.TrimSpace(text), "\n")...)
		default:
			path, ok := strings.CutPrefix(first, "# ")
			if !ok {
				return nil, fmt.Errorf("block %q does not begin with a comment that names its file", first)
			}
			steps = append(steps, Step{File: path, Text: text})
		}
	}
	if len(steps) == 0 {
		return nil, errors.New("the page has no code blocks")
	}
	return steps, nil
}

// Enters returns the relative path to which a script's last line changes with cd, or "". The later steps take place there.
func (s Step) Enters() string {
	lines := strings.Split(strings.TrimSpace(s.Text), "\n")
	if path, ok := strings.CutPrefix(lines[len(lines)-1], "cd "); ok {
		return path
	}
	return ""
}

// Check returns an error unless output contains the expected lines in order. It treats runs of white space as equal.
func (s Step) Check(output string) error {
	lines := strings.Split(output, "\n")
	for _, want := range s.Output {
		pattern := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(normalizeSpace(want)), `\.\.\.`, ".*") + "$")
		for len(lines) > 0 && !pattern.MatchString(normalizeSpace(lines[0])) {
			lines = lines[1:]
		}
		if len(lines) == 0 {
			return fmt.Errorf("the output lacks the line %q", want)
		}
		lines = lines[1:]
	}
	return nil
}

func normalizeSpace(line string) string { return strings.Join(strings.Fields(line), " ") }
