package schedule

import (
	"fmt"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// String formats r, as in "2 CPU, 4 GiB and 1 GPU".
func (r Resources) String() string {
	parts := []string{formatCPU(r.CPUMillis), formatBytes(r.MemoryBytes)}
	for kind, n := range r.Devices() {
		parts = append(parts, FormatDevices(kind, n))
	}
	return humanize.List(parts, "and")
}

// DescribeAmount formats a quota or limit, as in "16 CPU, 8 GPUs". It returns "" if a is unbounded.
func DescribeAmount(a *weirv1.Amount) string {
	var parts []string
	for m, n := range boundOf(a) {
		if n != unbounded {
			parts = append(parts, measure(m).format(n))
		}
	}
	return strings.Join(parts, ", ")
}

func (m measure) format(n int64) string {
	switch m {
	case cpu:
		return formatCPU(n)
	case memory:
		return formatBytes(n)
	case gpus:
		return FormatDevices(GPU, n)
	}
	return FormatDevices("step", n)
}

// FormatDevices formats a device count, as in "2 GPUs".
func FormatDevices(kind string, n int64) string {
	if kind == GPU {
		kind = "GPU"
	}
	return humanize.Amount(int(max(n, 0)), kind)
}

func formatBytes(n int64) string {
	for _, unit := range []struct {
		name  string
		bytes int64
	}{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}} {
		if n >= unit.bytes {
			return threeDigits(float64(n)/float64(unit.bytes)) + " " + unit.name
		}
	}
	return fmt.Sprintf("%d bytes", max(n, 0))
}

func formatCPU(millis int64) string { return threeDigits(float64(max(millis, 0))/1000) + " CPU" }

// threeDigits formats x with three significant digits, but never rounds away integer digits.
func threeDigits(x float64) string {
	if x >= 100 {
		return strconv.FormatFloat(x, 'f', 0, 64)
	}
	return strconv.FormatFloat(x, 'g', 3, 64)
}

// nodesAre returns the subject and verb of a sentence about nodes. It names up to three, and otherwise counts
// them.
func nodesAre(names []string) string {
	switch {
	case len(names) == 1:
		return "node " + names[0] + " is"
	case len(names) <= 3:
		return "nodes " + humanize.List(names, "and") + " are"
	}
	return fmt.Sprintf("%d nodes are", len(names))
}
