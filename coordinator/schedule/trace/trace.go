// Package trace reads job traces, replays them under several policies and measures the outcomes. It opens no file,
// reads no clock and starts no goroutine.
//
// Start with Read or History for a Trace. Then Policy.Replay gives outcomes, and Measure their Figures.
package trace

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/schedule/replay"
	"github.com/weir-ml/weir/internal/humanize"
)

// Limits of a trace.
const (
	MaxJobs = 2_000_000
	// MaxProcesses bounds one job, and MaxNodes a cluster.
	MaxProcesses, MaxNodes = 1 << 20, 200_000

	year = 365 * 24 * time.Hour
	// maxTime bounds a wait or a run; a longer time limit counts as none. horizon bounds a replay. Sums of them fit into a time.Duration.
	maxTime, horizon = 10 * year, 100 * year
	// maxBytes bounds the memory of a job or a node, so that sums over a cluster fit into an int64.
	maxBytes = 1 << 45
)

// Trace is the jobs that a cluster has run.
type Trace struct {
	// Format is "swf", "sacct" or "history".
	Format string
	// Jobs are in the order of the source. The first submission is at 0. None runs longer than its limit.
	Jobs []replay.Job
	// Recorded has what really became of each job. It is nil unless the source has all their waits.
	Recorded []replay.Outcome
	// Nodes are nil if the source does not describe its cluster.
	Nodes []schedule.Node
	// LeftOut counts the jobs of the source that are not among Jobs.
	LeftOut map[Omission]int
	// Overran counts the jobs that ran beyond their time limits. Here they end at the limit.
	Overran int
}

// Omission is why a job is left out.
type Omission string

// The omissions.
const (
	NeverStarted Omission = "never started"
	NotEnded     Omission = "not ended"
	NoTimes      Omission = "without times"
	NoProcessors Omission = "without processors"
	Repeated     Omission = "listed twice"
)

// anonymous is the team or person of jobs whose source names none.
const anonymous = "unknown"

// unknown is a time that a source does not have.
const unknown = time.Duration(-1)

// collector gathers the jobs of any format. Their submissions count from any moment.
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
	c.trace.Jobs, c.waits = append(c.trace.Jobs, job), append(c.waits, waited)
	return nil
}

func (c *collector) leaveOut(why Omission) {
	if c.trace.LeftOut == nil {
		c.trace.LeftOut = make(map[Omission]int)
	}
	c.trace.LeftOut[why]++
}

func (c *collector) finish(format string) *Trace {
	t := &c.trace
	if t.Format = format; len(t.Jobs) == 0 {
		return t
	}
	first := slices.MinFunc(t.Jobs, func(a, b replay.Job) int { return cmp.Compare(a.Submitted, b.Submitted) }).Submitted
	hasWaits := !slices.Contains(c.waits, unknown)
	for i := range t.Jobs {
		job := &t.Jobs[i]
		if job.Submitted -= first; job.Limit > 0 && job.Runs > job.Limit {
			job.Runs = job.Limit
			t.Overran++
		}
		if started := job.Submitted + c.waits[i]; hasWaits {
			t.Recorded = append(t.Recorded, replay.Outcome{Done: true, Started: started, Ended: started + job.Runs, Waited: c.waits[i]})
		}
	}
	return t
}

// MakePreemptible lets a part of the jobs, from 0 to 1, save their work and give way as trainings do. They are spread evenly over the trace.
func (t *Trace) MakePreemptible(part float64) {
	for i := range t.Jobs {
		t.Jobs[i].Preemptible = int(float64(i+1)*part) > int(float64(i)*part)
	}
}

// DropLimits lets no job state a time limit. Each runs as long as before.
func (t *Trace) DropLimits() {
	for i := range t.Jobs {
		t.Jobs[i].Limit = 0
	}
}

// MoveTo puts the trace on these nodes. If none of them states its memory, the jobs need none.
func (t *Trace) MoveTo(nodes []schedule.Node) {
	if t.Nodes = nodes; Capacity(nodes).MemoryBytes > 0 {
		return
	}
	for _, job := range t.Jobs {
		for g := range job.Groups {
			job.Groups[g].Each.MemoryBytes = 0
		}
	}
}
