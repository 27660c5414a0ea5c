package tasklog

import (
	"bytes"
	"io"
	"strings"
	"sync"

	"github.com/weir-ml/weir/internal/host/gpuerror"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/redact"
)

// Stream is the standard output or standard error of a task. It redacts secrets, and is safe for concurrent use, so the
// agent can add notes to it.
type Stream struct {
	mu sync.Mutex // guards the fields below
	to io.WriteCloser
	// lineWriter receives the redacted output.
	*lineWriter
}

// Stream returns a writer for the named stream, "stdout" or "stderr".
func (s *Shipper) Stream(name string, redactor *redact.Redactor) *Stream {
	lines := s.newLineWriter(name)
	return &Stream{to: redactor.Writer(lines), lineWriter: lines}
}

func (s *Stream) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.to.Write(p)
}

// Flush writes the output that the redactor has held back, and an unterminated last line. It is called once, after the
// last write.
func (s *Stream) Flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.to.Close() // a lineWriter never fails
	s.lineWriter.finish()
}

// lineWriter splits one output stream of a process into lines for a Shipper. It is not safe for concurrent use.
type lineWriter struct {
	shipper     *Shipper
	stream      string
	rest        []byte // an unterminated line
	reason      reason
	gpuError    string // the first hardware error of a GPU; later ones follow from it
	gpuErrorAge int    // the number of lines since then
}

func (s *Shipper) newLineWriter(name string) *lineWriter {
	return &lineWriter{shipper: s, stream: name}
}

// Write never fails. It blocks while the shipper's buffer is full.
func (l *lineWriter) Write(p []byte) (int, error) {
	written := len(p)
	for len(p) > 0 {
		window := p[:min(len(p), maxLineBytes-len(l.rest))]
		end := bytes.IndexByte(window, '\n')
		if end < 0 {
			l.rest = append(l.rest, window...)
			p = p[len(window):]
			if len(l.rest) == maxLineBytes {
				l.flush()
			}
			continue
		}
		l.rest = append(l.rest, window[:end]...)
		p = p[end+1:]
		l.flush()
	}
	return written, nil
}

// maxGPUErrorAge allows for the stack traces of several ranks. A process that logs more has survived the error.
const maxGPUErrorAge = 1000

func (l *lineWriter) flush() {
	text := string(bytes.TrimSuffix(l.rest, []byte{'\r'}))
	l.shipper.add(l.stream, text)
	l.reason.add(text)
	l.gpuErrorAge++
	if l.gpuError == "" || l.gpuErrorAge > maxGPUErrorAge {
		l.gpuError, l.gpuErrorAge = gpuerror.Find(text), 0
	}
	l.rest = l.rest[:0]
}

// finish flushes an unterminated last line.
func (l *lineWriter) finish() {
	if len(l.rest) > 0 {
		l.flush()
	}
}

// maxReasonRunes bounds the excerpt in a failure message. The log has the full line.
const maxReasonRunes = 200

// LastLine returns the last nonblank line, truncated. For a failed command, that is usually its error message. The
// report of a launcher such as torchrun is replaced by the error of the rank.
func (l *lineWriter) LastLine() string {
	return humanize.Truncate(strings.ToValidUTF8(strings.TrimSpace(l.reason.last), "\uFFFD"), maxReasonRunes)
}

// GPUError returns the hardware error of a GPU that the stream contains, or "".
func (l *lineWriter) GPUError() string { return l.gpuError }
