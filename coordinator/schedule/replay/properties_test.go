package replay_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/schedule/replay"
)

// These tests check the queue's guarantees as properties of random clusters and workloads. The checks use only
// allocations and plans, not the queue's internals.

var (
	oneSeed  = flag.Uint64("seed", 0, "run only this seed")
	numSeeds = flag.Uint64("seeds", 10, "number of seeds for each property")
)

const gib = 1 << 30

func forSeeds(t *testing.T, property func(t *testing.T, w *scenario)) {
	first, last := uint64(1), *numSeeds
	if *oneSeed > 0 {
		first, last = *oneSeed, *oneSeed
	}
	if os.Getenv("WEIR_SOAK") != "" && *oneSeed == 0 {
		last *= 200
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
	w := &scenario{Rand: rand.New(rand.NewPCG(seed, 0))}
	w.Settings = &weirv1.QueueSettings{HalfLife: durationpb.New(time.Duration(1+w.IntN(600)) * time.Minute)}
	for i := range 2 + w.IntN(5) {
		r := schedule.Resources{CPUMillis: int64(4+4*w.IntN(2)) * 1000, MemoryBytes: int64(8+8*w.IntN(3)) * gib, GPUs: int64(4 * w.IntN(2))}
		w.Nodes, w.capacity = append(w.Nodes, schedule.Node{Name: fmt.Sprint("n", i), Capacity: r}), w.capacity.Plus(r)
	}
	return w
}

var teams = []string{"red", "green", "blue"}

// job returns a random job that runs for up to an hour and needs up to a few nodes.
func (w *scenario) job(submitted time.Duration) replay.Job {
	j := replay.Job{
		Team: teams[w.IntN(len(teams))], User: fmt.Sprint("p", w.IntN(5)), Submitted: submitted, RunTime: time.Duration(1+w.IntN(60)) * time.Minute,
		Groups: []replay.Group{{
			Role: weirv1.Role_ROLE_COMMAND, Count: 1 + w.IntN(2)*w.IntN(5),
			Each: schedule.Resources{CPUMillis: int64(1+w.IntN(4)) * 1000, MemoryBytes: int64(1+w.IntN(4)) * gib, GPUs: int64(w.IntN(2) * w.IntN(3))},
		}},
	}
	if j.Preemptible = w.IntN(3) == 0; j.Preemptible {
		j.Groups[0].Role = weirv1.Role_ROLE_WORKER
		j.Groups = append(j.Groups, replay.Group{Role: weirv1.Role_ROLE_PS, Count: 1 + w.IntN(2), Each: schedule.Resources{CPUMillis: 500, MemoryBytes: gib}})
	} else if w.IntN(10) == 0 {
		j.PerNode, j.WholeNodes = 1, w.IntN(2) == 0
	}
	if w.IntN(2) == 0 {
		j.Limit = j.RunTime * time.Duration(1+w.IntN(3))
	}
	return j
}

// fill submits jobs for the given number of hours, faster than the cluster can run them.
func (w *scenario) fill(hours int, change func(*replay.Job)) {
	for at := time.Duration(0); at < time.Duration(hours)*time.Hour; at += time.Duration(w.IntN(720)) * time.Second {
		j := w.job(at)
		change(&j)
		w.jobs = append(w.jobs, j)
	}
}

func (w *scenario) anyPriority(j *replay.Job) { j.Priority = weirv1.Priority(w.IntN(4)) }

func (w *scenario) run(t *testing.T) []replay.Outcome {
	t.Helper()
	setup, preemptions := w.Setup, 0
	setup.Watch = func(now time.Duration, plan *schedule.Plan, allocs map[int]*schedule.Allocation) {
		if *oneSeed > 0 {
			t.Log(now, describe(plan))
		}
		if preemptions += len(plan.Preemptions); preemptions > 10*len(w.jobs) {
			t.Fatal("gangs keep preempting each other")
		}
		if w.Watch != nil {
			w.Watch(now, plan, allocs)
		}
	}
	outcomes, err := replay.Run(t.Context(), setup, w.jobs)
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
	for _, w := range plan.Waiting {
		if r := w.Reservation; r != nil && r.For == w.Gang {
			lines += fmt.Sprintf("\n%s of %s/%s (tier %d, %v, pinned %t) needs %v and has %v from %v", w.Name, w.Team, w.User, w.Tier, w.Priority, w.Pinned, w.Needs(), r.Nodes, r.Start.Sub(time.Unix(0, 0)))
		}
	}
	return lines
}

// fitsAlone reports whether a job runs on the empty cluster.
func (w *scenario) fitsAlone(t *testing.T, j replay.Job) bool {
	alone := scenario{Setup: replay.Setup{Nodes: w.Nodes, Settings: w.Settings}, jobs: []replay.Job{j}}
	return alone.run(t)[0].Done
}

// sum returns the total resources and the number of the allocations that satisfy counts.
func sum(allocs map[int]*schedule.Allocation, counts func(*schedule.Allocation) bool) (all schedule.Resources, n int) {
	for _, h := range allocs {
		if counts(h) {
			for _, held := range h.Held {
				all = all.Plus(held.Resources)
			}
			n++
		}
	}
	return all, n
}

func TestAllJobsFinishWithoutOvercommit(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *scenario) {
		w.Handover, w.Restart = time.Duration(w.IntN(30))*time.Second, time.Duration(w.IntN(30))*time.Second
		w.Settings.NoBackfill, w.Settings.ByArrival = w.IntN(5) == 0, w.IntN(5) == 0
		w.fill(6, w.anyPriority)
		w.Watch = func(now time.Duration, plan *schedule.Plan, allocs map[int]*schedule.Allocation) {
			used := make(map[string]schedule.Resources)
			for i, h := range allocs {
				for _, held := range h.Held {
					used[held.Node] = used[held.Node].Plus(held.Resources)
				}
				if j := w.jobs[i]; j.PerNode == 1 && len(h.Held) != j.Groups[0].Count {
					t.Fatalf("at %v job %d has %d processes on %d nodes", now, i, j.Groups[0].Count, len(h.Held))
				}
			}
			for _, node := range w.Nodes {
				if !node.Capacity.Covers(used[node.Name]) {
					t.Fatalf("at %v node %s with capacity %v has %v allocated", now, node.Name, node.Capacity, used[node.Name])
				}
			}
			for _, p := range plan.Preemptions {
				if !w.jobs[replay.Index(p.Victim.Key)].Preemptible {
					t.Fatalf("at %v %s is preempted", now, p.Victim.Name)
				}
			}
			for i := range plan.Waiting {
				if plan.Reason(&plan.Waiting[i]) == "" {
					t.Fatalf("at %v %s waits without a reason", now, plan.Waiting[i].Name)
				}
			}
		}
		for i, outcome := range w.run(t) {
			if outcome.Done != w.fitsAlone(t, w.jobs[i]) {
				t.Errorf("job %d: outcome %+v differs from running it alone: %+v", i, outcome, w.jobs[i])
			}
		}
	})
}

