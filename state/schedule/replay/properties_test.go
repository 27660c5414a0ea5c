package replay_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/schedule/replay"
)

// These tests check the queue's guarantees as properties of random clusters and workloads. The checks use only
// allocations and plans, not the queue's internals.

var (
	oneSeed  = flag.Uint64("seed", 0, "run only this seed")
	numSeeds = flag.Uint64("seeds", 10, "number of seeds for each property")
)

const gib = 1 << 30

func forSeeds(t *testing.T, property func(t *testing.T, s *scenario)) {
	t.Parallel()
	first, last := uint64(1), *numSeeds
	if *oneSeed > 0 {
		first, last = *oneSeed, *oneSeed
	}
	if soak.Enabled() && *oneSeed == 0 {
		last *= 30
	}
	for seed := first; seed <= last && !t.Failed(); seed++ {
		t.Run(fmt.Sprintf("-seed=%d", seed), func(t *testing.T) { property(t, newScenario(seed)) })
	}
}

// scenario is a random cluster with jobs.
type scenario struct {
	*rand.Rand
	replay.Setup
	jobs []replay.Job
	// capacity is the total of all nodes.
	capacity schedule.Resources
}

func newScenario(seed uint64) *scenario {
	s := &scenario{Rand: rand.New(rand.NewPCG(seed, 0))}
	s.Settings = &weirv1.QueueSettings{HalfLife: durationpb.New(time.Duration(1+s.IntN(600)) * time.Minute)}
	for i := range 2 + s.IntN(5) {
		r := schedule.Resources{CPUMillis: int64(4+4*s.IntN(2)) * 1000, MemoryBytes: int64(8+8*s.IntN(3)) * gib, GPUs: int64(4 * s.IntN(2))}
		s.Nodes, s.capacity = append(s.Nodes, schedule.Node{Name: fmt.Sprint("n", i), Capacity: r}), s.capacity.Plus(r)
	}
	return s
}

var teams = []string{"red", "green", "blue"}

// job returns a random job that runs for up to an hour and needs up to a few nodes.
func (s *scenario) job(submitted time.Duration) replay.Job {
	j := replay.Job{
		Team: teams[s.IntN(len(teams))], User: fmt.Sprint("p", s.IntN(5)), Submitted: submitted, RunTime: time.Duration(1+s.IntN(60)) * time.Minute,
		Groups: []replay.Group{{
			Role: weirv1.Role_ROLE_COMMAND, Count: 1 + s.IntN(2)*s.IntN(5),
			Each: schedule.Resources{CPUMillis: int64(1+s.IntN(4)) * 1000, MemoryBytes: int64(1+s.IntN(4)) * gib, GPUs: int64(s.IntN(2) * s.IntN(3))},
		}},
	}
	j.Preemptible = s.IntN(3) == 0
	if j.Preemptible {
		j.Groups[0].Role = weirv1.Role_ROLE_WORKER
		j.Groups = append(j.Groups, replay.Group{Role: weirv1.Role_ROLE_PS, Count: 1 + s.IntN(2), Each: schedule.Resources{CPUMillis: 500, MemoryBytes: gib}})
	} else if s.IntN(10) == 0 {
		j.PerNode, j.WholeNodes = 1, s.IntN(2) == 0
	}
	if s.IntN(2) == 0 {
		j.Limit = j.RunTime * time.Duration(1+s.IntN(3))
	}
	return j
}

// fill submits jobs for the given number of hours, faster than the cluster can run them.
func (s *scenario) fill(hours int, change func(*replay.Job)) {
	for at := time.Duration(0); at < time.Duration(hours)*time.Hour; at += time.Duration(s.IntN(720)) * time.Second {
		j := s.job(at)
		change(&j)
		s.jobs = append(s.jobs, j)
	}
}

func (s *scenario) anyPriority(j *replay.Job) { j.Priority = weirv1.Priority(s.IntN(4)) }

