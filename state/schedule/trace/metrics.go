package trace

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/schedule/replay"
)

// Metrics summarizes the outcomes of a trace's jobs. All fields except NeverRan cover only the jobs that ran.
type Metrics struct {
	// Waits covers all jobs, Small the smaller half, and Large the largest tenth, by dominant share of the cluster.
	// Jobs of equal size are in the same group, and no job is both small and large.
	Waits Waits `json:"waits"`
	Small Waits `json:"small_jobs"`
	Large Waits `json:"large_jobs"`
	// Slowdown is the mean bounded slowdown: the time from submission to completion divided by the run time, which
	// counts as at least 10 s. It is at least 1. Source: Feitelson et al. 1997, Theory and Practice in Parallel Job
	// Scheduling.
	Slowdown float64 `json:"bounded_slowdown"`
	// Makespan is the time from the first submission to the last completion.
	Makespan float64 `json:"makespan_seconds"`
	// CPU and GPUs are the utilization during the makespan, from 0 to 1. Checkpointing and restarting do not count as
	// use.
	CPU  float64 `json:"cpu_use"`
	GPUs float64 `json:"gpu_use"`
	// UserFairness and TeamFairness are Jain's fairness index over Owner.Pace: 1 if all paces are equal, and 1/n if one
	// of n owners is served far better than the rest. Source: Jain, Chiu and Hawe 1984.
	UserFairness float64 `json:"fairness_among_people"`
	TeamFairness float64 `json:"fairness_among_teams"`
	Preemptions  int     `json:"preemptions"`
	// NeverRan counts the jobs that exceed the nodes or their owners' limits.
	NeverRan int `json:"never_ran"`
	// People and Teams list all owners by descending demand, so their order is the same under every policy.
	People []Owner `json:"people"`
	Teams  []Owner `json:"teams"`
}

// Waits summarizes the time that jobs spent in the queue, including after preemptions. Quantiles use the nearest rank.
type Waits struct {
	Jobs    int     `json:"jobs"`
	Mean    float64 `json:"mean_seconds"`
	Median  float64 `json:"median_seconds"`
	P95     float64 `json:"p95_seconds"`
	Longest float64 `json:"longest_seconds"`
}

// Owner holds the metrics of one user or team.
type Owner struct {
	Name string `json:"name"`
	// Jobs and Demand include jobs that never ran. Demand is the owner's fraction of all work, measured as dominant
	// share times run time.
	Jobs   int     `json:"jobs"`
	Demand float64 `json:"demand"`
	Waits  Waits   `json:"waits"`
	// Pace is the run time of the owner's jobs divided by their turnaround time. It is 1 if no job waited.
	Pace float64 `json:"pace"`
}

// shortRun is the minimum run time in slowdowns and paces, so that very short jobs do not dominate them.
const shortRun = 10 * time.Second

// Measure computes the metrics of a replay. outcomes is parallel to t.Jobs.
func Measure(t *Trace, outcomes []replay.Outcome) Metrics {
	var metrics Metrics
	capacity := Capacity(t.Nodes)
	sizes := make([]float64, len(t.Jobs))
	for i, job := range t.Jobs {
		sizes[i] = max(shareOf(job, capacity, cpuOf), shareOf(job, capacity, memoryOf), shareOf(job, capacity, gpusOf))
	}
	sorted := slices.Sorted(slices.Values(sizes))
	smallUpTo, largeFrom := quantile(sorted, 0.5), quantile(sorted, 0.9)
	var all, small, large []float64
	users, teams := make(totalsByOwner), make(totalsByOwner)
	for i, job := range t.Jobs {
		outcome := outcomes[i]
		users.add(job.User, job, sizes[i], outcome)
		teams.add(job.Team, job, sizes[i], outcome)
		if !outcome.Done {
			metrics.NeverRan++
			continue
		}
		waited := outcome.Waited.Seconds()
		all = append(all, waited)
		if sizes[i] <= smallUpTo {
			small = append(small, waited)
		} else if sizes[i] >= largeFrom {
			large = append(large, waited)
		}
		runTime, turnaround := boundedTimes(job, outcome)
		metrics.Slowdown += turnaround / runTime
		metrics.Makespan = max(metrics.Makespan, outcome.Ended.Seconds())
		metrics.CPU += shareOf(job, capacity, cpuOf) * job.RunTime.Seconds()
		metrics.GPUs += shareOf(job, capacity, gpusOf) * job.RunTime.Seconds()
		metrics.Preemptions += outcome.Preemptions
	}
	metrics.Waits, metrics.Small, metrics.Large = waitsOf(all), waitsOf(small), waitsOf(large)
	metrics.Slowdown = ratio(metrics.Slowdown, float64(len(all)))
	metrics.CPU, metrics.GPUs = ratio(metrics.CPU, metrics.Makespan), ratio(metrics.GPUs, metrics.Makespan)
	metrics.People, metrics.Teams = users.owners(), teams.owners()
	metrics.UserFairness, metrics.TeamFairness = jainIndex(metrics.People), jainIndex(metrics.Teams)
	return metrics
}

