package bench

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/kernel"
)

// Conditions describes the environment of a measurement. Two results are comparable only under similar conditions.
type Conditions struct {
	// Reference describes the reference measurement.
	Reference string `json:"reference"`
	// Settings lists where Weir departs from its defaults in a comparison of whole jobs, apart from the model and its optimizer.
	Settings string `json:"settings,omitempty"`
	// Clock is "processor" if CPU time was measured, and "wall" otherwise.
	Clock   string `json:"clock"`
	Repeats int    `json:"repeats"`

	// CPU is the CPU model name, or empty if unavailable.
	CPU   string `json:"cpu"`
	Cores int    `json:"cores"`
	// Load is the one-minute load average, including this process, or 0 if unavailable.
	Load float64 `json:"load"`
	// Kernels is the instruction set that internal/kernel uses.
	Kernels  string `json:"kernels"`
	Weir     string `json:"weir"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

func describeHost(version string) Conditions {
	return Conditions{
		CPU: cpuModel(), Cores: runtime.GOMAXPROCS(0), Kernels: kernel.ISA(),
		Weir: version, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
	}
}

// cpuModel returns the CPU model name from /proc/cpuinfo.
func cpuModel() string {
	content, _ := os.ReadFile("/proc/cpuinfo") // Linux only
	for line := range strings.Lines(string(content)) {
		if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// peakMemory returns the peak RSS of this process in bytes since it started or since resetPeakMemory, or 0 if
// unavailable.
func peakMemory() int64 { return fieldOfStatus("self", "VmHWM:") }

// currentMemory returns the RSS of this process in bytes.
func currentMemory() int64 { return fieldOfStatus("self", "VmRSS:") }

// resetPeakMemory resets the value of peakMemory, if the OS supports it.
func resetPeakMemory() { _ = os.WriteFile("/proc/self/clear_refs", []byte("5"), 0) }

// memoryOfProcess returns the RSS of another process in bytes.
func memoryOfProcess(pid int) int64 { return fieldOfStatus(strconv.Itoa(pid), "VmRSS:") }

func fieldOfStatus(process, field string) int64 {
	content, _ := os.ReadFile("/proc/" + process + "/status") // Linux only
	_, rest, _ := strings.Cut(string(content), field)
	fields := strings.Fields(rest)
	if len(fields) == 0 {
		return 0
	}
	kibibytes, _ := strconv.ParseInt(fields[0], 10, 64) // 0 if unavailable
	return kibibytes << 10
}

// cpuTimeOf returns the CPU time of another process, or 0 if unavailable.
func cpuTimeOf(pid int) (total time.Duration) {
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is valid
	for _, task := range tasks {
		content, _ := os.ReadFile(task) // Linux only
		first, _, _ := strings.Cut(string(content), " ")
		nanoseconds, _ := strconv.ParseInt(first, 10, 64) // 0 if unavailable
		total += time.Duration(nanoseconds)
	}
	return total
}

// processTree returns root, followed by its descendants.
func processTree(root int) []int {
	tree := []int{root}
	for i := 0; i < len(tree); i++ {
		lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", tree[i])) // the pattern is valid
		for _, list := range lists {
			content, _ := os.ReadFile(list) // empty if the thread has exited
			for child := range strings.FieldsSeq(string(content)) {
				pid, _ := strconv.Atoi(child) // All fields are process ids.
				tree = append(tree, pid)
			}
		}
	}
	return tree
}

// cpuTimeOfTree returns the CPU time of a process and its descendants, including those that have exited.
func cpuTimeOfTree(root int) time.Duration {
	const tick = 10 * time.Millisecond // USER_HZ
	for {
		var total time.Duration
		tree := processTree(root)
		for _, pid := range tree {
			content, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // empty if the process has exited
			afterName := strings.Fields(string(content[bytes.LastIndexByte(content, ')')+1:]))
			if len(afterName) < 15 {
				continue
			}
			for _, field := range afterName[11:15] { // utime, stime, cutime and cstime
				ticks, _ := strconv.Atoi(field) // All four are numbers.
				total += time.Duration(ticks) * tick
			}
		}
		// The time of a process that was reaped meanwhile has moved to its parent, and may have been missed.
		if slices.Equal(tree, processTree(root)) {
			return total
		}
	}
}

func loadAverage() float64 {
	content, _ := os.ReadFile("/proc/loadavg") // Linux only
	first, _, _ := strings.Cut(string(content), " ")
	load, _ := strconv.ParseFloat(first, 64) // 0 if unavailable
	return load
}