// A large job competes with a steady stream of small jobs that have no past usage and, for half of the seeds, a higher
// priority.
func TestLargeJobDoesNotStarve(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *scenario) {
		const maxWait, longest = 2 * time.Hour, time.Hour
		w.Settings.Patience = durationpb.New(maxWait)
		w.Nodes, w.capacity = w.Nodes[:2], w.Nodes[0].Capacity.Plus(w.Nodes[1].Capacity)
		whole := replay.Job{
			Team: "red", User: "large", RunTime: time.Hour, PerNode: 1,
			Groups: []replay.Group{{Role: weirv1.Role_ROLE_COMMAND, Count: len(w.Nodes), Each: schedule.Resources{CPUMillis: 4000, MemoryBytes: 8 * gib}}},
		}
		w.jobs = append(w.jobs, whole, whole)
		w.jobs[1].Submitted = 90 * time.Minute
		outranked := w.IntN(2) == 0
		for at := time.Duration(0); at < 9*time.Hour; at += time.Duration(w.IntN(int(1800_000/w.capacity.CPUMillis)*3/2)) * time.Second {
			j := w.job(at)
			j.Team, j.User, j.Groups, j.PerNode, j.WholeNodes = fmt.Sprint("t", at), "p", j.Groups[:1], 0, false
			j.Groups[0].Count, j.Groups[0].Each = 1, schedule.Resources{CPUMillis: 1000, MemoryBytes: gib}
			if outranked {
				j.Priority = weirv1.Priority_PRIORITY_HIGH
			}
			w.jobs = append(w.jobs, j)
		}
		// Once overdue, it waits only for gangs that became overdue earlier. A backfilled job may have a limit of three
		// times the longest run time.
		if outcome := w.run(t)[1]; !outcome.Done || outcome.Waited > maxWait+4*longest {
			t.Errorf("the large job: %+v", outcome)
		}
	})
}

