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
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

// child is a supervised process of the development cluster.
type child struct {
	name string
	args []string
	// log is the file to which its output is appended.
	log string
	// environment is added to the supervisor's environment.
	environment []string
	// extraGrace is added to stopTimeout.
	extraGrace time.Duration

	mu      sync.Mutex // guards process
	process *os.Process
}

const (
	// stopTimeout is the grace period between SIGTERM and SIGKILL.
	stopTimeout = 8 * time.Second
	// stableTime is the uptime after which the backoff is reset.
	stableTime = 10 * time.Second
)

// supervise runs the children in a group until ctx is canceled. The coordinators stop after the agents, because they must
// record the checkpoints that scripts save when they are stopped.
func supervise(ctx context.Context, group *errgroup.Group, coordinators, agents []*child, logger *slog.Logger) {
	coordinatorsCtx, stopCoordinators := context.WithCancel(context.WithoutCancel(ctx))
	for _, c := range coordinators {
		group.Go(func() error { return c.run(coordinatorsCtx, logger) })
	}
	group.Go(func() error {
		defer stopCoordinators()
		agentGroup, ctx := errgroup.WithContext(ctx)
		for _, c := range agents {
			agentGroup.Go(func() error { return c.run(ctx, logger) })
		}
		return agentGroup.Wait()
	})
}

// run keeps the child running until ctx is canceled, and then stops it. It returns after the process has exited.
func (c *child) run(ctx context.Context, logger *slog.Logger) error {
	restart := backoff.Exponential{Initial: 100 * time.Millisecond, Max: 5 * time.Second}
	for attempt := 1; ; attempt++ {
		start := time.Now()
		err := c.runOnce(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, errNotStarted) {
			return err
		}
		if time.Since(start) > stableTime {
			attempt = 1
		}
		logger.Warn("process exited; restarting it", "process", c.name, "end", err, "said", lastLine(c.log), "log", c.log)
		if !wait.Sleep(ctx, restart.Delay(attempt)) {
			return nil
		}
	}
}

// lastLine returns the last line of a log, which usually explains why the process exited, or "" if the log is
// unreadable.
func lastLine(log string) string {
	file, err := os.Open(log)
	if err != nil {
		return ""
	}
	defer file.Close()
	const tailBytes = 4 << 10
	info, err := file.Stat()
	if err != nil {
		return ""
	}
	content, err := io.ReadAll(io.NewSectionReader(file, max(0, info.Size()-tailBytes), tailBytes))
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
	command.Env = pyenv.WithUserDownloads(append(os.Environ(), c.environment...))
	command.SysProcAttr = childAttributes()
	command.Cancel = func() error {
		err := command.Process.Signal(syscall.SIGTERM)
		_ = command.Process.Signal(syscall.SIGCONT) // A paused process cannot handle SIGTERM. Fails only if it has exited.
		return err
	}
	command.WaitDelay = stopTimeout + c.extraGrace
	// Linux sends the parent-death signal when the forking thread exits. Lock the thread, so that no other goroutine can
	// run on it and make it exit.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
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

// kill sends SIGKILL to the process, if it is running.
func (c *child) kill() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.process != nil {
		// An error means that the process has already exited.
		_ = c.process.Kill()
	}
}
