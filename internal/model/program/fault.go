package program

import (
	"errors"
	"fmt"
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
	var reported *plugin.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &reported):
		if reported.Traceback != "" {
			fmt.Fprintln(p.cfg.Output, reported.Traceback)
		}
		return &Fault{p.cfg.Program.Title(), reported.Reply.Error}
	}
	stack := p.stack()
	if how := p.process.ExitStatus(); how != "" && len(stack) > 0 { // The stack is more informative than the last line of output.
		if !p.exitLogged {
			fmt.Fprintf(p.cfg.Output, "%s\n%s\n", stack, how)
		}
		p.exitLogged = true
		err = fmt.Errorf("exited (%s)", how)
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
		if close(done); !timer.Stop() {
			<-logged // Wait for the timer function: it reads memory that Close unmaps.
		}
	}
}
