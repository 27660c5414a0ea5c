package program_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

// Forked programs compute the same results as freshly started ones, including replacements for killed programs.
func TestPythonForkedProgramsMatchFreshOnes(t *testing.T) {
	cfg := program.Config{Program: model.Program{Class: "net:Net"}, Schema: schema(7, 3), Seed: 3}
	cfg.Python, cfg.Parent = python.With(t, "torch"), "none"
	b := batch(33, cfg.Schema, 5)
	gradient := func(cfg program.Config) ([]float32, *program.Program, time.Duration) {
		startTime := time.Now()
		p, d := start(t, cfg)
		gradient := make([]float32, len(d.Start))
		if _, err := p.Gradient(d.Start, b, gradient); err != nil {
			t.Fatal(err)
		}
		return gradient, p, time.Since(startTime)
	}
	want, _, unforkedTime := gradient(cfg)
	cfg.Parent = openParent(t, cfg.Python)
	begin := time.Now()
	isNew := func(file string) bool { info, err := os.Stat(file); return err == nil && info.ModTime().After(begin) }
	var output bytes.Buffer
	cfg.Output = &output
	first, p, _ := gradient(cfg)
	if !slices.Equal(first, want) {
		t.Error("the forked program's gradient differs")
	}
	for range 3 {
		group, err := unix.Getpgid(p.PID())
		if err != nil || group != unix.Getpgrp() {
			t.Errorf("the program is in process group %d, %v", group, err)
		}
		if files, _ := filepath.Glob(fmt.Sprintf("/dev/shm/__KMP_REGISTERED_LIB_%d_*", p.PID())); slices.ContainsFunc(files, isNew) {
			t.Errorf("OpenMP has registered the program in %s, which a kill leaves behind", files)
		}
		if err := unix.Kill(p.PID(), unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Gradient(want, b, want); err == nil || errors.As(err, new(*program.Fault)) {
			t.Errorf("a killed program: %v", err)
		}
		var second []float32
		var elapsed time.Duration
		second, p, elapsed = gradient(cfg)
		if !slices.Equal(second, first) {
			t.Error("the replacement's gradient differs")
		}
		t.Logf("the next gradient after %s, and %s without a parent", elapsed, unforkedTime)
	}
}

// A program must not outlive its worker, even if the worker is killed.
func TestPythonProgramsExitWithTheirWorker(t *testing.T) {
	address := openParent(t, python.With(t, "torch"))
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	worker := exec.Command(self, "worker", address)
	worker.Stderr = t.Output()
	output, err := worker.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := worker.Start(); err != nil {
		t.Fatal(err)
	}
	var pid int
	_, scanErr := fmt.Fscan(output, &pid)
	program, openErr := unix.PidfdOpen(pid, 0)
	if err := errors.Join(scanErr, openErr, worker.Process.Kill()); err != nil {
		t.Fatal(err)
	}
	defer unix.Close(program)
	_ = worker.Wait()      // It was killed.
	const timeout = 30_000 // ms
	if n, err := unix.Poll([]unix.PollFd{{Fd: int32(program), Events: unix.POLLIN}}, timeout); n != 1 {
		t.Errorf("the program is still running: %d, %v", n, err)
	}
}
