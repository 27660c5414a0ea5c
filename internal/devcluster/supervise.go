package devcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// child is a process of the development cluster that lives as long as the cluster does.
type child struct {
	name string
	args []string
	// log receives what it prints; it is appended to.
	log string
	// environment is added to the supervisor's own.
	environment []string

	mu      sync.Mutex // guards process
	process *os.Process
}

const (
	// stopTimeout is what a child gets between SIGTERM and SIGKILL.
	stopTimeout = 8 * time.Second
	// A child that dies at once is started again after a pause that doubles from the first to the last.
	minRestartBackoff = 100 * time.Millisecond
	maxRestartBackoff = 5 * time.Second
	// stableTime is how long a child must have lived for the pause to begin anew.
	stableTime = 10 * time.Second
)

// run keeps the child running until ctx ends, then ends it. It returns when the process is gone.
func (c *child) run(ctx context.Context, logger *slog.Logger) error {
	pause := minRestartBackoff
	for {
		began := time.Now()
		err := c.runOnce(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, errNotStarted) {
			return err
		}
		if time.Since(began) > stableTime {
			pause = minRestartBackoff
		}
		logger.Warn("process exited; restarting it", "process", c.name, "end", err, "said", lastLine(c.log), "log", c.log)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
		pause = min(2*pause, maxRestartBackoff)
	}
}

// lastLine returns what a process said last, as far as its log can be read: why it ended, if it did so by itself.
func lastLine(log string) string {
	file, err := os.Open(log)
	if err != nil {
		return ""
	}
	defer file.Close()
	const longest = 4 << 10
	info, err := file.Stat()
	if err != nil {
		return ""
	}
	content, err := io.ReadAll(io.NewSectionReader(file, max(0, info.Size()-longest), longest))
	if err != nil {
		return ""
	}
	text := strings.TrimSpace(string(content))
	return text[strings.LastIndexByte(text, '\n')+1:]
}

var errNotStarted = errors.New("could not be started")

func (c *child) runOnce(ctx context.Context) error {
	executable, err := os.Executable()
	if err != nil {
		return fmt.Errorf("%s %w: %w", c.name, errNotStarted, err)
	}
	if err := os.MkdirAll(filepath.Dir(c.log), 0o700); err != nil {
		return fmt.Errorf("%s %w: %w", c.name, errNotStarted, err)
	}
	log, err := os.OpenFile(c.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("%s %w: %w", c.name, errNotStarted, err)
	}
	defer log.Close()
	command := exec.CommandContext(ctx, executable, c.args...)
	command.Stdout, command.Stderr = log, log
	command.Env = append(os.Environ(), c.environment...)
	command.SysProcAttr = childAttributes()
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	command.WaitDelay = stopTimeout
	if err := command.Start(); err != nil {
		return fmt.Errorf("%s %w: %w", c.name, errNotStarted, err)
	}
	c.setProcess(command.Process)
	defer c.setProcess(nil)
	if err := command.Wait(); err != nil {
		return err
	}
	return errors.New("exit status 0")
}

func (c *child) setProcess(p *os.Process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.process = p
}

// kill ends the process at once: the answer to a second Ctrl-C.
func (c *child) kill() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.process != nil {
		// The process may have ended in this moment, which is what was wanted.
		_ = c.process.Kill()
	}
}
