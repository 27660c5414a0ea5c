package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/serve/discovery"
	"github.com/weir-ml/weir/serve/gateway"
)

// A gateway is two processes. This file is the one that keeps the listening socket: it does so little that it has no reason to die. When
// the one that answers dies, new connections wait in the socket until its successor takes them.
const (
	// gatewayChild is set for the process that answers.
	gatewayChild = "WEIR_GATEWAY_CHILD"
	// gatewayKept has what a parent leaves to the program that takes its place: the socket, both ends of the pipe that ends with it, and
	// the process that answers.
	gatewayKept = "WEIR_GATEWAY_KEPT"

	gatewayStartTime = 30 * time.Second
	// The backoff before a restart of a child that failed at startup doubles between these bounds.
	minRestartBackoff, maxRestartBackoff = 100 * time.Millisecond, 5 * time.Second
)

// gatewayParent keeps the socket of a gateway.
type gatewayParent struct {
	folder string
	logger *slog.Logger
	socket *os.File
	// Children read from life and notice when this process, which alone can write, has ended.
	life, lifeEnd *os.File
}

// gatewayProcess is a process that answers.
type gatewayProcess struct {
	*os.Process
	ended chan struct{} // closed after its end
}

func watchGateway(p *os.Process) *gatewayProcess {
	watched := &gatewayProcess{Process: p, ended: make(chan struct{})}
	go func() { // ends with the process
		_, _ = p.Wait() // However it ends, another one follows.
		close(watched.ended)
	}()
	return watched
}

// keepGateway lets a gateway answer until ctx ends.
func keepGateway(ctx context.Context, folder, address string, logger *slog.Logger) error {
	replace := make(chan os.Signal, 1)
	signal.Notify(replace, syscall.SIGHUP)
	defer signal.Stop(replace)
	g := &gatewayParent{folder: folder, logger: logger}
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
				child.stop(gatewayDrainTime + 5*time.Second)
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
func (g *gatewayParent) listen(ctx context.Context, folder, address string) (err error) {
	if g.lifeEnd, g.life, err = os.Pipe(); err != nil {
		return err
	}
	// When a parent has been killed, its process still answers, and passes the socket on.
	socket, inherited, err := gateway.Listen(ctx, folder, address)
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
func (g *gatewayParent) program() (string, error) {
	own, err := os.Executable()
	return discovery.Program(g.folder, own), err
}

// start runs the program, and returns when it answers.
func (g *gatewayParent) start(ctx context.Context) (*gatewayProcess, error) {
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
	command.Env = append(os.Environ(), gatewayChild+"=1")
	command.ExtraFiles = []*os.File{g.socket, ready, g.lifeEnd}
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C reaches the parent alone.
	err = errors.Join(command.Start(), ready.Close())
	if err != nil {
		return nil, err
	}
	child := watchGateway(command.Process)
	done := make(chan struct{})
	go func() { // ends when the child answers, or has ended
		_, _ = io.Copy(io.Discard, answers)
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(gatewayStartTime):
		child.stop(0)
		return nil, fmt.Errorf("not ready within %v", gatewayStartTime)
	}
	return child, nil
}

// stop lets a process answer what it has, for some time.
func (p *gatewayProcess) stop(patience time.Duration) {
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
func (g *gatewayParent) replace(ctx context.Context, before *gatewayProcess) *gatewayProcess {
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
		err = syscall.Exec(executable, os.Args, append(os.Environ(), gatewayKept+"="+strings.Join(kept, ",")))
	}
	g.logger.Error("cannot switch the gateway's parent process to the new binary", "error", err)
	return next
}

// inherit takes what the program before this one has left, if there was one.
func (g *gatewayParent) inherit() (*gatewayProcess, error) {
	text := os.Getenv(gatewayKept)
	if text == "" {
		return nil, nil
	}
	if err := os.Unsetenv(gatewayKept); err != nil {
		return nil, err
	}
	var numbers [5]int
	for i, field := range strings.Split(text, ",") {
		n, err := strconv.Atoi(field)
		if err != nil || i >= len(numbers) {
			return nil, fmt.Errorf("%s: invalid value %q", gatewayKept, text)
		}
		numbers[i] = n
	}
	for _, fd := range numbers[:3] {
		syscall.CloseOnExec(fd)
	}
	g.socket, g.life, g.lifeEnd = os.NewFile(uintptr(numbers[0]), "socket"), os.NewFile(uintptr(numbers[1]), "life"), os.NewFile(uintptr(numbers[2]), "life")
	var children [2]*gatewayProcess
	for i, pid := range numbers[3:] {
		process, err := os.FindProcess(pid)
		if err != nil {
			return nil, err
		}
		children[i] = watchGateway(process)
	}
	return children[0], nil
}