func (s *scenario) run(t *testing.T) []replay.Outcome {
	t.Helper()
	setup, preemptions := s.Setup, 0
	setup.Watch = func(now time.Duration, plan *schedule.Plan, allocs map[int]*schedule.Allocation) {
		if *oneSeed > 0 {
			t.Log(now, describe(plan))
		}
		preemptions += len(plan.Preemptions)
		if preemptions > 10*len(s.jobs) {
			t.Fatal("gangs keep preempting each other")
		}
		if s.Watch != nil {
			s.Watch(now, plan, allocs)
		}
	}
	outcomes, err := replay.Run(t.Context(), setup, s.jobs)
	if err != nil {
		t.Fatal(err)
	}
	return outcomes
}

// describe lists the starts, preemptions and reservations of a plan.
func describe(plan *schedule.Plan) (lines string) {
	for _, g := range plan.Started {
		lines += fmt.Sprintf("\n%s of %s/%s starts: %v, %v, for %v", g.Name, g.Team, g.User, g.Priority, g.Needs(), g.TimeLimit)
	}
	for _, p := range plan.Preemptions {
		lines += fmt.Sprintf("\n%s is preempted for %s: %s", p.Victim.Name, p.For.Name, p.Reason())
	}
	for _, waiting := range plan.Waiting {
		if r := waiting.Reservation; r != nil && r.For == waiting.Gang {
			lines += fmt.Sprintf("\n%s of %s/%s (tier %d, %v, pinned %t) needs %v and has %v from %v", waiting.Name, waiting.Team, waiting.User, waiting.Tier, waiting.Priority, waiting.Pinned, waiting.Needs(), r.Nodes, r.Start.Sub(time.Unix(0, 0)))
		}
	}
	return lines
}

// fitsAlone reports whether a job runs on the empty cluster.
func (s *scenario) fitsAlone(t *testing.T, j replay.Job) bool {
	alone := scenario{Setup: replay.Setup{Nodes: s.Nodes, Settings: s.Settings}, jobs: []replay.Job{j}}
	return alone.run(t)[0].Done
}

// sum returns the total resources and the number of the allocations that satisfy counts.
func sum(allocs map[int]*schedule.Allocation, counts func(*schedule.Allocation) bool) (all schedule.Resources, n int) {
	for _, alloc := range allocs {
		if counts(alloc) {
			for _, held := range alloc.Held {
				all = all.Plus(held.Resources)
			}
			n++
		}
	}
	return all, n
}

func TestAllJobsFinishWithoutOvercommit(t *testing.T) {
	forSeeds(t, func(t *testing.T, s *scenario) {
		s.Handover, s.Restart = time.Duration(s.IntN(30))*time.Second, time.Duration(s.IntN(30))*time.Second
		s.Settings.NoBackfill, s.Settings.ByArrival = s.IntN(5) == 0, s.IntN(5) == 0
		s.fill(6, s.anyPriority)
		s.Watch = func(now time.Duration, plan *schedule.Plan, allocs map[int]*schedule.Allocation) {
			used := make(map[string]schedule.Resources)
			for i, alloc := range allocs {
				for _, held := range alloc.Held {
					used[held.Node] = used[held.Node].Plus(held.Resources)
				}
				if j := s.jobs[i]; j.PerNode == 1 && len(alloc.Held) != j.Groups[0].Count {
					t.Fatalf("at %v job %d has %d processes on %d nodes", now, i, j.Groups[0].Count, len(alloc.Held))
				}
			}
			for _, node := range s.Nodes {
				if !node.Capacity.Covers(used[node.Name]) {
					t.Fatalf("at %v node %s with capacity %v has %v allocated", now, node.Name, node.Capacity, used[node.Name])
				}
			}
			for _, p := range plan.Preemptions {
				if !s.jobs[replay.Index(p.Victim.Key)].Preemptible {
					t.Fatalf("at %v %s is preempted", now, p.Victim.Name)
				}
			}
			for i := range plan.Waiting {
				if plan.Reason(&plan.Waiting[i]) == "" {
					t.Fatalf("at %v %s waits without a reason", now, plan.Waiting[i].Name)
				}
			}
		}
		for i, outcome := range s.run(t) {
			if outcome.Done != s.fitsAlone(t, s.jobs[i]) {
				t.Errorf("job %d: outcome %+v differs from running it alone: %+v", i, outcome, s.jobs[i])
			}
		}
	})
}

