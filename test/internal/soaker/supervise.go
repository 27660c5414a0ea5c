package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

const (
	// supervisorArgument makes this program the supervisor of a command.
	supervisorArgument = "-supervise"
	// gracePeriod is the time that processes have to exit after SIGTERM, or after their command has exited.
	gracePeriod = 5 * time.Second
	// exitLeaked is the supervisor's exit code if the command succeeded, but left processes behind.
	exitLeaked = 125
)

var errTimedOut = errors.New("timed out")

// runScript runs a shell script until it exits, timeout expires or ctx is canceled. None of the script's processes
// outlives the call, or this process if it is killed: a supervisor ends them when its standard input is closed.
func runScript(ctx context.Context, script string, timeout time.Duration, log *os.File) (cpuTime time.Duration, err error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	fmt.Fprintln(log, "$", script)
	supervisor := exec.CommandContext(ctx, self, supervisorArgument, "/bin/sh", "-c", script)
	supervisor.Env = append(os.Environ(), "AWS_EC2_METADATA_DISABLED=true")
	supervisor.Stdout, supervisor.Stderr = log, log
	supervisor.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // It must survive a signal to this process group.
	lifeline, err := supervisor.StdinPipe()
	if err != nil {
		return 0, err
	}
	supervisor.Cancel = lifeline.Close
	err = supervisor.Run()
	if state := supervisor.ProcessState; state != nil {
		cpuTime = state.UserTime() + state.SystemTime()
	}
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return cpuTime, fmt.Errorf("%w after %v", errTimedOut, timeout)
	case supervisor.ProcessState.ExitCode() == exitLeaked:
		return cpuTime, errors.New("processes outlived the job")
	}
	return cpuTime, err
}

// supervise runs a command until it exits or standard input is closed, and then ends all its descendants. It returns
// the exit code for this process.
func supervise(arguments []string) (code int) {
	command := exec.Command(arguments[0], arguments[1:]...)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := errors.Join(adoptOrphans(), command.Start()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	group := -command.Process.Pid
	exited := make(chan int, 1)
	allExited := make(chan struct{})
	abandoned := make(chan struct{})
	go func() {
		defer close(allExited)
		reap(command.Process.Pid, exited)
	}()
	go func() {
		defer close(abandoned)
		_, _ = io.Copy(io.Discard, os.Stdin) // An error closes the input too.
	}()
	select {
	case code = <-exited:
	case <-abandoned:
		code = 1
		_ = syscall.Kill(group, syscall.SIGTERM) // The group may have exited.
	}
	for wait := gracePeriod; ; wait = 20 * time.Millisecond {
		select {
		case <-allExited:
			_ = syscall.Kill(group, syscall.SIGKILL) // Where orphans are not adopted, some may be left in the group.
			return code
		case <-time.After(wait):
		}
		if code == 0 {
			code = exitLeaked
		}
		// The children of a killed process are adopted, and killed in the next round.
		for pid, commandLine := range children() {
			fmt.Fprintf(os.Stderr, "killing process %d: %s\n", pid, commandLine)
			_ = syscall.Kill(pid, syscall.SIGKILL) // It may have exited.
		}
		_ = syscall.Kill(group, syscall.SIGKILL)
	}
}

// reap waits for all children, including adopted ones, and sends the exit code of the child with the given id: 0 or 1.
func reap(pid int, exited chan<- int) {
	for {
		var status syscall.WaitStatus
		child, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return
		case child == pid && status.ExitStatus() == 0:
			exited <- 0
		case child == pid:
			exited <- 1
		}
	}
}
