package trace

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/slurm"
)

// row is a line of sacct. Its methods read values in the notations of old and new releases. A column that is not there is like an empty one.
type row struct {
	columns map[string]int
	values  []string
	// err is about the first value that could not be read.
	err error
}

func (r *row) text(column string) string {
	if i, found := r.columns[strings.ToLower(column)]; found {
		return strings.TrimSpace(r.values[i])
	}
	return ""
}

func (r *row) refuse(column, wanted string) {
	if r.err == nil {
		r.err = fmt.Errorf("invalid %s %.80q: expected %s", column, r.text(column), wanted)
	}
}

// isBlank reports whether a value is one of sacct's words for none.
func isBlank(value string) bool {
	switch strings.ToLower(value) {
	case "", "none", "unknown", "invalid", "partition_limit", "unlimited":
		return true
	}
	return false
}

// moment returns a time since 1970. sacct prints local times without their zone, so they are all read as UTC.
func (r *row) moment(column string) time.Duration {
	value := r.text(column)
	if isBlank(value) {
		return unknown
	}
	at, err := time.Parse("2006-01-02T15:04:05", strings.Replace(value, " ", "T", 1))
	unix := at.Unix()
	if err != nil {
		unix, err = strconv.ParseInt(value, 10, 64)
	}
	if err != nil || unix < 0 || unix > int64(2*horizon/time.Second) {
		r.refuse(column, "a time such as 2026-03-01T14:30:00 or a Unix timestamp; run sacct with SLURM_TIME_FORMAT=standard")
		return unknown
	}
	return time.Duration(unix) * time.Second
}

// duration reads a column such as Elapsed or, if that is blank, its twin ElapsedRaw, which counts units.
func (r *row) duration(column string, unit time.Duration) time.Duration {
	if value := r.text(column); !isBlank(value) {
		d, err := slurm.ParseDuration(value)
		if err != nil || !strings.Contains(value, ":") {
			r.refuse(column, "a duration such as 02:30:00 or 1-12:00:00")
		}
		return d
	}
	if value := r.text(column + "Raw"); !isBlank(value) {
		n, err := strconv.ParseUint(value, 10, 32)
		if err != nil {
			r.refuse(column+"Raw", "an integer")
		}
		return min(time.Duration(n), horizon/unit) * unit
	}
	return unknown
}

func (r *row) elapsed() time.Duration {
	d := r.duration("Elapsed", time.Second)
	if d > maxTime { // Jobs whose end Slurm has missed look like that.
		return unknown
	}
	return d
}

// limit returns 0 for none. That of a partition is not in the trace.
func (r *row) limit() time.Duration { return max(r.duration("Timelimit", time.Minute), 0) }

// count reads a number from a column. Old releases write 2048 as 2K.
func (r *row) count(column, value string) int64 {
	if isBlank(value) {
		return 0
	}
	n, err := strconv.ParseUint(value, 10, 64)
	if strings.HasSuffix(value, "K") {
		n, err = slurm.ParseSize(value)
	}
	if err != nil || n > MaxProcesses {
		r.refuse(column, fmt.Sprintf("integer counts of at most %d", MaxProcesses))
		return 0
	}
	return int64(n)
}

func (r *row) firstCount(columns ...string) int64 {
	for _, column := range columns {
		if n := r.count(column, r.text(column)); n > 0 {
			return n
		}
	}
	return 0
}

// size reads memory from a column, and multiplies it.
func (r *row) size(column, value string, times int64) int64 {
	if isBlank(value) {
		return 0
	}
	bytes, err := slurm.ParseSize(value)
	if err != nil || float64(bytes)*float64(times) > 1<<60 {
		r.refuse(column, "a memory size such as 500M or 1.50G")
		return 0
	}
	return int64(bytes) * times
}

// allocation prefers what a job got to what it asked for.
func (r *row) allocation() allocation {
	got, asked := r.resources("AllocTRES"), r.resources("ReqTRES")
	a := allocation{
		nodes: cmp.Or(got.nodes, r.firstCount("NNodes", "AllocNodes", "ReqNodes"), asked.nodes),
		cpus:  cmp.Or(got.cpus, r.firstCount("AllocCPUS", "NCPUS", "ReqCPUS"), asked.cpus),
		gpus:  cmp.Or(got.gpus, r.oldGPUs(), asked.gpus),
	}
	if a.memoryBytes = cmp.Or(got.memoryBytes, asked.memoryBytes); a.memoryBytes > 0 {
		return a
	}
	// Old releases say whether it is for each CPU or each node, and write "0?" if they do not know.
	switch value := r.text("ReqMem"); {
	case strings.HasSuffix(value, "c"):
		a.memoryBytes = r.size("ReqMem", value[:len(value)-1], a.cpus)
	case strings.HasSuffix(value, "n"):
		a.memoryBytes = r.size("ReqMem", value[:len(value)-1], max(a.nodes, 1))
	default:
		a.memoryBytes = r.size("ReqMem", strings.TrimSuffix(value, "?"), 1)
	}
	return a
}

// resources reads a list such as "billing=8,cpu=8,gres/gpu=2,gres/gpu:a100=2,mem=64G,node=1".
func (r *row) resources(column string) (a allocation) {
	if isBlank(r.text(column)) {
		return a
	}
	var typed int64
	for item := range strings.SplitSeq(r.text(column), ",") {
		switch name, value, found := strings.Cut(item, "="); {
		case !found:
			r.refuse(column, "a list such as cpu=8,mem=64G,node=1")
		case name == "cpu":
			a.cpus = r.count(column, value)
		case name == "node":
			a.nodes = r.count(column, value)
		case name == "mem":
			a.memoryBytes = r.size(column, value, 1)
		case name == "gres/gpu":
			a.gpus = r.count(column, value)
		case strings.HasPrefix(name, "gres/gpu:"):
			typed += r.count(column, value)
		}
	}
	a.gpus = cmp.Or(a.gpus, min(typed, MaxProcesses))
	return a
}

// oldGPUs reads a list such as "gpu:2" or "gpu:k80:2", which releases without GPUs in AllocTRES have.
func (r *row) oldGPUs() (n int64) {
	for item := range strings.SplitSeq(r.text("AllocGRES"), ",") {
		if strings.HasPrefix(item, "gpu:") {
			n += r.count("AllocGRES", item[strings.LastIndexByte(item, ':')+1:])
		}
	}
	return min(n, MaxProcesses)
}