// A pinned head starts no later than its reservation. Priorities and quotas are equal, so nothing can move ahead of it.
func TestBackfillNeverMovesAReservedStart(t *testing.T) {
	backfilled := 0
	forSeeds(t, func(t *testing.T, w *scenario) {
		w.Settings.Patience = durationpb.New(1000 * time.Hour)
		w.fill(8, func(j *replay.Job) {
			j.Groups[0].Each.GPUs = 0 // Put all jobs in one class.
			if j.Limit == 0 && w.IntN(4) > 0 {
				j.Limit = j.RunTime
			}
		})
		promised := make(map[string]time.Duration)
		w.Watch = func(now time.Duration, plan *schedule.Plan, _ map[int]*schedule.Allocation) {
			for _, g := range plan.Started {
				if at, has := promised[g.Key]; has && now > at {
					t.Errorf("%s starts at %v, and was promised %v", g.Name, now, at)
				}
				delete(promised, g.Key)
			}
			for _, g := range plan.Waiting[:min(1, len(plan.Waiting))] {
				if _, has := promised[g.Key]; !has && g.Pinned && g.Cause == weirv1.WaitCause_WAIT_CAUSE_RESERVATION && !g.Reservation.Start.IsZero() {
					promised[g.Key] = g.Reservation.Start.Sub(time.Unix(0, 0))
				}
			}
			if slices.ContainsFunc(plan.Placements, func(p *weirv1.Placement) bool { return p.BackfilledFor != nil }) {
				backfilled++
			}
		}
		w.run(t)
	})
	if backfilled == 0 && *oneSeed == 0 {
		t.Error("nothing was ever backfilled")
	}
}

// Without time limits a reservation has no start time, but the head must still start exactly when it would without the
// later jobs.
func TestLaterWorkDoesNotDelayTheHead(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *scenario) {
		w.Settings.ByArrival, w.Nodes = true, w.Nodes[:1+w.IntN(len(w.Nodes))]
		for range 2 * len(w.Nodes) {
			j := w.job(0)
			j.Limit, j.Groups, j.PerNode, j.WholeNodes = 0, j.Groups[:1], 0, false
			j.Groups[0].Count, j.Groups[0].Each = 1, schedule.Resources{CPUMillis: int64(1+w.IntN(2)) * 1000, MemoryBytes: gib}
			w.jobs = append(w.jobs, j)
		}
		head := len(w.jobs)
		w.jobs = append(w.jobs, replay.Job{
			Submitted: time.Second, RunTime: time.Hour, PerNode: 1,
			Groups: []replay.Group{{Role: weirv1.Role_ROLE_COMMAND, Count: len(w.Nodes), Each: schedule.Resources{CPUMillis: 4000, MemoryBytes: 2 * gib}}},
		})
		alone := w.run(t)[head].Started
		for i := range 40 {
			j := w.job(time.Duration(2+30*i) * time.Second)
			j.Groups[0].Count = 1
			w.jobs = append(w.jobs, j)
		}
		if started := w.run(t)[head].Started; started != alone {
			t.Errorf("the head starts at %v, and without later work at %v", started, alone)
		}
	})
}

func TestLimitsAreEnforced(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *scenario) {
		ofUser := &weirv1.Amount{CpuMillis: new(uint64(4+w.IntN(12)) * 1000), Steps: new(uint64(1 + w.IntN(3)))}
		ofTeam := &weirv1.Amount{Gpus: new(uint64(w.IntN(5))), MemoryBytes: new(uint64(8+w.IntN(24)) * gib)}
		w.Settings.People = map[string]*weirv1.Allowance{schedule.Wildcard: {Limit: ofUser}}
		w.Settings.Teams = map[string]*weirv1.Allowance{"red": {Limit: ofTeam}}
		w.Handover = time.Minute
		w.fill(6, w.anyPriority)
		w.Watch = func(now time.Duration, _ *schedule.Plan, allocs map[int]*schedule.Allocation) {
			for _, one := range allocs {
				has, _ := sum(allocs, func(h *schedule.Allocation) bool { return h.User == one.User })
				_, steps := sum(allocs, func(h *schedule.Allocation) bool { return h.User == one.User && h.Preemptibility != schedule.Leaving })
				if has.CPUMillis > int64(*ofUser.CpuMillis) || steps > int(*ofUser.Steps) {
					t.Fatalf("at %v %s has %v in %d steps, with a limit of %v", now, one.User, has, steps, ofUser)
				}
			}
			if has, _ := sum(allocs, func(h *schedule.Allocation) bool { return h.Team == "red" }); has.GPUs > int64(*ofTeam.Gpus) || has.MemoryBytes > int64(*ofTeam.MemoryBytes) {
				t.Fatalf("at %v the team has %v, with a limit of %v", now, has, ofTeam)
			}
		}
		for i, outcome := range w.run(t) {
			if j := w.jobs[i]; !outcome.Done && !j.WholeNodes && w.fitsAlone(t, j) {
				t.Errorf("job %d is within its limits and never runs: %+v", i, j)
			}
		}
	})
}

