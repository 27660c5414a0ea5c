package trace

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/slurm"
)

// row is one line of sacct output. Its methods parse the notations of both old and new Slurm releases, and treat a
// missing column as empty.
type row struct {
	columns map[string]int
	values  []string
	// err is the first parse error.
	err error
}

func (r *row) value(column string) string {
	if i, found := r.columns[strings.ToLower(column)]; found {
		return strings.TrimSpace(r.values[i])
	}
	return ""
}

func (r *row) setError(column, expected string) {
	if r.err == nil {
		r.err = fmt.Errorf("invalid %s %.80q: expected %s", column, r.value(column), expected)
	}
}

// isBlank reports whether value is one of sacct's placeholders for a missing value.
func isBlank(value string) bool {
	switch strings.ToLower(value) {
	case "", "none", "unknown", "invalid", "partition_limit", "unlimited":
		return true
	}
	return false
}

// timestamp returns a time as an offset from the Unix epoch. sacct prints local times without a zone, so they are all
// parsed as UTC.
func (r *row) timestamp(column string) time.Duration {
	value := r.value(column)
	if isBlank(value) {
		return unknown
	}
	at, err := time.Parse("2006-01-02T15:04:05", strings.Replace(value, " ", "T", 1))
	unix := at.Unix()
	if err != nil {
		unix, err = strconv.ParseInt(value, 10, 64)
	}
	if err != nil || unix < 0 || unix > int64(2*horizon/time.Second) {
		r.setError(column, "a time such as 2026-03-01T14:30:00 or a Unix timestamp; run sacct with SLURM_TIME_FORMAT=standard")
		return unknown
	}
	return time.Duration(unix) * time.Second
}

// duration parses a column such as Elapsed or, if that is blank, its counterpart ElapsedRaw, which counts in unit.
func (r *row) duration(column string, unit time.Duration) time.Duration {
	if value := r.value(column); !isBlank(value) {
		d, err := slurm.ParseDuration(value)
		if err != nil || !strings.Contains(value, ":") {
			r.setError(column, "a duration such as 02:30:00 or 1-12:00:00")
		}
		return d
	}
	if value := r.value(column + "Raw"); !isBlank(value) {
		n, err := strconv.ParseUint(value, 10, 32)
		if err != nil {
			r.setError(column+"Raw", "an integer")
		}
		return min(time.Duration(n), horizon/unit) * unit
	}
	return unknown
}

func (r *row) elapsed() time.Duration {
	d := r.duration("Elapsed", time.Second)
	if d > maxTime { // Slurm missed the end of the job.
		return unknown
	}
	return d
}

// limit returns the time limit, or 0 for none. A partition's limit is not in the trace.
func (r *row) limit() time.Duration { return max(r.duration("Timelimit", time.Minute), 0) }

// count parses a count from a column. Old releases write 2048 as 2K.
func (r *row) count(column, value string) int64 {
	if isBlank(value) {
		return 0
	}
	n, err := strconv.ParseUint(value, 10, 64)
	if strings.HasSuffix(value, "K") {
		n, err = slurm.ParseSize(value)
	}
	if err != nil || n > MaxProcesses {
		r.setError(column, fmt.Sprintf("integer counts of at most %d", MaxProcesses))
		return 0
	}
	return int64(n)
}

func (r *row) firstCount(columns ...string) int64 {
	for _, column := range columns {
		if n := r.count(column, r.value(column)); n > 0 {
			return n
		}
	}
	return 0
}

// size parses a memory size from a column and multiplies it by times.
func (r *row) size(column, value string, times int64) int64 {
	if isBlank(value) {
		return 0
	}
	bytes, err := slurm.ParseSize(value)
	if err != nil || float64(bytes)*float64(times) > 1<<60 {
		r.setError(column, "a memory size such as 500M or 1.50G")
		return 0
	}
	return int64(bytes) * times
}

// allocation returns the job's allocated resources, falling back to the requested ones.
func (r *row) allocation() allocation {
	got, requested := r.resources("AllocTRES"), r.resources("ReqTRES")
	a := allocation{
		nodes: cmp.Or(got.nodes, r.firstCount("NNodes", "AllocNodes", "ReqNodes"), requested.nodes),
		cpus:  cmp.Or(got.cpus, r.firstCount("AllocCPUS", "NCPUS", "ReqCPUS"), requested.cpus),
		gpus:  cmp.Or(got.gpus, r.oldGPUs(), requested.gpus),
	}
	a.memoryBytes = cmp.Or(got.memoryBytes, requested.memoryBytes)
	if a.memoryBytes > 0 {
		return a
	}
	// Old releases add a suffix for per-CPU or per-node memory, and write "0?" if it is unknown.
	switch value := r.value("ReqMem"); {
	case strings.HasSuffix(value, "c"):
		a.memoryBytes = r.size("ReqMem", value[:len(value)-1], a.cpus)
	case strings.HasSuffix(value, "n"):
		a.memoryBytes = r.size("ReqMem", value[:len(value)-1], max(a.nodes, 1))
	default:
		a.memoryBytes = r.size("ReqMem", strings.TrimSuffix(value, "?"), 1)
	}
	return a
}

// resources parses a TRES list such as "billing=8,cpu=8,gres/gpu=2,gres/gpu:a100=2,mem=64G,node=1".
func (r *row) resources(column string) (a allocation) {
	if isBlank(r.value(column)) {
		return a
	}
	var typed int64
	for item := range strings.SplitSeq(r.value(column), ",") {
		switch name, value, found := strings.Cut(item, "="); {
		case !found:
			r.setError(column, "a list such as cpu=8,mem=64G,node=1")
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

// oldGPUs parses a GRES list such as "gpu:2" or "gpu:k80:2", from releases that omit GPUs from AllocTRES.
func (r *row) oldGPUs() (n int64) {
	for item := range strings.SplitSeq(r.value("AllocGRES"), ",") {
		if strings.HasPrefix(item, "gpu:") {
			n += r.count("AllocGRES", item[strings.LastIndexByte(item, ':')+1:])
		}
	}
	return min(n, MaxProcesses)
}
