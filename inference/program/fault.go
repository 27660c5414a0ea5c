package program

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-ml/weir/internal/plugin"
)

// Fault is an error in the user's code, which a retry would not fix. Its traceback has been written to Config.Output.
type Fault struct {
	// Program is the program's name, such as net:Net.
	Program string
	Message string
}

func (f *Fault) Error() string { return f.Program + ": " + f.Message }

func (p *Program) faultf(format string, args ...any) error {
	return &Fault{p.cfg.Program.Title(), fmt.Sprintf(format, args...)}
}

const (
	// slowRequestTime is how long a request may run before the program's stack is logged.
	slowRequestTime = time.Minute
	// defaultTimeout is how long a request may run before the program is killed.
	defaultTimeout = 15 * time.Minute
)

// call sends a request and waits for the response.
func (p *Program) call(request any, response plugin.Response) error {
	stop := p.watchSlowRequest()
	err := p.process.Call(request, response, p.cfg.Timeout)
	stop()
	var pluginErr *plugin.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &pluginErr):
		if pluginErr.Traceback != "" {
			fmt.Fprintln(p.cfg.Output, pluginErr.Traceback)
		}
		return &Fault{p.cfg.Program.Title(), pluginErr.Reply.Error}
	}
	stack := p.stack()
	if exitStatus := p.process.ExitStatus(); exitStatus != "" && len(stack) > 0 { // The stack is more informative than the last line of output.
		if !p.exitLogged {
			fmt.Fprintf(p.cfg.Output, "%s\n%s\n", stack, exitStatus)
		}
		p.exitLogged = true
		err = fmt.Errorf("exited (%s)", exitStatus)
	}
	if len(stack) > 0 {
		return fmt.Errorf("%s %w at %s", p.cfg.Program.Title(), err, stack.innermost())
	}
	return fmt.Errorf("%s %w", p.cfg.Program.Title(), err)
}

// watchSlowRequest logs the stack of a Python program if a request is slow. Call stop when the request completes.
func (p *Program) watchSlowRequest() (stop func()) {
	if p.cfg.Program.Class == "" {
		return func() {} // SIGUSR1 could kill other programs.
	}
	done, logged := make(chan struct{}), make(chan struct{})
	timer := time.AfterFunc(min(slowRequestTime, p.cfg.Timeout/2), func() {
		defer close(logged)
		p.process.Signal(syscall.SIGUSR1)
		select {
		case <-time.After(min(time.Second, p.cfg.Timeout/4)): // Give the program time to write its stack.
		case <-done:
			return
		}
		if stack := p.stack(); len(stack) > 0 {
			fmt.Fprintf(p.cfg.Output, "%s is still running; current stack:\n%s\n", p.cfg.Program.Title(), stack)
		}
	})
	return func() {
		close(done)
		if !timer.Stop() {
			<-logged // Wait for the timer function: it reads memory that Close unmaps.
		}
	}
}

// stackBytes is the size of the region at the end of the memory where Python dumps its stack on a crash or on SIGUSR1.
const stackBytes = 1 << 16

// stack lists the frames in the user's code, innermost last.
type stack []stackFrame

type stackFrame struct{ file, line, function string }

// stack returns the program's latest stack dump. It is empty for programs not written in Python.
func (p *Program) stack() stack {
	text, _, _ := bytes.Cut(p.memory.Bytes()[len(p.memory.Bytes())-stackBytes:], []byte{0})
	dir, err := filepath.Abs(p.cfg.Dir)
	if err != nil {
		return nil
	}
	return parseStack(string(text), dir)
}

// framePattern matches a frame in the output of Python's faulthandler.
var framePattern = regexp.MustCompile(`(?m)^  File "([^"]+)", line (\d+) in (.+)$`)

// parseStack returns those frames of the last stack dump in text whose files are under dir.
func parseStack(text, dir string) (frames stack) {
	text = strings.ReplaceAll(text, "C stack trace (most recent call first):", "") // From Python 3.14 on, it follows the dump of a crash.
	text = text[max(strings.LastIndex(text, "(most recent call first):"), 0):]
	for _, found := range framePattern.FindAllStringSubmatch(text, -1) {
		if file, isUserCode := strings.CutPrefix(found[1], dir+"/"); isUserCode {
			frames = append(frames, stackFrame{file, found[2], found[3]})
		}
	}
	slices.Reverse(frames)
	return frames
}

// innermost returns the location of the innermost frame.
func (s stack) innermost() string {
	last := s[len(s)-1]
	return fmt.Sprintf("%s:%s, in %s", last.file, last.line, last.function)
}

// String formats the stack as a Python traceback.
func (s stack) String() string {
	lines := []string{"Traceback (most recent call last):"}
	for _, frame := range s {
		lines = append(lines, fmt.Sprintf("  File %q, line %s, in %s", frame.file, frame.line, frame.function))
	}
	return strings.Join(lines, "\n")
}