func cpuOf(r schedule.Resources) int64    { return r.CPUMillis }
func memoryOf(r schedule.Resources) int64 { return r.MemoryBytes }
func gpusOf(r schedule.Resources) int64   { return r.GPUs }

// shareOf returns the fraction of one cluster resource that a job needs, or 0 if the cluster has none of it.
func shareOf(job replay.Job, capacity schedule.Resources, resource func(schedule.Resources) int64) float64 {
	var needs float64
	for _, g := range job.Groups {
		needs += float64(g.Count) * float64(resource(g.Each))
	}
	return ratio(needs, float64(resource(capacity)))
}

// boundedTimes returns a job's run time and turnaround time in seconds. Each is at least shortRun.
func boundedTimes(job replay.Job, outcome replay.Outcome) (runTime, turnaround float64) {
	return max(job.RunTime, shortRun).Seconds(), max(outcome.Ended-job.Submitted, shortRun).Seconds()
}

func ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

func quantile(sorted []float64, q float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[int(math.Ceil(q*float64(len(sorted))))-1]
}

// waitsOf summarizes waits, which it sorts in place.
func waitsOf(waits []float64) Waits {
	slices.Sort(waits)
	var sum float64
	for _, w := range waits {
		sum += w
	}
	return Waits{len(waits), ratio(sum, float64(len(waits))), quantile(waits, 0.5), quantile(waits, 0.95), quantile(waits, 1)}
}

// ownerTotals accumulates the totals of one owner.
type ownerTotals struct {
	jobs                        int
	demand, runTime, turnaround float64
	waits                       []float64
}

type totalsByOwner map[string]*ownerTotals

func (all totalsByOwner) add(name string, job replay.Job, size float64, outcome replay.Outcome) {
	if all[name] == nil {
		all[name] = new(ownerTotals)
	}
	t := all[name]
	t.jobs, t.demand = t.jobs+1, t.demand+size*job.RunTime.Seconds()
	if outcome.Done {
		runTime, turnaround := boundedTimes(job, outcome)
		t.runTime, t.turnaround, t.waits = t.runTime+runTime, t.turnaround+turnaround, append(t.waits, outcome.Waited.Seconds())
	}
}

func (all totalsByOwner) owners() (owners []Owner) {
	var demand float64
	for _, name := range slices.Sorted(maps.Keys(all)) {
		t := all[name]
		owners = append(owners, Owner{name, t.jobs, t.demand, waitsOf(t.waits), ratio(t.runTime, t.turnaround)})
		demand += t.demand
	}
	for i := range owners {
		owners[i].Demand = ratio(owners[i].Demand, demand)
	}
	slices.SortStableFunc(owners, func(a, b Owner) int { return cmp.Compare(b.Demand, a.Demand) })
	return owners
}

// jainIndex returns Jain's fairness index over the paces of the owners that ran at least one job.
func jainIndex(owners []Owner) float64 {
	var n, sum, squares float64
	for _, o := range owners {
		if o.Waits.Jobs > 0 {
			n, sum, squares = n+1, sum+o.Pace, squares+o.Pace*o.Pace
		}
	}
	return ratio(sum*sum, n*squares)
}