// A large job competes with a steady stream of small jobs that have no past usage and, for half of the seeds, a higher
// priority.
func TestLargeJobDoesNotStarve(t *testing.T) {
	forSeeds(t, func(t *testing.T, s *scenario) {
		const maxWait, longest = 2 * time.Hour, time.Hour
		s.Settings.Patience = durationpb.New(maxWait)
		s.Nodes, s.capacity = s.Nodes[:2], s.Nodes[0].Capacity.Plus(s.Nodes[1].Capacity)
		largeJob := replay.Job{
			Team: "red", User: "large", RunTime: time.Hour, PerNode: 1,
			Groups: []replay.Group{{Role: weirv1.Role_ROLE_COMMAND, Count: len(s.Nodes), Each: schedule.Resources{CPUMillis: 4000, MemoryBytes: 8 * gib}}},
		}
		s.jobs = append(s.jobs, largeJob, largeJob)
		s.jobs[1].Submitted = 90 * time.Minute
		outranked := s.IntN(2) == 0
		for at := time.Duration(0); at < 9*time.Hour; at += time.Duration(s.IntN(int(1800_000/s.capacity.CPUMillis)*3/2)) * time.Second {
			j := s.job(at)
			j.Team, j.User, j.Groups, j.PerNode, j.WholeNodes = fmt.Sprint("t", at), "p", j.Groups[:1], 0, false
			j.Groups[0].Count, j.Groups[0].Each = 1, schedule.Resources{CPUMillis: 1000, MemoryBytes: gib}
			if outranked {
				j.Priority = weirv1.Priority_PRIORITY_HIGH
			}
			s.jobs = append(s.jobs, j)
		}
		// Once overdue, it waits only for gangs that became overdue earlier. A backfilled job may have a limit of three
		// times the longest run time.
		var previousStart time.Duration
		for i, outcome := range s.run(t)[:2] {
			front := max(s.jobs[i].Submitted, previousStart) // Only the first gang of a line ages (QU3).
			if !outcome.Done || outcome.Started-front > maxWait+4*longest {
				t.Errorf("large job %d, first in its line since %v: %+v", i, front, outcome)
			}
			previousStart = outcome.Started
		}
	})
}

// A pinned head starts no later than its reservation. Priorities and quotas are equal, so nothing can move ahead of it.
func TestBackfillNeverMovesAReservedStart(t *testing.T) {
	backfilled := 0
	forSeeds(t, func(t *testing.T, s *scenario) {
		s.Settings.Patience = durationpb.New(1000 * time.Hour)
		s.fill(8, func(j *replay.Job) {
			j.Groups[0].Each.GPUs = 0 // Put all jobs in one class.
			if j.Limit == 0 && s.IntN(4) > 0 {
				j.Limit = j.RunTime
			}
		})
		reservedStart := make(map[string]time.Duration)
		s.Watch = func(now time.Duration, plan *schedule.Plan, _ map[int]*schedule.Allocation) {
			for _, g := range plan.Started {
				if at, ok := reservedStart[g.Key]; ok && now > at {
					t.Errorf("%s starts at %v, and was promised %v", g.Name, now, at)
				}
				delete(reservedStart, g.Key)
			}
			for _, g := range plan.Waiting[:min(1, len(plan.Waiting))] {
				if _, ok := reservedStart[g.Key]; !ok && g.Pinned && g.Cause == weirv1.WaitCause_WAIT_CAUSE_RESERVATION && !g.Reservation.Start.IsZero() {
					reservedStart[g.Key] = g.Reservation.Start.Sub(time.Unix(0, 0))
				}
			}
			if slices.ContainsFunc(plan.Placements, func(p *weirv1.Placement) bool { return p.BackfilledFor != nil }) {
				backfilled++
			}
		}
		s.run(t)
	})
	if backfilled == 0 && *oneSeed == 0 {
		t.Error("nothing was ever backfilled")
	}
}

