package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/serve/discovery"
)

// A gateway consists of two processes (X6). The supervisor only holds the listening socket, so it is unlikely to crash.
// Its child serves the requests. If the child dies, new connections wait in the socket's backlog until its replacement
// accepts them.
const (
	// childVariable is set in the child's environment.
	childVariable = "WEIR_GATEWAY_CHILD"
	// inheritedVariable passes the supervisor's state across exec: the descriptors of the socket and of both ends of
	// the life pipe, and the pids of the new and the old child.
	inheritedVariable = "WEIR_GATEWAY_KEPT"

	childStartTimeout = 30 * time.Second
)

// supervisor holds a gateway's listening socket and restarts its child.
type supervisor struct {
	dir    string
	logger *slog.Logger
	socket *os.File
	// lifePipeWriter is the write end of a pipe and is held only by this process. Children read from lifePipeReader,
	// and get EOF when the supervisor exits.
	lifePipeWriter, lifePipeReader *os.File
}

// childProcess is a running child.
type childProcess struct {
	*os.Process
	exited chan struct{} // closed when the process has exited
}

func watchChild(p *os.Process) *childProcess {
	child := &childProcess{Process: p, exited: make(chan struct{})}
	go func() { // returns when the process exits
		_, _ = p.Wait() // The child is restarted whatever its exit status.
		close(child.exited)
	}()
	return child
}

