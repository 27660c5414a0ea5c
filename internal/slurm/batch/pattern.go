package batch

import (
	"cmp"
	"fmt"
	"path"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Names are what the patterns in the name of a file stand for.
type Names struct {
	Job        uint64
	Name, User string
	// Array is set for a task of one.
	Array *weirv1.JobArrayTask
	// Step is the number of a job step; empty for the script.
	Step string
	// Node is the name of the node; while it is empty, %N stays.
	Node         string
	NodeID, Rank uint32
}

// NoIndex is what Slurm writes for %a outside of an array.
const NoIndex = 4294967294

// maxWidth bounds the zeros in front of a number.
const maxWidth = 10

// Expand returns the absolute path that a pattern such as "logs/%x-%4j.out" means in a folder. A backslash turns all patterns off.
func (n Names) Expand(pattern, directory string) string {
	var name strings.Builder
	if strings.Contains(pattern, `\`) {
		name.WriteString(strings.ReplaceAll(pattern, `\`, ""))
		pattern = ""
	}
	for pattern != "" {
		before, rest, found := strings.Cut(pattern, "%")
		name.WriteString(before)
		letter := strings.TrimLeft(rest, "0123456789")
		if !found || letter == "" {
			name.WriteString(pattern[len(before):])
			break
		}
		digits := rest[:len(rest)-len(letter)]
		width, _ := strconv.Atoi(digits) // Without digits there is none.
		name.WriteString(cmp.Or(n.meaning(letter[0], min(width, maxWidth)), "%"+digits+letter[:1]))
		pattern = letter[1:]
	}
	if path.IsAbs(name.String()) {
		return name.String()
	}
	return path.Join(directory, name.String())
}

func (n Names) meaning(letter byte, width int) string {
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

// Files returns the paths of the input, the output and the errors of a script.
func (n Names) Files(spec *weirv1.JobSpec) (input, output, errors string) {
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
	if errors = output; spec.GetError() != "" {
		errors = expand(spec.Error)
	}
	return expand(cmp.Or(spec.GetInput(), "none")), output, errors
}
