package trace

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/weir-ml/weir/internal/humanize"
)

const (
	maxLineBytes = 1 << 20
	// maxLines leaves room for the steps of each job.
	maxLines = 25 * MaxJobs
)

// A format reads the lines of a trace that are not blank.
type format interface {
	line(text string) error
	end() (*Trace, error)
}

// Read reads a trace in the Standard Workload Format or from Slurm's sacct, which may be compressed by gzip. The content tells which it is.
// Errors begin with name, and with the number of the line if one is at fault.
func Read(name string, content io.Reader) (*Trace, error) {
	text, err := textOf(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	lines := bufio.NewScanner(text)
	lines.Buffer(make([]byte, 64<<10), maxLineBytes)
	lines.Split(splitLines)
	var f format
	number := 1
	for ; lines.Scan() && lines.Err() == nil; number++ { // The last line before an error is cut short.
		switch line := strings.Trim(lines.Text(), " \ufeff"); {
		case number > maxLines:
			err = fmt.Errorf("the trace has more than %s lines; export a shorter period", humanize.Count(maxLines))
		case strings.TrimSpace(line) == "":
		case f == nil:
			f, err = begin(line)
		default:
			err = f.line(line)
		}
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", name, number, err)
		}
	}
	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return nil, fmt.Errorf("%s:%d: the line is longer than 1 MiB; a trace must have one line per job", name, number)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, fmt.Errorf("%s: the compressed file is truncated; copy it again", name)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", name, err)
	case f == nil:
		return nil, fmt.Errorf("%s is empty", name)
	}
	t, err := f.end()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return t, nil
}

// begin recognises a format by its first line, and reads that.
func begin(line string) (format, error) {
	switch first := strings.TrimSpace(line)[0]; {
	case first == ';' || first >= '0' && first <= '9' && !strings.Contains(line, "|") && len(strings.Fields(line)) > 1:
		f := new(swf)
		return f, f.line(line)
	case strings.Contains(strings.ToLower(line), "jobid"):
		return newSacct(line)
	}
	return nil, fmt.Errorf("unrecognized format: expected the Standard Workload Format, or sacct output with a "+
		"header and a JobID column; export a trace with: %s", SacctCommand)
}

// textOf returns content in UTF-8, unpacked, and without a byte order mark.
func textOf(content io.Reader) (io.Reader, error) {
	stored := bufio.NewReader(content)
	content = stored
	if head, _ := stored.Peek(2); bytes.Equal(head, []byte{0x1f, 0x8b}) { // The next read gets any error.
		var err error
		if content, err = gzip.NewReader(stored); err != nil {
			return nil, fmt.Errorf("decompress: %w", err)
		}
	}
	return transform.NewReader(content, unicode.BOMOverride(transform.Nop)), nil
}

// splitLines ends lines at LF, CRLF or CR.
func splitLines(data []byte, atEOF bool) (advance int, line []byte, err error) {
	end := bytes.IndexAny(data, "\r\n")
	switch {
	case end < 0 && atEOF && len(data) > 0:
		return len(data), data, nil
	case end < 0 || data[end] == '\r' && end+1 == len(data) && !atEOF:
		return 0, nil, nil
	case bytes.HasPrefix(data[end:], []byte("\r\n")):
		return end + 2, data[:end], nil
	}
	return end + 1, data[:end], nil
}

// names keeps one copy of each name, so that a job does not keep its whole line alive.
type names map[string]string

func (n *names) of(name string) string {
	if *n == nil {
		*n = make(names)
	}
	if _, known := (*n)[name]; !known {
		name = strings.Clone(name)
		(*n)[name] = name
	}
	return (*n)[name]
}
