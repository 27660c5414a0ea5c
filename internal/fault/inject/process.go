// Package inject injects the faults of a fault plan into the current process.
package inject

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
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
		if limit, ok := memoryLimit(); ok {
			p.exhaustMemory(limit)
		} else {
			p.Write("this process has no memory limit")
		}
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

// memoryLimit returns the cgroup limit of this process in bytes, and reports whether the limit would kill the process
// before it starves other processes of memory.
func memoryLimit() (uint64, bool) {
	content, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return 0, false
	}
	for line := range strings.Lines(string(content)) {
		path, ok := strings.CutPrefix(strings.TrimSpace(line), "0::")
		if !ok {
			continue
		}
		limit, err := os.ReadFile("/sys/fs/cgroup" + path + "/memory.max")
		if err != nil {
			return 0, false
		}
		bytes, err := strconv.ParseUint(strings.TrimSpace(string(limit)), 10, 64)
		const maxLimit = 8 << 30 // A higher limit would affect other processes first.
		return bytes, err == nil && bytes <= maxLimit
	}
	return 0, false
}

// memoryMargin is how much the memory fault allocates beyond the limit before it gives up.
const memoryMargin = 64 << 20

// exhaustMemory allocates and touches memory until the process is killed for exceeding a limit in bytes. If the process
// survives allocating memoryMargin beyond the limit, the limit is not enforced: exhaustMemory frees the memory and logs
// the failure.
func (p Process) exhaustMemory(limit uint64) {
	defer debug.FreeOSMemory()
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 62))
	var ballast [][]byte
	for left := limit + memoryMargin; left > 0; {
		chunk := make([]byte, min(left, 16<<20))
		for i := 0; i < len(chunk); i += 4096 {
			chunk[i] = 1
		}
		ballast, left = append(ballast, chunk), left-uint64(len(chunk))
	}
	runtime.KeepAlive(ballast)
	p.Write(fmt.Sprintf(failurePrefix+"memory: the process allocated %d MiB and was not killed, so its limit of %d MiB is not enforced; "+
		"disable swap, or use the kind kill", (limit+memoryMargin)>>20, limit>>20))
}

// failurePrefix starts the log line of a fault that fired but did not have its effect.
const failurePrefix = "planned fault failed: "

// ParseFailure finds the first line in a log that reports a fault that did not take effect, and returns the reason.
func ParseFailure(log string) (reason string, ok bool) {
	_, reason, ok = strings.Cut(log, failurePrefix)
	reason, _, _ = strings.Cut(reason, "\n")
	return reason, ok
}