// Without time limits a reservation has no start time, but the head must still start exactly when it would without the
// later jobs.
func TestLaterWorkDoesNotDelayTheHead(t *testing.T) {
	forSeeds(t, func(t *testing.T, s *scenario) {
		s.Settings.ByArrival, s.Nodes = true, s.Nodes[:1+s.IntN(len(s.Nodes))]
		for range 2 * len(s.Nodes) {
			j := s.job(0)
			j.Limit, j.Groups, j.PerNode, j.WholeNodes = 0, j.Groups[:1], 0, false
			j.Groups[0].Count, j.Groups[0].Each = 1, schedule.Resources{CPUMillis: int64(1+s.IntN(2)) * 1000, MemoryBytes: gib}
			s.jobs = append(s.jobs, j)
		}
		head := len(s.jobs)
		s.jobs = append(s.jobs, replay.Job{
			Submitted: time.Second, RunTime: time.Hour, PerNode: 1,
			Groups: []replay.Group{{Role: weirv1.Role_ROLE_COMMAND, Count: len(s.Nodes), Each: schedule.Resources{CPUMillis: 4000, MemoryBytes: 2 * gib}}},
		})
		baselineStart := s.run(t)[head].Started
		for i := range 40 {
			j := s.job(time.Duration(2+30*i) * time.Second)
			j.Groups[0].Count = 1
			s.jobs = append(s.jobs, j)
		}
		if started := s.run(t)[head].Started; started != baselineStart {
			t.Errorf("the head starts at %v, and without later work at %v", started, baselineStart)
		}
	})
}

func TestLimitsAreEnforced(t *testing.T) {
	forSeeds(t, func(t *testing.T, s *scenario) {
		ofUser := &weirv1.Amount{CpuMillis: new(uint64(4+s.IntN(12)) * 1000), Steps: new(uint64(1 + s.IntN(3)))}
		ofTeam := &weirv1.Amount{Gpus: new(uint64(s.IntN(5))), MemoryBytes: new(uint64(8+s.IntN(24)) * gib)}
		s.Settings.People = map[string]*weirv1.Allowance{schedule.Wildcard: {Limit: ofUser}}
		s.Settings.Teams = map[string]*weirv1.Allowance{"red": {Limit: ofTeam}}
		s.Handover = time.Minute
		s.fill(6, s.anyPriority)
		s.Watch = func(now time.Duration, _ *schedule.Plan, allocs map[int]*schedule.Allocation) {
			for _, current := range allocs {
				used, _ := sum(allocs, func(alloc *schedule.Allocation) bool { return alloc.User == current.User })
				_, steps := sum(allocs, func(alloc *schedule.Allocation) bool {
					return alloc.User == current.User && alloc.Preemptibility != schedule.Leaving
				})
				if used.CPUMillis > int64(*ofUser.CpuMillis) || steps > int(*ofUser.Steps) {
					t.Fatalf("at %v %s has %v in %d steps, with a limit of %v", now, current.User, used, steps, ofUser)
				}
			}
			if used, _ := sum(allocs, func(alloc *schedule.Allocation) bool { return alloc.Team == "red" }); used.GPUs > int64(*ofTeam.Gpus) || used.MemoryBytes > int64(*ofTeam.MemoryBytes) {
				t.Fatalf("at %v the team has %v, with a limit of %v", now, used, ofTeam)
			}
		}
		for i, outcome := range s.run(t) {
			if j := s.jobs[i]; !outcome.Done && !j.WholeNodes && s.fitsAlone(t, j) {
				t.Errorf("job %d is within its limits and never runs: %+v", i, j)
			}
		}
	})
}

