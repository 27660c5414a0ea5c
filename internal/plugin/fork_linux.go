package plugin

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/host/sandbox"
)

// forkedProcess is a process created by a ForkServer. It is killed when the connection closes.
type forkedProcess struct {
	conn      *net.UnixConn
	processID int
	output    *os.File
	copier    sync.WaitGroup // the goroutine that copies the output
}

// forkTimeout is how long the fork server may take to create a process. It may first have to import large libraries.
const forkTimeout = 3 * time.Minute

// fork requests a process from a ForkServer.
func fork(cfg Config, output io.Writer, files []*os.File) (osProcess, error) {
	conn, err := net.DialUnix("unixpacket", nil, &net.UnixAddr{Net: "unixpacket", Name: cfg.ForkServer})
	if err != nil {
		return nil, err
	}
	parentEnd, childEnd, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	f := &forkedProcess{conn: conn, output: parentEnd}
	err = f.request(cfg, append(files, childEnd))
	_ = childEnd.Close() // The process has a duplicate.
	if err != nil {
		return nil, errors.Join(err, conn.Close(), parentEnd.Close())
	}
	f.copier.Go(func() { _, _ = io.Copy(output, parentEnd) }) // exits with the process, or at the deadline set in wait
	return f, nil
}

func (f *forkedProcess) request(cfg Config, files []*os.File) error {
	dir, err := filepath.Abs(cfg.Dir)
	if err != nil {
		return err
	}
	// The program imports modules after the fork, so it needs the interpreter's files too.
	cmd := exec.Command(cfg.Command[0], cfg.Command[1:]...)
	cmd.Dir, cmd.Env = dir, cfg.Environment
	box := cfg.user.Sandbox()
	if err := box.Expose(sandbox.PathsOf(cmd)...); err != nil {
		return err
	}
	message, err := json.Marshal(map[string]any{
		"folder": dir, "environment": cfg.Environment, "group": unix.Getpgrp(), "user": cfg.user.UID(), "sandbox": box.PID(),
	})
	if err != nil {
		return err
	}
	var rights []int
	for _, file := range files {
		rights = append(rights, int(file.Fd()))
	}
	if _, _, err := f.conn.WriteMsgUnix(message, unix.UnixRights(rights...), nil); err != nil {
		return err
	}
	if err := f.conn.SetReadDeadline(time.Now().Add(forkTimeout)); err != nil {
		return err
	}
	var response struct{ PID int }
	if err := f.receive(&response); err != nil {
		return err
	}
	f.processID = response.PID
	if err := joinCgroup(response.PID); err != nil { // The process is idle until its first request.
		return fmt.Errorf("move a process to this process's cgroup: %w", err)
	}
	return f.conn.SetReadDeadline(time.Time{})
}

func (f *forkedProcess) receive(message any) error {
	buffer := make([]byte, 4096)
	n, err := f.conn.Read(buffer)
	if err != nil {
		return err
	}
	return json.Unmarshal(buffer[:n], message)
}

func (f *forkedProcess) pid() int { return f.processID }

func (f *forkedProcess) signal(signal syscall.Signal) {
	_, _ = fmt.Fprintf(f.conn, `{"signal": %d}`, signal) // The process may have just exited.
}

func (f *forkedProcess) wait() string {
	end := struct{ How string }{How: "the fork server exited"}
	_ = f.receive(&end)                                       // On error, the default applies.
	_ = f.output.SetReadDeadline(time.Now().Add(outputDelay)) // The process's children may still hold the pipe open.
	f.copier.Wait()
	_ = errors.Join(f.output.Close(), f.conn.Close())
	return end.How
}