// Supervise listens on address and keeps a child gateway running until ctx is done. On SIGHUP it switches to the
// program named in dir without closing the socket.
func Supervise(ctx context.Context, dir, address string, logger *slog.Logger) error {
	replace := make(chan os.Signal, 1)
	signal.Notify(replace, syscall.SIGHUP)
	defer signal.Stop(replace)
	g := &supervisor{dir: dir, logger: logger}
	child, err := g.inherit()
	if child == nil && err == nil {
		err = g.listen(ctx, dir, address)
	}
	if err != nil {
		return err
	}
	restart := backoff.Exponential{Initial: 100 * time.Millisecond, Max: 5 * time.Second}
	for failures := 0; ; {
		startedAt := time.Now()
		if child == nil {
			if child, err = g.start(ctx); err != nil {
				logger.Error("cannot start the gateway process", "folder", dir, "error", err)
			}
		}
		if child != nil {
			select {
			case <-child.exited:
			case <-replace:
				child = g.replace(ctx, child)
				continue
			case <-ctx.Done():
				_ = g.socket.Close() // Refuse new connections instead of queuing them.
				child.stop(childDrainTimeout + 5*time.Second)
				return nil
			}
			child = nil
			logger.Warn("gateway process exited; restarting it")
		}
		failures++
		if time.Since(startedAt) > time.Second {
			failures = 0 // A child that started successfully is restarted immediately.
		} else {
			wait.Sleep(ctx, restart.Delay(failures))
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// listen creates the life pipe and opens the listening socket.
func (s *supervisor) listen(ctx context.Context, dir, address string) (err error) {
	if s.lifePipeReader, s.lifePipeWriter, err = os.Pipe(); err != nil {
		return err
	}
	// If the previous supervisor was killed, its child is still serving and hands over the socket.
	socket, inherited, err := Listen(ctx, dir, address)
	if err != nil {
		return err
	}
	if inherited {
		s.logger.Info("took over the address from another gateway", "address", address)
	}
	s.socket = socket
	return nil
}

// program returns the path of the binary to run. After an upgrade, the agent's binary may be at a different path from
// this one.
func (s *supervisor) program() (string, error) {
	self, err := os.Executable()
	return discovery.Program(s.dir, self), err
}

// start starts a child and waits until it is ready.
func (s *supervisor) start(ctx context.Context) (*childProcess, error) {
	executable, err := s.program()
	if err != nil {
		return nil, err
	}
	readyReader, ready, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer readyReader.Close()
	command := exec.Command(executable, os.Args[1:]...)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	command.Env = append(os.Environ(), childVariable+"=1")
	command.ExtraFiles = []*os.File{s.socket, ready, s.lifePipeReader}
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must reach only the supervisor.
	err = errors.Join(command.Start(), ready.Close())
	if err != nil {
		return nil, err
	}
	child := watchChild(command.Process)
	done := make(chan struct{})
	go func() { // returns when the child is ready or has exited
		_, _ = io.Copy(io.Discard, readyReader)
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(childStartTimeout):
		child.stop(0)
		return nil, fmt.Errorf("not ready within %v", childStartTimeout)
	}
	return child, nil
}

// stop asks the child to drain, and kills it after timeout.
func (p *childProcess) stop(timeout time.Duration) {
	_ = p.Signal(syscall.SIGTERM) // fails only if it has exited
	select {
	case <-p.exited:
	case <-time.After(timeout):
		_ = p.Kill()
		<-p.exited
	}
}

// replace switches to the current binary: it starts a new child and then re-executes the supervisor. It returns only on
// failure, with the child that is serving.
func (s *supervisor) replace(ctx context.Context, old *childProcess) *childProcess {
	next, err := s.start(ctx)
	if err == nil && wait.IsClosed(next.exited) {
		err = errors.New("exited immediately")
	}
	if err != nil {
		s.logger.Error("new gateway binary failed to start; the old one keeps serving", "error", err)
		return old
	}
	_ = old.Signal(syscall.SIGTERM) // The old child drains, and the new supervisor reaps it.
	inherited := []string{}
	for _, f := range []*os.File{s.socket, s.lifePipeWriter, s.lifePipeReader} {
		fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD, 0) // The duplicate has no close-on-exec flag.
		if err != nil {
			s.logger.Error("cannot switch the gateway's parent process to the new binary", "error", err)
			return next
		}
		inherited = append(inherited, strconv.Itoa(fd))
	}
	inherited = append(inherited, strconv.Itoa(next.Pid), strconv.Itoa(old.Pid))
	executable, err := s.program()
	if err == nil {
		err = syscall.Exec(executable, os.Args, append(os.Environ(), inheritedVariable+"="+strings.Join(inherited, ",")))
	}
	s.logger.Error("cannot switch the gateway's parent process to the new binary", "error", err)
	return next
}

// inherit restores the state that replace passed across exec, and returns the serving child. It returns nil on a normal
// start.
func (s *supervisor) inherit() (*childProcess, error) {
	text := os.Getenv(inheritedVariable)
	if text == "" {
		return nil, nil
	}
	if err := os.Unsetenv(inheritedVariable); err != nil {
		return nil, err
	}
	var numbers [5]int
	for i, field := range strings.Split(text, ",") {
		n, err := strconv.Atoi(field)
		if err != nil || i >= len(numbers) {
			return nil, fmt.Errorf("%s: invalid value %q", inheritedVariable, text)
		}
		numbers[i] = n
	}
	for _, fd := range numbers[:3] {
		syscall.CloseOnExec(fd)
	}
	s.socket = os.NewFile(uintptr(numbers[0]), "socket")
	s.lifePipeWriter, s.lifePipeReader = os.NewFile(uintptr(numbers[1]), "life"), os.NewFile(uintptr(numbers[2]), "life")
	var children [2]*childProcess
	for i, pid := range numbers[3:] {
		process, err := os.FindProcess(pid)
		if err != nil {
			return nil, err
		}
		children[i] = watchChild(process)
	}
	return children[0], nil
}

// Descriptors that the supervisor passes to its child.
const (
	fileSocket = 3 + iota // the listening socket
	fileReady             // closed by the child when it is ready
	fileParent            // reaches EOF when the supervisor exits
)

// IsChild reports whether Supervise started this process, which must then call RunChild.
func IsChild() bool { return os.Getenv(childVariable) != "" }

// RunChild runs a gateway on the supervisor's socket until ctx is done or another supervisor has taken over.
// It sets cfg.DrainTimeout. recordMetrics runs concurrently, and its context is canceled when the gateway starts to drain.
func RunChild(ctx context.Context, cfg Config, recordMetrics func(context.Context)) error {
	socket := os.NewFile(fileSocket, "socket")
	listener, err := net.FileListener(socket)
	_ = socket.Close() // The listener has a duplicate. If this one stayed open, connections would keep queuing after the listener is closed.
	if err != nil {
		return fmt.Errorf("use the parent process's socket: %w", err)
	}
	ready := os.NewFile(fileReady, "ready")
	parent := os.NewFile(fileParent, "parent")
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pid := os.Getppid()
	go func() { // ends with the process
		_, _ = parent.Read(make([]byte, 1)) // Blocks until the supervisor exits.
		awaitSuccessor(ctx, cfg.Dir, pid)
		cancel()
	}()
	cfg.DrainTimeout = childDrainTimeout
	g, err := New(cfg)
	if err != nil {
		return err
	}
	recordCtx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { recordMetrics(recordCtx) })
	defer wg.Wait()
	defer stop()
	info := discovery.GatewayInfo{Address: listener.Addr().String(), PID: pid, Version: cfg.Version}
	return g.Run(ctx, listener, func() error {
		defer ready.Close()
		return discovery.Publish(cfg.Dir, info)
	})
}

// awaitSuccessor waits, for at most orphanTimeout, until another gateway has replaced the killed supervisor with the
// given pid.
func awaitSuccessor(ctx context.Context, dir string, pid int) {
	ctx, cancel := context.WithTimeout(ctx, orphanTimeout)
	defer cancel()
	ticks := time.Tick(50 * time.Millisecond)
	for {
		if info, err := discovery.Find(dir); err == nil && info.PID != pid {
			return
		}
		if !wait.Tick(ctx, ticks) {
			return
		}
	}
}

// orphanTimeout is how long a child keeps serving without a successor after its supervisor is killed.
const orphanTimeout = 10 * time.Second

// childDrainTimeout is how long in-flight requests may run when a child shuts down.
const childDrainTimeout = 30 * time.Second
