// Package inject injects the faults of a fault plan into the current process.
package inject

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

// Process is the world of a plan. What it writes goes to Out.
type Process struct{ Out io.Writer }

// Now returns the time.
func (Process) Now() time.Time { return time.Now() }

// Sleep waits.
func (Process) Sleep(d time.Duration) { time.Sleep(d) }

// Write writes a line. Nothing can be done if that fails.
func (p Process) Write(line string) { fmt.Fprintln(p.Out, line) }

// Suffer ends or freezes the process.
func (p Process) Suffer(f fault.Fault) {
	switch f.Kind {
	case fault.Kill:
		killSelf()
	case fault.Stop:
		if err := freezeSelf(f.For); err != nil {
			p.Write("cannot freeze this process: " + err.Error())
		}
	case fault.Memory:
		if limited() {
			useAll()
		}
		p.Write("this process has no memory limit")
	}
}

func killSelf() {
	self, err := os.FindProcess(os.Getpid())
	if err == nil {
		err = self.Kill()
	}
	if err != nil {
		panic(fmt.Sprintf("harm: kill this process: %v", err))
	}
	select {} // The signal may take a moment to arrive, and the caller must not go on in it.
}

// freezeSelf returns when another process has let this one go on: nothing in a frozen process can.
func freezeSelf(d time.Duration) error {
	pid := os.Getpid()
	return exec.Command("/bin/sh", "-c", fmt.Sprintf("kill -STOP %d; sleep %.3f; kill -CONT %d", pid, d.Seconds(), pid)).Run()
}

// limited reports whether the system ends this process before it takes memory from others.
func limited() bool {
	content, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return false
	}
	for line := range strings.Lines(string(content)) {
		path, ok := strings.CutPrefix(strings.TrimSpace(line), "0::")
		if !ok {
			continue
		}
		limit, err := os.ReadFile("/sys/fs/cgroup" + path + "/memory.max")
		if err != nil {
			return false
		}
		bytes, err := strconv.ParseUint(strings.TrimSpace(string(limit)), 10, 64)
		const most = 8 << 30 // Beyond that, others on the machine would feel it first.
		return err == nil && bytes <= most
	}
	return false
}

// useAll takes memory until the process ends.
func useAll() {
	debug.SetMemoryLimit(1 << 62)
	var kept [][]byte
	for {
		piece := make([]byte, 16<<20)
		for i := 0; i < len(piece); i += 4096 {
			piece[i] = 1
		}
		kept = append(kept, piece)
		if len(kept) > 8<<10 {
			panic("harm: the memory limit is not enforced")
		}
	}
}
