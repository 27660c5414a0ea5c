// Package trace reads job traces, replays them under several policies and measures the outcomes. It opens no file,
// reads no clock and starts no goroutine.
//
// Start with Read or History, which build a Trace. Policy.Replay simulates it, and Measure summarizes the outcomes.
package trace

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/schedule/replay"
)

// Limits of a trace.
const (
	MaxJobs = 2_000_000
	// MaxProcesses bounds one job, and MaxNodes a cluster.
	MaxProcesses, MaxNodes = 1 << 20, 200_000

	year = 365 * 24 * time.Hour
	// maxTime bounds a wait or run time; a longer time limit counts as none. horizon bounds a replay. Their sums fit in
	// a time.Duration.
	maxTime, horizon = 10 * year, 100 * year
	// maxBytes bounds the memory of a job or a node, so that sums over a cluster fit into an int64.
	maxBytes = 1 << 45
)

// Trace is a record of the jobs that a cluster has run.
type Trace struct {
	// Format is "swf", "sacct" or "history".
	Format string
	// Jobs is in source order. The first submission is at time 0, and no job runs longer than its limit.
	Jobs []replay.Job
	// Recorded has the actual outcome of each job. It is nil unless the source has the wait time of every job.
	Recorded []replay.Outcome
	// Nodes is nil if the source does not describe its cluster.
	Nodes []schedule.Node
	// Skipped counts the jobs in the source that are not in Jobs, by reason.
	Skipped map[Omission]int
	// Overran counts the jobs that exceeded their time limits. The trace truncates them to the limit.
	Overran int
}

// Omission is the reason for which a job is skipped.
type Omission string

// The reasons for skipping a job.
const (
	NeverStarted Omission = "never started"
	NotEnded     Omission = "not ended"
	NoTimes      Omission = "without times"
	NoCPUs       Omission = "without processors"
	Repeated     Omission = "listed twice"
)

// anonymous is the team or user of jobs for which the source has none.
const anonymous = "unknown"

// unknown marks a time that is missing from the source.
const unknown = time.Duration(-1)

// collector accumulates jobs from any format. Submission times may have any origin; finish shifts them to start at 0.
type collector struct {
	trace Trace
	waits []time.Duration
}

func (c *collector) add(job replay.Job, waited time.Duration) error {
	if len(c.waits) == MaxJobs {
		return fmt.Errorf("the trace has more than %s jobs; export a shorter period", humanize.Count(MaxJobs))
	}
	if job.Limit > maxTime {
		job.Limit = 0
	}
	c.trace.Jobs = append(c.trace.Jobs, job)
	c.waits = append(c.waits, waited)
	return nil
}

func (c *collector) skip(reason Omission) {
	if c.trace.Skipped == nil {
		c.trace.Skipped = make(map[Omission]int)
	}
	c.trace.Skipped[reason]++
}

func (c *collector) finish(format string) *Trace {
	t := &c.trace
	t.Format = format
	if len(t.Jobs) == 0 {
		return t
	}
	first := slices.MinFunc(t.Jobs, func(a, b replay.Job) int { return cmp.Compare(a.Submitted, b.Submitted) }).Submitted
	hasWaits := !slices.Contains(c.waits, unknown)
	for i := range t.Jobs {
		job := &t.Jobs[i]
		job.Submitted -= first
		if job.Limit > 0 && job.RunTime > job.Limit {
			job.RunTime = job.Limit
			t.Overran++
		}
		started := job.Submitted + c.waits[i]
		if hasWaits {
			t.Recorded = append(t.Recorded, replay.Outcome{Done: true, Started: started, Ended: started + job.RunTime, Waited: c.waits[i]})
		}
	}
	return t
}

// MakePreemptible makes a fraction of the jobs, from 0 to 1, preemptible like training jobs. They are spread evenly
// over the trace.
func (t *Trace) MakePreemptible(part float64) {
	for i := range t.Jobs {
		t.Jobs[i].Preemptible = int(float64(i+1)*part) > int(float64(i)*part)
	}
}

// DropLimits removes all time limits without changing run times.
func (t *Trace) DropLimits() {
	for i := range t.Jobs {
		t.Jobs[i].Limit = 0
	}
}

// SetNodes sets the trace's cluster. If no node specifies memory, it also removes the jobs' memory requirements.
func (t *Trace) SetNodes(nodes []schedule.Node) {
	t.Nodes = nodes
	if Capacity(nodes).MemoryBytes > 0 {
		return
	}
	for _, job := range t.Jobs {
		for g := range job.Groups {
			job.Groups[g].Each.MemoryBytes = 0
		}
	}
}
