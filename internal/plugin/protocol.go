package plugin

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"time"
)

// Reply holds the fields common to all responses. Response types embed it.
type Reply struct {
	// Error describes a failure. Refused is set if it was caused by invalid values in the request.
	Error   string `json:"error,omitempty"`
	Refused bool   `json:"refused,omitempty"`
	// Traceback is the stack trace of the failure, in the format of the program's language.
	Traceback string `json:"traceback,omitempty"`
}

func (r *Reply) reply() *Reply { return r }

// Response is implemented by types that embed Reply.
type Response interface{ reply() *Reply }

// Error is an error response from the program. The process remains usable.
type Error struct{ Reply }

func (e *Error) Error() string { return e.Reply.Error }

// BrokenError reports that a process is no longer usable.
type BrokenError struct {
	error
	// Running is set if the process has not exited, but timed out or sent an invalid response.
	Running bool
}

// Progress is a Response that interim responses may precede.
type Progress interface {
	// Interim consumes the response just received and returns true, unless it is the last one.
	Interim() bool
}

// Call sends a request and waits up to timeout for the response. A timeout of 0 waits indefinitely.
func (p *Process) Call(request any, response Response, timeout time.Duration) error {
	if err := p.Send(request); err != nil {
		return err
	}
	for progress, _ := response.(Progress); ; {
		if err := p.Receive(response, timeout); err != nil {
			return err
		}
		if progress == nil || !progress.Interim() {
			break
		}
	}
	if r := response.reply(); r.Error != "" {
		return &Error{*r}
	}
	return nil
}

// Send writes message to the program as one JSON line.
func (p *Process) Send(message any) error {
	line, err := json.Marshal(message)
	if err != nil {
		return err
	}
	if _, err := p.requests.Write(append(line, '\n')); err != nil {
		return &BrokenError{error: p.ExitError()}
	}
	return nil
}

// Receive reads the program's next JSON line into message. A timeout of 0 waits indefinitely.
func (p *Process) Receive(message any, timeout time.Duration) error {
	deadline := time.Time{}
	if timeout > 0 {
		deadline = time.Now().Add(timeout)
	}
	if err := p.responses.SetReadDeadline(deadline); err != nil {
		return err
	}
	line, err := p.lines.ReadBytes('\n')
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return &BrokenError{fmt.Errorf("has not responded for %s", timeout), true}
	}
	if err != nil {
		return &BrokenError{error: p.ExitError()}
	}
	if err := json.Unmarshal(line, message); err != nil {
		return &BrokenError{fmt.Errorf("returned the invalid response %.80q: %w", line, err), true}
	}
	return nil
}

// Number is a float64 that is encoded as a JSON number or, if it is not finite, as the string "nan", "inf" or "-inf".
type Number float64

func (n *Number) UnmarshalJSON(text []byte) error {
	value, err := strconv.ParseFloat(strings.Trim(string(text), `"`), 64)
	*n = Number(value)
	return err
}

// MarshalJSON implements json.Marshaler.
func (n Number) MarshalJSON() ([]byte, error) {
	if x := float64(n); math.IsNaN(x) || math.IsInf(x, 0) {
		return json.Marshal(strings.ToLower(strings.TrimPrefix(strconv.FormatFloat(x, 'g', -1, 64), "+")))
	}
	return json.Marshal(float64(n))
}

// Region is a byte range in the memory shared with the program.
type Region struct {
	Offset int64 `json:"offset"`
	Bytes  int64 `json:"bytes"`
	// Shared is set if the range is in another owner's memory, as announced by the "share" verb.
	Shared bool `json:"shared,omitempty"`
	// ReadOnly replaces Shared for memory that a module can only read. It is not part of the public protocol.
	ReadOnly bool `json:"read_only,omitempty"`
}

// Tensor describes a row-major, little-endian tensor in shared memory.
type Tensor struct {
	Datatype string  `json:"datatype"`
	Shape    []int64 `json:"shape"`
	Region
}
