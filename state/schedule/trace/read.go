package trace

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/textfile"
)

const (
	maxLineBytes = 1 << 20
	// maxLines allows for the lines of each job's steps.
	maxLines = 25 * MaxJobs
)

// A parser consumes the nonblank lines of a trace in one format.
type parser interface {
	parseLine(text string) error
	end() (*Trace, error)
}

// Read parses a trace in the Standard Workload Format or the output of Slurm's sacct, optionally gzipped. It detects
// the format from the content. Errors start with name and, where applicable, the line number.
func Read(name string, content io.Reader) (*Trace, error) {
	text, err := decodeText(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	lines := bufio.NewScanner(text)
	lines.Buffer(make([]byte, 64<<10), maxLineBytes)
	lines.Split(splitLines)
	var p parser
	number := 1
	for ; lines.Scan() && lines.Err() == nil; number++ { // The last line before an error is truncated.
		switch line := strings.Trim(lines.Text(), " "+textfile.Mark); {
		case number > maxLines:
			err = fmt.Errorf("the trace has more than %s lines; export a shorter period", humanize.Count(maxLines))
		case strings.TrimSpace(line) == "":
		case p == nil:
			p, err = newParser(line)
		default:
			err = p.parseLine(line)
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
	case p == nil:
		return nil, fmt.Errorf("%s is empty", name)
	}
	t, err := p.end()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return t, nil
}

// newParser detects the format from the first line, and consumes that line.
func newParser(line string) (parser, error) {
	switch first := strings.TrimSpace(line)[0]; {
	case first == ';' || (first >= '0' && first <= '9' && !strings.Contains(line, "|") && len(strings.Fields(line)) > 1):
		f := new(swfParser)
		return f, f.parseLine(line)
	case strings.Contains(strings.ToLower(line), "jobid"):
		return newSacctParser(line)
	}
	return nil, fmt.Errorf("unrecognized format: expected the Standard Workload Format, or sacct output with a "+
		"header and a JobID column; export a trace with: %s", SacctCommand)
}

// decodeText returns content decompressed, converted to UTF-8, and without a byte order mark.
func decodeText(content io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(content)
	content = buffered
	if magic, _ := buffered.Peek(2); bytes.Equal(magic, []byte{0x1f, 0x8b}) { // The next read returns any error.
		var err error
		if content, err = gzip.NewReader(buffered); err != nil {
			return nil, fmt.Errorf("decompress: %w", err)
		}
	}
	return textfile.NewReader(content), nil
}

// splitLines is a bufio.SplitFunc for lines that end in LF, CRLF or CR.
func splitLines(data []byte, atEOF bool) (advance int, line []byte, err error) {
	end := bytes.IndexAny(data, "\r\n")
	switch {
	case end < 0 && atEOF && len(data) > 0:
		return len(data), data, nil
	case end < 0 || (data[end] == '\r' && end+1 == len(data) && !atEOF):
		return 0, nil, nil
	case bytes.HasPrefix(data[end:], []byte("\r\n")):
		return end + 2, data[:end], nil
	}
	return end + 1, data[:end], nil
}

// interner keeps one copy of each name, so that a job does not retain its whole input line.
type interner map[string]string

func (n *interner) intern(name string) string {
	if *n == nil {
		*n = make(interner)
	}
	if _, known := (*n)[name]; !known {
		name = strings.Clone(name)
		(*n)[name] = name
	}
	return (*n)[name]
}