// All processes have the same size, so free capacity is never too fragmented to use.
func TestQuotasAreGuaranteed(t *testing.T) {
	lent := 0
	forSeeds(t, func(t *testing.T, s *scenario) {
		quotas := map[string]int64{"red": s.capacity.CPUMillis / 2000 * 1000, "green": int64(s.IntN(int(s.capacity.CPUMillis/2000)+1)) * 1000}
		s.Settings.Teams = make(map[string]*weirv1.Allowance)
		for team, quota := range quotas {
			s.Settings.Teams[team] = &weirv1.Allowance{Quota: &weirv1.Amount{CpuMillis: new(uint64(quota))}}
		}
		s.fill(6, func(j *replay.Job) {
			s.anyPriority(j)
			j.Preemptible, j.Groups, j.PerNode, j.WholeNodes = s.IntN(2) == 0, j.Groups[:1], 0, false
			j.Groups[0].Each = schedule.Resources{CPUMillis: 1000, MemoryBytes: gib}
		})
		s.Watch = func(now time.Duration, plan *schedule.Plan, allocs map[int]*schedule.Allocation) {
			used := func(team string) int64 {
				used, _ := sum(allocs, func(alloc *schedule.Allocation) bool {
					return alloc.Team == team && alloc.Preemptibility != schedule.Leaving
				})
				return used.CPUMillis
			}
			for _, p := range plan.Preemptions {
				if team := p.Victim.Team; p.Why != schedule.WhyBackfilled && used(team) <= quotas[team] {
					t.Errorf("at %v %s is preempted within the quota of its team", now, p.Victim.Name)
				}
				if p.Why == schedule.WhyQuota {
					lent++
				}
			}
			if _, leaving := sum(allocs, func(alloc *schedule.Allocation) bool { return alloc.Preemptibility == schedule.Leaving }); leaving+len(plan.Started)+len(plan.Preemptions) > 0 {
				return // The queue has not settled yet.
			}
			checked := make(map[string]bool) // lines whose first gang was checked
			for _, g := range plan.Waiting {
				line := fmt.Sprint(g.Team, g.User, g.Priority)
				if !checked[line] && !g.Pinned && used(g.Team)+g.Needs().CPUMillis <= quotas[g.Team] && g.Tier != schedule.Guaranteed {
					t.Errorf("at %v %s of team %s is within the quota but not Guaranteed", now, g.Name, g.Team)
				}
				checked[line] = true
				if g.Tier == schedule.Guaranteed {
					t.Fatalf("at %v %s waits within the quota of team %s: %s", now, g.Name, g.Team, plan.Reason(&g))
				}
			}
		}
		s.run(t)
	})
	if lent == 0 && *oneSeed == 0 {
		t.Error("no borrowed capacity was ever reclaimed")
	}
}

// Teams with a permanent backlog share the cluster in proportion to their weights, regardless of their numbers of users
// and jobs.
func TestSharesFollowWeights(t *testing.T) {
	forSeeds(t, func(t *testing.T, s *scenario) {
		const span = 12 * time.Hour
		s.Settings.HalfLife, s.Nodes = durationpb.New(3*time.Hour), s.Nodes[:2]
		s.Settings.Teams = make(map[string]*weirv1.Allowance)
		all := 0.0
		for _, team := range teams {
			weight := float64(1 + s.IntN(3))
			s.Settings.Teams[team], all = &weirv1.Allowance{Weight: weight}, all+weight
			users := 1 + s.IntN(4)
			for i := range 130 + s.IntN(30) {
				s.jobs = append(s.jobs, replay.Job{
					Team: team, User: fmt.Sprint(team, i%users), RunTime: time.Duration(50+s.IntN(40)) * time.Minute,
					Groups: []replay.Group{{Role: weirv1.Role_ROLE_COMMAND, Count: 1, Each: schedule.Resources{CPUMillis: 1000, MemoryBytes: gib}}},
				})
			}
		}
		usage, total := make(map[string]float64), 0.0
		for i, outcome := range s.run(t) {
			hours := (min(outcome.Ended, span) - min(outcome.Started, span)).Hours()
			usage[s.jobs[i].Team], total = usage[s.jobs[i].Team]+hours, total+hours
		}
		for _, team := range teams {
			// One job uses an eighth of the smallest cluster, so shares are accurate only to a few hundredths.
			if got, want := usage[team]/total, s.Settings.Teams[team].Weight/all; got < want-0.08 || got > want+0.08 {
				t.Errorf("team %s got %.2f of the cluster, want %.2f", team, got, want)
			}
		}
	})
}

func TestReplayIsDeterministic(t *testing.T) {
	forSeeds(t, func(t *testing.T, s *scenario) {
		s.Settings.Teams = map[string]*weirv1.Allowance{"red": {Quota: &weirv1.Amount{CpuMillis: new(uint64(4000))}}}
		s.fill(4, s.anyPriority)
		if !slices.Equal(s.run(t), s.run(t)) {
			t.Error("two replays differ")
		}
	})
}
