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

	"github.com/weir-ml/weir/internal/serve/discovery"
)

// A gateway is two processes. This file is the one that keeps the listening socket: it does so little that it has no reason to die. When
// the one that answers dies, new connections wait in the socket until its successor takes them.
const (
	// childVariable is set for the process that answers.
	childVariable = "WEIR_GATEWAY_CHILD"
	// inheritedVariable has what a parent leaves to the program that takes its place: the socket, both ends of the pipe that ends with it, and
	// the process that answers.
	inheritedVariable = "WEIR_GATEWAY_KEPT"

	childStartTimeout = 30 * time.Second
	// The backoff before a restart of a child that failed at startup doubles between these bounds.
	minRestartBackoff, maxRestartBackoff = 100 * time.Millisecond, 5 * time.Second
)

// supervisor keeps the socket of a gateway.
type supervisor struct {
	folder string
	logger *slog.Logger
	socket *os.File
	// Children read from life and notice when this process, which alone can write, has ended.
	life, lifeEnd *os.File
}

// childProcess is a process that answers.
type childProcess struct {
	*os.Process
	ended chan struct{} // closed after its end
}

func watchChild(p *os.Process) *childProcess {
	watched := &childProcess{Process: p, ended: make(chan struct{})}
	go func() { // ends with the process
		_, _ = p.Wait() // However it ends, another one follows.
		close(watched.ended)
	}()
	return watched
}

