package plugin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// ForkServer manages a process from which programs are forked. That process has already imported their common
// libraries, so programs start in milliseconds and share its memory. It is started on the first request (socket
// activation), and exits after a period of inactivity.
type ForkServer struct {
	cfg    ForkServerConfig
	dir    *os.File // kept open to give the socket a short path through /proc
	socket *os.File
	pid    atomic.Int64 // the server process, or 0 if it is not running
}

// OpenForkServer creates the server's socket. Call Run to serve it.
func OpenForkServer(cfg ForkServerConfig) (p *ForkServer, err error) {
	p = &ForkServer{cfg: cfg}
	if p.dir, err = os.Open(cfg.Dir); err != nil {
		return nil, err
	}
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("create a socket for the fork server: %w", err)
	}
	p.socket = os.NewFile(uintptr(socket), "parent")
	if err = unix.Bind(socket, &unix.SockaddrUnix{Name: p.Address()}); err == nil {
		// Any client that can connect can start programs as this user.
		err = errors.Join(os.Chmod(p.Address(), 0o600), unix.Listen(socket, 128))
	}
	if err != nil {
		_ = p.close() // The earlier error takes precedence.
		return nil, fmt.Errorf("create the fork server's socket in %s: %w", cfg.Dir, err)
	}
	return p, nil
}

// Address returns the value for Config.ForkServer, valid in processes of the same user. It returns "" if p is nil.
func (p *ForkServer) Address() string {
	if p == nil {
		return ""
	}
	return fmt.Sprintf("/proc/%d/fd/%d/parent", os.Getpid(), p.dir.Fd())
}

// PID returns the id of the server process, or 0 if it is not running.
func (p *ForkServer) PID() int {
	if p == nil {
		return 0
	}
	return int(p.pid.Load())
}

func (p *ForkServer) close() error {
	_ = os.Remove(filepath.Join(p.cfg.Dir, "parent")) // Otherwise it is removed with its directory.
	_ = p.dir.Close()                                 // only used for its path
	return p.socket.Close()
}

// Run starts the server process on demand until ctx is done.
func (p *ForkServer) Run(ctx context.Context) {
	defer p.close()
	defer context.AfterFunc(ctx, func() { _ = p.socket.SetReadDeadline(time.Unix(1, 0)) })() // interrupts awaitCaller
	for p.awaitCaller() && ctx.Err() == nil {
		if err := p.runProcess(ctx); err != nil && ctx.Err() == nil {
			p.cfg.Logger.Warn("fork server unavailable", "error", err)
			p.rejectCallers() // The callers fall back to starting their programs directly.
		}
	}
}

// awaitCaller blocks until a connection is pending. It returns false if the socket is no longer usable.
func (p *ForkServer) awaitCaller() bool {
	raw, err := p.socket.SyscallConn()
	if err != nil {
		return false
	}
	return raw.Read(func(fd uintptr) bool {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(fds, 0)
		return err == nil && n > 0
	}) == nil
}

// runProcess runs the server process until it exits.
func (p *ForkServer) runProcess(ctx context.Context) error {
	childEnd, parentEnd, err := os.Pipe()
	if err != nil {
		return err
	}
	defer parentEnd.Close() // never written to
	output := new(tailWriter)
	command := exec.Command(p.cfg.Command[0], p.cfg.Command[1:]...)
	command.Dir = p.cfg.Dir
	command.Env = p.cfg.Environment
	command.Stderr = output
	command.ExtraFiles = []*os.File{p.socket, childEnd}
	command.WaitDelay = outputDelay
	err = command.Start()
	_ = childEnd.Close() // The process has a duplicate.
	if err != nil {
		return fmt.Errorf("start %s: %w", strings.Join(command.Args, " "), err)
	}
	p.pid.Store(int64(command.Process.Pid))
	defer p.pid.Store(0)
	defer context.AfterFunc(ctx, func() { _ = command.Process.Kill() })()
	if err := command.Wait(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(command.Args, " "), err, output)
	}
	return nil
}

func (p *ForkServer) rejectCallers() {
	for {
		caller, _, err := unix.Accept4(int(p.socket.Fd()), unix.SOCK_CLOEXEC)
		if err != nil {
			return
		}
		_ = unix.Close(caller) // never written to
	}
}
