package sandbox

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// New creates a sandbox. Its /tmp and /var/tmp are stored in backingDir, an absolute path that only root may enter and
// that the caller removes after Close. If backingDir is empty they are in memory, as /dev/shm always is.
func New(backingDir string) (*Sandbox, error) {
	command := &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{initName, backingDir}, Env: []string{"GOMAXPROCS=1"}, Dir: "/",
		SysProcAttr: &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID, Setsid: true},
	}
	lifeline, err := command.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := command.StdoutPipe()
	if err != nil {
		return nil, errors.Join(err, lifeline.Close())
	}
	if err := command.Start(); err != nil {
		return nil, fmt.Errorf("create mount and PID namespaces: %w", err)
	}
	s := &Sandbox{pid: command.Process.Pid, init: command, lifeline: lifeline}
	if message, _ := io.ReadAll(output); string(message) != ready { // After a read error, message is incomplete.
		s.Close()
		if len(message) == 0 {
			return nil, errors.New("set up namespaces: the init process exited")
		}
		return nil, fmt.Errorf("set up namespaces: %s", message)
	}
	return s, nil
}

// closeTimeout limits the wait for init to exit. It cannot exit until every process in its namespace has been reaped,
// and the programs of a killed worker are reaped by the host's init.
const closeTimeout = 2 * time.Second

// Close kills all processes in a sandbox that this process created. For any other sandbox it does nothing.
func (s *Sandbox) Close() {
	if s == nil || s.init == nil {
		return
	}
	_ = errors.Join(s.lifeline.Close(), s.init.Process.Kill()) // it may have exited already
	reaped := make(chan struct{})
	go func() { // exits when init does
		_ = s.init.Wait() // always an error after the kill
		close(reaped)
	}()
	select {
	case <-reaped:
	case <-time.After(closeTimeout):
	}
}

// Alive reports whether the sandbox can still be entered: its init process has not been killed.
func (s *Sandbox) Alive() bool {
	if s == nil {
		return false
	}
	_, err := os.Stat(s.proc("ns/mnt"))
	return err == nil
}

func (s *Sandbox) proc(name string) string { return fmt.Sprintf("/proc/%d/%s", s.pid, name) }

// Do calls f on a thread that sees the sandbox's file system and exits afterwards, so f may also change the thread's
// credentials. Goroutines that f starts see the host's file system.
func (s *Sandbox) Do(f func() error) error {
	return onThread(func() error {
		if s != nil {
			if err := enter(s.proc("ns/mnt"), unix.CLONE_NEWNS); err != nil {
				return err
			}
		}
		return f()
	})
}

// Start starts a command in the sandbox, after exposing the paths that it names.
func (s *Sandbox) Start(command *exec.Cmd) error {
	if s == nil {
		return command.Start()
	}
	return onThread(func() error { return s.StartOnThread(command, command.Start) })
}

// StartOnThread is like Start for a caller that has set up thread state for the command to inherit. The function start
// must start the command. The thread must be locked, must not be the main thread, and must exit with its goroutine.
func (s *Sandbox) StartOnThread(command *exec.Cmd, start func() error) error {
	if s == nil {
		return start()
	}
	if err := s.Expose(PathsOf(command)...); err != nil {
		return err
	}
	if command.SysProcAttr != nil {
		// The child cannot see its parent's PID, so it would conclude that the parent has died and send itself this
		// signal. It dies with the sandbox instead.
		command.SysProcAttr.Pdeathsig = 0
	}
	host, err := os.Open("/proc/thread-self/ns/mnt")
	if err != nil {
		return err
	}
	defer host.Close() // read-only
	dir, _ := unix.Getwd()
	// The PID namespace applies only to the thread's children. Enter it first, while /proc is still the host's.
	if err := enter(s.proc("ns/pid"), unix.CLONE_NEWPID); err != nil {
		return err
	}
	if err := enter(s.proc("ns/mnt"), unix.CLONE_NEWNS); err != nil {
		return err
	}
	defer func() {
		if unix.Setns(int(host.Fd()), unix.CLONE_NEWNS) == nil { // otherwise the thread keeps the sandbox's view
			_ = unix.Chdir(dir) // see enter
		}
	}()
	return start()
}

// enter moves the calling thread into a namespace.
func enter(namespace string, kind int) error {
	file, err := os.Open(namespace)
	if err != nil {
		// Not wrapped, because callers would interpret ErrNotExist as a missing program.
		return fmt.Errorf("enter the sandbox: its init process has exited (%s)", err.Error())
	}
	defer file.Close() // read-only
	if kind == unix.CLONE_NEWNS {
		// Threads share their root and working directory, and entering resets both. The working directory is looked up
		// again by name, because the old one would lead back to the host's mounts.
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return fmt.Errorf("enter the sandbox: unshare: %w", err)
		}
		dir, _ := unix.Getwd()
		defer func() { _ = unix.Chdir(dir) }() // stays at / if dir does not exist in the namespace
	}
	if err := unix.Setns(int(file.Fd()), kind); err != nil {
		return fmt.Errorf("enter the sandbox: setns: %w", err)
	}
	return nil
}

// onThread calls f on a thread that exits afterwards.
func onThread(f func() error) error {
	done := make(chan error, 1)
	go func() { // exits when f returns
		runtime.LockOSThread()
		if unix.Gettid() != unix.Getpid() {
			done <- f()
			return
		}
		// The main thread never exits, and /proc/self describes it. Holding it forces f onto another thread.
		defer runtime.UnlockOSThread()
		done <- onThread(f)
	}()
	return <-done
}