// Supervise lets a gateway answer until ctx ends.
func Supervise(ctx context.Context, folder, address string, logger *slog.Logger) error {
	replace := make(chan os.Signal, 1)
	signal.Notify(replace, syscall.SIGHUP)
	defer signal.Stop(replace)
	g := &supervisor{folder: folder, logger: logger}
	child, err := g.inherit()
	if child == nil && err == nil {
		err = g.listen(ctx, folder, address)
	}
	if err != nil {
		return err
	}
	pause := time.Duration(0)
	for {
		began := time.Now()
		if child == nil {
			if child, err = g.start(ctx); err != nil {
				logger.Error("cannot start the gateway process", "folder", folder, "error", err)
			}
		}
		if child != nil {
			select {
			case <-child.ended:
			case <-replace:
				child = g.replace(ctx, child)
				continue
			case <-ctx.Done():
				_ = g.socket.Close() // Nobody shall wait in it.
				child.stop(childDrainTimeout + 5*time.Second)
				return nil
			}
			child = nil
			logger.Warn("gateway process exited; restarting it")
		}
		if pause = min(max(2*pause, minRestartBackoff), maxRestartBackoff); time.Since(began) > time.Second {
			pause = 0 // What has worked is started again at once.
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
	}
}

// listen opens the socket.
func (g *supervisor) listen(ctx context.Context, folder, address string) (err error) {
	if g.lifeEnd, g.life, err = os.Pipe(); err != nil {
		return err
	}
	// When a parent has been killed, its process still answers, and passes the socket on.
	socket, inherited, err := Listen(ctx, folder, address)
	if err != nil {
		return err
	}
	if inherited {
		g.logger.Info("took over the address from another gateway", "address", address)
	}
	g.socket = socket
	return nil
}

// program returns the path of the one that shall answer: an agent of another release may be elsewhere than this process.
func (g *supervisor) program() (string, error) {
	own, err := os.Executable()
	return discovery.Program(g.folder, own), err
}

// start runs the program, and returns when it answers.
func (g *supervisor) start(ctx context.Context) (*childProcess, error) {
	executable, err := g.program()
	if err != nil {
		return nil, err
	}
	answers, ready, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer answers.Close()
	command := exec.Command(executable, os.Args[1:]...)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	command.Env = append(os.Environ(), childVariable+"=1")
	command.ExtraFiles = []*os.File{g.socket, ready, g.lifeEnd}
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C reaches the parent alone.
	err = errors.Join(command.Start(), ready.Close())
	if err != nil {
		return nil, err
	}
	child := watchChild(command.Process)
	done := make(chan struct{})
	go func() { // ends when the child answers, or has ended
		_, _ = io.Copy(io.Discard, answers)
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

// stop lets a process answer what it has, for some time.
func (p *childProcess) stop(patience time.Duration) {
	_ = p.Signal(syscall.SIGTERM) // fails only if it has ended
	select {
	case <-p.ended:
	case <-time.After(patience):
		_ = p.Kill()
		<-p.ended
	}
}

// replace goes on with the program that is there now: first the process that answers, then this one. It returns only
// if that fails, with the process that answers now.
func (g *supervisor) replace(ctx context.Context, before *childProcess) *childProcess {
	next, err := g.start(ctx)
	if err == nil {
		select {
		case <-next.ended:
			err = errors.New("exited immediately")
		default:
		}
	}
	if err != nil {
		g.logger.Error("new gateway binary failed to start; the old one keeps serving", "error", err)
		return before
	}
	_ = before.Signal(syscall.SIGTERM) // It answers what it has. The next program waits for its end.
	kept := []string{}
	for _, f := range []*os.File{g.socket, g.life, g.lifeEnd} {
		fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD, 0) // A duplicate outlives exec.
		if err != nil {
			g.logger.Error("cannot switch the gateway's parent process to the new binary", "error", err)
			return next
		}
		kept = append(kept, strconv.Itoa(fd))
	}
	kept = append(kept, strconv.Itoa(next.Pid), strconv.Itoa(before.Pid))
	executable, err := g.program()
	if err == nil {
		err = syscall.Exec(executable, os.Args, append(os.Environ(), inheritedVariable+"="+strings.Join(kept, ",")))
	}
	g.logger.Error("cannot switch the gateway's parent process to the new binary", "error", err)
	return next
}

// inherit takes what the program before this one has left, if there was one.
func (g *supervisor) inherit() (*childProcess, error) {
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
	g.socket, g.life, g.lifeEnd = os.NewFile(uintptr(numbers[0]), "socket"), os.NewFile(uintptr(numbers[1]), "life"), os.NewFile(uintptr(numbers[2]), "life")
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

// Files that a gateway's parent gives to the process that answers, by their numbers.
const (
	fileSocket = 3 + iota // listens for requests
	fileReady             // is closed when requests are answered
	fileParent            // ends with the parent
)

// IsChild reports whether Supervise started this process, which must then call RunChild.
func IsChild() bool { return os.Getenv(childVariable) != "" }

// RunChild runs a gateway on the supervisor's socket until ctx is done or another supervisor has taken over.
// It sets cfg.DrainTimeout. recordMetrics runs concurrently, and its context is canceled when the gateway starts to drain.
func RunChild(ctx context.Context, cfg Config, recordMetrics func(context.Context)) error {
	socket := os.NewFile(fileSocket, "socket")
	listener, err := net.FileListener(socket)
	_ = socket.Close() // The listener has a duplicate. One that stays open would go on taking connections that nobody accepts.
	if err != nil {
		return fmt.Errorf("use the parent process's socket: %w", err)
	}
	ready, parent := os.NewFile(fileReady, "ready"), os.NewFile(fileParent, "parent")
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pid := os.Getppid()
	go func() { // ends with the process
		_, _ = parent.Read(make([]byte, 1)) // It never says anything.
		awaitSuccessor(ctx, cfg.Folder, pid)
		cancel()
	}()
	cfg.DrainTimeout = childDrainTimeout
	g, err := New(cfg)
	if err != nil {
		return err
	}
	recording, stop := context.WithCancel(ctx)
	var recorded sync.WaitGroup
	recorded.Go(func() { recordMetrics(recording) })
	defer recorded.Wait()
	defer stop()
	place := discovery.Place{Address: listener.Addr().String(), PID: pid, Version: cfg.Version}
	return g.Run(ctx, listener, func() error {
		defer ready.Close()
		return discovery.Tell(cfg.Folder, place)
	})
}

// awaitSuccessor returns when another gateway answers at the address of one whose parent, with this pid, has been killed.
func awaitSuccessor(ctx context.Context, folder string, pid int) {
	ctx, cancel := context.WithTimeout(ctx, orphanTimeout)
	defer cancel()
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		if place, err := discovery.Find(folder); err == nil && place.PID != pid {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// orphanTimeout is how long a process whose parent was killed goes on for want of another one.
const orphanTimeout = 10 * time.Second

// childDrainTimeout is how long requests may go on when a gateway ends.
const childDrainTimeout = 30 * time.Second
