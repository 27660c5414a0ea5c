package program

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/weir-ml/weir/internal/plugin"
)

// Fault is a mistake in the program itself, which another try would meet again. Its traceback was written to Config.Output.
type Fault struct {
	// Program is its name, such as net:Net.
	Program string
	Message string
}

func (f *Fault) Error() string { return f.Program + ": " + f.Message }

const (
	// A program that computes for so long tells where it stands.
	slowTime = time.Minute
	// One that computes for so long is ended.
	defaultPatience = 15 * time.Minute
)

// ask sends a request and waits for the answer.
func (p *Program) ask(request any, answer plugin.Answer) error {
	stop := p.watch()
	err := p.process.Ask(request, answer, p.cfg.Patience)
	stop()
	var told *plugin.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &told):
		if told.Traceback != "" {
			fmt.Fprintln(p.cfg.Output, told.Traceback)
		}
		return &Fault{p.cfg.Program.Title(), told.Reply.Error}
	}
	stack := p.stack()
	if how := p.process.How(); how != "" && len(stack) > 0 { // It says more than what was printed last.
		if !p.isDead {
			fmt.Fprintf(p.cfg.Output, "%s\n%s\n", stack, how)
		}
		p.isDead = true
		err = fmt.Errorf("exited (%s)", how)
	}
	if len(stack) > 0 {
		return fmt.Errorf("%s %w at %s", p.cfg.Program.Title(), err, stack.innermost())
	}
	return fmt.Errorf("%s %w", p.cfg.Program.Title(), err)
}

// watch lets a program in Python say where it stands if it computes for long, until stop is called.
func (p *Program) watch() (stop func()) {
	if p.cfg.Program.Class == "" {
		return func() {} // Others may end by that signal.
	}
	answered, told := make(chan struct{}), make(chan struct{})
	timer := time.AfterFunc(min(slowTime, p.cfg.Patience/2), func() {
		defer close(told)
		p.process.Signal(syscall.SIGUSR1)
		select {
		case <-time.After(min(time.Second, p.cfg.Patience/4)): // It writes the stack meanwhile.
		case <-answered:
			return
		}
		if stack := p.stack(); len(stack) > 0 {
			fmt.Fprintf(p.cfg.Output, "%s is still running; current stack:\n%s\n", p.cfg.Program.Title(), stack)
		}
	})
	return func() {
		if close(answered); !timer.Stop() {
			<-told // It looks at memory that goes with the program.
		}
	}
}
