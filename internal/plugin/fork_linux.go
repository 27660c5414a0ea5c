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

// forked is a process that a Parent has made. It dies with the connection.
type forked struct {
	conn   *net.UnixConn
	number int
	output *os.File
	read   sync.WaitGroup // of the output
}

// parentPatience is how long a parent may take to make a process: it may have to import large libraries first.
const parentPatience = 3 * time.Minute

// fork asks a Parent for a process.
func fork(cfg Config, output io.Writer, files []*os.File) (body, error) {
	conn, err := net.DialUnix("unixpacket", nil, &net.UnixAddr{Net: "unixpacket", Name: cfg.Parent})
	if err != nil {
		return nil, err
	}
	ours, theirs, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	f := &forked{conn: conn, output: ours}
	err = f.order(cfg, append(files, theirs))
	_ = theirs.Close() // the process has its own
	if err != nil {
		return nil, errors.Join(err, conn.Close(), ours.Close())
	}
	f.read.Go(func() { _, _ = io.Copy(output, ours) }) // ends with the process, or in wait
	return f, nil
}

func (f *forked) order(cfg Config, files []*os.File) error {
	folder, err := filepath.Abs(cfg.Folder)
	if err != nil {
		return err
	}
	// The program imports modules after the fork, so it needs the interpreter's files too.
	equivalent := exec.Command(cfg.Command[0], cfg.Command[1:]...)
	equivalent.Dir, equivalent.Env = folder, cfg.Environment
	box := cfg.user.Sandbox()
	if err := box.Expose(sandbox.PathsOf(equivalent)...); err != nil {
		return err
	}
	message, err := json.Marshal(map[string]any{
		"folder": folder, "environment": cfg.Environment, "group": unix.Getpgrp(), "user": cfg.user.Number(), "sandbox": box.PID(),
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
	if err := f.conn.SetReadDeadline(time.Now().Add(parentPatience)); err != nil {
		return err
	}
	var made struct{ PID int }
	if err := f.receive(&made); err != nil {
		return err
	}
	f.number = made.PID
	if err := joinGroup(made.PID); err != nil { // It waits for its first request.
		return fmt.Errorf("move a process to this process's cgroup: %w", err)
	}
	return f.conn.SetReadDeadline(time.Time{})
}

func (f *forked) receive(message any) error {
	buffer := make([]byte, 4096)
	n, err := f.conn.Read(buffer)
	if err != nil {
		return err
	}
	return json.Unmarshal(buffer[:n], message)
}

func (f *forked) pid() int { return f.number }

func (f *forked) signal(signal syscall.Signal) {
	_, _ = fmt.Fprintf(f.conn, `{"signal": %d}`, signal) // It may have ended just now.
}

func (f *forked) wait() string {
	end := struct{ How string }{How: "the fork server exited"}
	_ = f.receive(&end)                                       // Then it is that.
	_ = f.output.SetReadDeadline(time.Now().Add(outputDelay)) // Its children may still hold the output.
	f.read.Wait()
	_ = errors.Join(f.output.Close(), f.conn.Close())
	return end.How
}
