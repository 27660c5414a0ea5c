package bench

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/kernel"
)

// Conditions say under which a figure was measured. Two figures can be compared if theirs are alike.
type Conditions struct {
	// Reference is what the reference does.
	Reference string `json:"reference"`
	// Clock is "processor" if only the time counts that the process had on a processor, else "wall".
	Clock   string `json:"clock"`
	Repeats int    `json:"repeats"`

	// CPU names the processor; empty if the system does not tell.
	CPU   string `json:"cpu"`
	Cores int    `json:"cores"`
	// Load is the mean number of running processes in the last minute, this one included; 0 if the system does not tell.
	Load float64 `json:"load"`
	// Kernels is the class of processor that internal/kernel makes use of.
	Kernels  string `json:"kernels"`
	Weir     string `json:"weir"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

func describeHost(version string) Conditions {
	return Conditions{
		CPU: processorName(), Cores: runtime.GOMAXPROCS(0), Kernels: kernel.Class(),
		Weir: version, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
	}
}

// processorName reads what Linux knows.
func processorName() string {
	content, _ := os.ReadFile("/proc/cpuinfo") // other systems have none
	lines := bufio.NewScanner(bytes.NewReader(content))
	for lines.Scan() {
		if name, value, _ := strings.Cut(lines.Text(), ":"); strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// peakMemory is the most memory that this process had since forgetPeak, or at any time, in bytes; 0 if the system does not tell.
func peakMemory() int64 { return memoryOf("VmHWM:") }

// memory is what this process has now.
func memory() int64 { return memoryOf("VmRSS:") }

// forgetPeak makes peakMemory begin anew, where the system can do that.
func forgetPeak() { _ = os.WriteFile("/proc/self/clear_refs", []byte("5"), 0) }

// memoryOfProcess is what another process has now.
func memoryOfProcess(pid int) int64 { return fieldOfStatus(strconv.Itoa(pid), "VmRSS:") }

func memoryOf(field string) int64 { return fieldOfStatus("self", field) }

func fieldOfStatus(process, field string) int64 {
	content, _ := os.ReadFile("/proc/" + process + "/status") // as above
	_, rest, _ := strings.Cut(string(content), field)
	fields := strings.Fields(rest)
	if len(fields) == 0 {
		return 0
	}
	kibibytes, _ := strconv.ParseInt(fields[0], 10, 64) // as above
	return kibibytes << 10
}

// processorOf is the time that another process has used on all processors; 0 if the system does not tell.
func processorOf(pid int) (used time.Duration) {
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is valid
	for _, task := range tasks {
		content, _ := os.ReadFile(task) // as above
		first, _, _ := strings.Cut(string(content), " ")
		nanoseconds, _ := strconv.ParseInt(first, 10, 64) // 0 if there is none
		used += time.Duration(nanoseconds)
	}
	return used
}

func loadAverage() float64 {
	content, _ := os.ReadFile("/proc/loadavg") // as above
	first, _, _ := strings.Cut(string(content), " ")
	load, _ := strconv.ParseFloat(first, 64) // 0 if there is none
	return load
}
