package batch

import (
	"cmp"
	"fmt"
	"path"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Names holds the values for the % placeholders in file name patterns.
type Names struct {
	Job        uint64
	Name, User string
	// Array is set if the job is an array task.
	Array *weirv1.JobArrayTask
	// Step is the job step's number, or empty for the batch script.
	Step string
	// Node is the node's name. If it is empty, %N is left unexpanded.
	Node         string
	NodeID, Rank uint32
}

// NoIndex is Slurm's value of %a for a job that is not an array task.
const NoIndex = 4294967294

// maxWidth limits zero padding.
const maxWidth = 10

// Expand expands a pattern such as "logs/%x-%4j.out" and resolves it against directory. A backslash anywhere in the
// pattern disables all placeholders.
func (n Names) Expand(pattern, directory string) string {
	var name strings.Builder
	if strings.Contains(pattern, `\`) {
		name.WriteString(strings.ReplaceAll(pattern, `\`, ""))
		pattern = ""
	}
	for pattern != "" {
		prefix, rest, found := strings.Cut(pattern, "%")
		name.WriteString(prefix)
		letter := strings.TrimLeft(rest, "0123456789")
		if !found || letter == "" {
			name.WriteString(pattern[len(prefix):])
			break
		}
		digits := rest[:len(rest)-len(letter)]
		width, _ := strconv.Atoi(digits) // 0 if there are no digits
		name.WriteString(cmp.Or(n.placeholder(letter[0], min(width, maxWidth)), "%"+digits+letter[:1]))
		pattern = letter[1:]
	}
	if path.IsAbs(name.String()) {
		return name.String()
	}
	return path.Join(directory, name.String())
}

func (n Names) placeholder(letter byte, width int) string {
	padded := func(number uint64) string { return fmt.Sprintf("%0*d", width, number) }
	switch letter {
	case '%':
		return "%"
	case 'A':
		return padded(cmp.Or(n.Array.GetJob(), n.Job))
	case 'a':
		if n.Array == nil {
			return padded(NoIndex)
		}
		return padded(uint64(n.Array.Index))
	case 'J':
		return strings.TrimSuffix(padded(n.Job)+"."+n.Step, ".")
	case 'j':
		return padded(n.Job)
	case 'N':
		return n.Node
	case 'n':
		return padded(uint64(n.NodeID))
	case 's':
		return cmp.Or(n.Step, "batch")
	case 't':
		return padded(uint64(n.Rank))
	case 'u':
		return n.User
	case 'x':
		return n.Name
	}
	return ""
}

// Files returns the paths of a batch script's stdin, stdout and stderr.
func (n Names) Files(spec *weirv1.JobSpec) (input, output, errorOutput string) {
	pattern := "slurm-%j.out"
	if n.Array != nil {
		pattern = "slurm-%A_%a.out"
	}
	expand := func(pattern string) string {
		if pattern == "none" {
			return "/dev/null"
		}
		return n.Expand(pattern, spec.GetDirectory())
	}
	output = expand(cmp.Or(spec.GetOutput(), pattern))
	errorOutput = output
	if spec.GetError() != "" {
		errorOutput = expand(spec.Error)
	}
	return expand(cmp.Or(spec.GetInput(), "none")), output, errorOutput
}