// All processes have the same size, so free capacity is never too fragmented to use.
func TestQuotasAreGuaranteed(t *testing.T) {
	lent := 0
	forSeeds(t, func(t *testing.T, w *scenario) {
		quotas := map[string]int64{"red": w.capacity.CPUMillis / 2000 * 1000, "green": int64(w.IntN(int(w.capacity.CPUMillis/2000)+1)) * 1000}
		w.Settings.Teams = make(map[string]*weirv1.Allowance)
		for team, quota := range quotas {
			w.Settings.Teams[team] = &weirv1.Allowance{Quota: &weirv1.Amount{CpuMillis: new(uint64(quota))}}
		}
		w.fill(6, func(j *replay.Job) {
			w.anyPriority(j)
			j.Preemptible, j.Groups, j.PerNode, j.WholeNodes = w.IntN(2) == 0, j.Groups[:1], 0, false
			j.Groups[0].Each = schedule.Resources{CPUMillis: 1000, MemoryBytes: gib}
		})
		w.Watch = func(now time.Duration, plan *schedule.Plan, allocs map[int]*schedule.Allocation) {
			used := func(team string) int64 {
				has, _ := sum(allocs, func(h *schedule.Allocation) bool { return h.Team == team && h.Preemptibility != schedule.Leaving })
				return has.CPUMillis
			}
			for _, p := range plan.Preemptions {
				if team := p.Victim.Team; p.Why != schedule.WhyBackfilled && used(team) <= quotas[team] {
					t.Errorf("at %v %s is preempted within the quota of its team", now, p.Victim.Name)
				}
				if p.Why == schedule.WhyQuota {
					lent++
				}
			}
			if _, leaving := sum(allocs, func(h *schedule.Allocation) bool { return h.Preemptibility == schedule.Leaving }); leaving+len(plan.Started)+len(plan.Preemptions) > 0 {
				return // The queue has not settled yet.
			}
			passed := make(map[string]bool) // lines whose first gang was checked
			for _, g := range plan.Waiting {
				line := fmt.Sprint(g.Team, g.User, g.Priority)
				if !passed[line] && !g.Pinned && used(g.Team)+g.Needs().CPUMillis <= quotas[g.Team] && g.Tier != schedule.Guaranteed {
					t.Errorf("at %v %s of team %s is within the quota but not Guaranteed", now, g.Name, g.Team)
				}
				if passed[line] = true; g.Tier == schedule.Guaranteed {
					t.Fatalf("at %v %s waits within the quota of team %s: %s", now, g.Name, g.Team, plan.Reason(&g))
				}
			}
		}
		w.run(t)
	})
	if lent == 0 && *oneSeed == 0 {
		t.Error("no borrowed capacity was ever reclaimed")
	}
}

// Teams with a permanent backlog share the cluster in proportion to their weights, regardless of their numbers of users
// and jobs.
func TestSharesFollowWeights(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *scenario) {
		const span = 12 * time.Hour
		w.Settings.HalfLife, w.Nodes = durationpb.New(3*time.Hour), w.Nodes[:2]
		w.Settings.Teams = make(map[string]*weirv1.Allowance)
		all := 0.0
		for _, team := range teams {
			weight := float64(1 + w.IntN(3))
			w.Settings.Teams[team], all = &weirv1.Allowance{Weight: weight}, all+weight
			users := 1 + w.IntN(4)
			for i := range 130 + w.IntN(30) {
				w.jobs = append(w.jobs, replay.Job{
					Team: team, User: fmt.Sprint(team, i%users), RunTime: time.Duration(50+w.IntN(40)) * time.Minute,
					Groups: []replay.Group{{Role: weirv1.Role_ROLE_COMMAND, Count: 1, Each: schedule.Resources{CPUMillis: 1000, MemoryBytes: gib}}},
				})
			}
		}
		had, total := make(map[string]float64), 0.0
		for i, outcome := range w.run(t) {
			hours := (min(outcome.Ended, span) - min(outcome.Started, span)).Hours()
			had[w.jobs[i].Team], total = had[w.jobs[i].Team]+hours, total+hours
		}
		for _, team := range teams {
			// One job uses an eighth of the smallest cluster, so shares are accurate only to a few hundredths.
			if got, want := had[team]/total, w.Settings.Teams[team].Weight/all; got < want-0.08 || got > want+0.08 {
				t.Errorf("team %s got %.2f of the cluster, want %.2f", team, got, want)
			}
		}
	})
}

func TestReplayIsDeterministic(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *scenario) {
		w.Settings.Teams = map[string]*weirv1.Allowance{"red": {Quota: &weirv1.Amount{CpuMillis: new(uint64(4000))}}}
		w.fill(4, w.anyPriority)
		if !slices.Equal(w.run(t), w.run(t)) {
			t.Error("two replays differ")
		}
	})
}
