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

// Process implements fault.Env for the current process. It logs to Out.
type Process struct{ Out io.Writer }

// Now returns the current time.
func (Process) Now() time.Time { return time.Now() }

// Sleep blocks for d.
func (Process) Sleep(d time.Duration) { time.Sleep(d) }

// Write logs a line, ignoring write errors.
func (p Process) Write(line string) { fmt.Fprintln(p.Out, line) }

// Inject kills or freezes the process, or exhausts its memory.
func (p Process) Inject(f fault.Fault) {
	switch f.Kind {
	case fault.Kill:
		killSelf()
	case fault.Stop:
		if err := freezeSelf(f.For); err != nil {
			p.Write("cannot freeze this process: " + err.Error())
		}
	case fault.Memory:
		if hasMemoryLimit() {
			exhaustMemory()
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
		panic(fmt.Sprintf("inject: kill this process: %v", err))
	}
	select {} // Signal delivery is asynchronous, and the caller must not continue in the meantime.
}

// freezeSelf stops this process for d. A child shell sends the signals, because a stopped process cannot resume itself.
func freezeSelf(d time.Duration) error {
	pid := os.Getpid()
	return exec.Command("/bin/sh", "-c", fmt.Sprintf("kill -STOP %d; sleep %.3f; kill -CONT %d", pid, d.Seconds(), pid)).Run()
}

// hasMemoryLimit reports whether a cgroup limit will kill this process before it starves others of memory.
func hasMemoryLimit() bool {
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
		const maxLimit = 8 << 30 // A higher limit would affect other processes first.
		return err == nil && bytes <= maxLimit
	}
	return false
}

// exhaustMemory allocates and touches memory until the process is killed.
func exhaustMemory() {
	debug.SetMemoryLimit(1 << 62)
	var ballast [][]byte
	for {
		chunk := make([]byte, 16<<20)
		for i := 0; i < len(chunk); i += 4096 {
			chunk[i] = 1
		}
		ballast = append(ballast, chunk)
		if len(ballast) > 8<<10 {
			panic("inject: the memory limit is not enforced")
		}
	}
}
