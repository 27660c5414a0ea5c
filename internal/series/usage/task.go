package usage

import (
	"cmp"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	// TaskPrefix is followed by a task id in the key of a weirv1.TaskUsageRecord.
	TaskPrefix = "usage/"
	// MaxRecordBytes is an upper bound on the size of the record of a task and of the history of a node.
	MaxRecordBytes = 1 << 20
	// maxTaskBuckets limits the intervals of a task's series, however long the task runs.
	maxTaskBuckets = 360
)

// The gauges of a task, and the first gauges of a node.
const (
	cpuCores = iota
	memoryBytes
)

var taskGauges = gauges{cpuCores: sum, memoryBytes: peak}

// RecordTask adds a sample to the record of a task. The interval starts at a second, and doubles whenever the series
// would exceed its limit.
func RecordTask(r *weirv1.TaskUsageRecord, at time.Time, cores float64, bytes uint64) {
	if r.Series == nil {
		r.Series = &weirv1.GaugeSeries{Interval: 1}
	}
	r.PeakMemoryBytes = max(r.PeakMemoryBytes, bytes)
	taskGauges.add(r.Series, sample(at, cores, float64(bytes)))
	for intervals(r.Series) > maxTaskBuckets {
		coarse := &weirv1.GaugeSeries{Interval: 2 * r.Series.Interval}
		for _, b := range r.Series.Buckets {
			taskGauges.add(coarse, b)
		}
		r.Series = coarse
	}
}

// intervals returns the number of intervals from the first bucket of s to the last.
func intervals(s *weirv1.GaugeSeries) uint64 {
	if len(s.GetBuckets()) == 0 || s.Interval == 0 {
		return 0
	}
	return (s.Buckets[len(s.Buckets)-1].Start-s.Buckets[0].Start)/uint64(s.Interval) + 1
}

// AddTaskCurves sets the curves of p from the series of a task.
func AddTaskCurves(p *weirv1.ProcessUsage, s *weirv1.GaugeSeries) {
	for i := range min(intervals(s), maxTaskBuckets) {
		p.Times = append(p.Times, s.Buckets[0].Start+i*uint64(s.Interval))
	}
	p.Interval, p.CpuCores, p.MemoryBytes = s.GetInterval(), curve(s, p.Times, mean, cpuCores), curve(s, p.Times, value, memoryBytes)
}

// Holding is the memory that a process in a slot of a gang held from Start until End, in Unix seconds.
type Holding struct {
	Slot       string
	Start, End uint64
	Bytes      uint64
}

// PeakOfSum returns the most memory that all slots held at the same time. A process and its replacement may share an
// interval of their curves, so only the larger of them counts.
func PeakOfSum(holdings []Holding) (peak uint64) {
	slices.SortFunc(holdings, func(a, b Holding) int { return cmp.Compare(a.Start, b.Start) })
	var open []Holding
	for i, h := range holdings {
		open = append(open, h)
		if i+1 < len(holdings) && holdings[i+1].Start == h.Start {
			continue
		}
		open = slices.DeleteFunc(open, func(other Holding) bool { return other.End <= h.Start })
		bySlot := make(map[string]uint64, len(open))
		var total uint64
		for _, other := range open {
			if held := bySlot[other.Slot]; other.Bytes > held {
				bySlot[other.Slot], total = other.Bytes, total+other.Bytes-held
			}
		}
		peak = max(peak, total)
	}
	return peak
}
