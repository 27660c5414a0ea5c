package schedule

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

var backlogTime = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func backlogQueue(t *testing.T, settings string, cores ...int64) *Queue {
	t.Helper()
	q, s := New(), new(weirv1.QueueSettings)
	if err := prototext.Unmarshal([]byte(settings), s); err != nil {
		t.Fatal(err)
	}
	q.Configure(s)
	var nodes []Node
	for n, count := range cores {
		nodes = append(nodes, Node{Name: fmt.Sprint("n", n), Capacity: Resources{CPUMillis: 1000 * count}})
	}
	q.SetNodes(nodes)
	return q
}

func backlogGang(index int, team, user string, cores int64) Gang {
	key := fmt.Sprint(index, "/s")
	return Gang{
		Key: key, Team: team, User: user, Since: backlogTime, Arrival: Arrival{Run: uint64(index)},
		Tasks: []Task{{TaskID: key, Role: weirv1.Role_ROLE_COMMAND, Resources: Resources{CPUMillis: 1000 * cores}}},
	}
}

func TestQuickPassStartsBehindAnyBacklog(t *testing.T) {
	for name, test := range map[string]struct {
		settings string
		change   func(i int, g *Gang)
	}{
		"one shape":          {"", func(int, *Gang) {}},
		"alternating shapes": {"", func(i int, g *Gang) { g.Tasks[0].Resources.CPUMillis -= int64(i % 10) }},
		"many time limits":   {"", func(i int, g *Gang) { g.TimeLimit = time.Hour + time.Duration(i) }},
		"many owners":        {"", func(i int, g *Gang) { g.Team, g.User = fmt.Sprint(i%3), fmt.Sprint(i%10) }},
		"too large":          {"", func(_ int, g *Gang) { g.Tasks[0].Resources.CPUMillis *= 2 }},
		"not yet due":        {"", func(_ int, g *Gang) { g.NotBefore = backlogTime.Add(time.Hour) }},
		"within a quota":     {`teams {key: "red" value {quota {cpu_millis: 40000}}}`, func(int, *Gang) {}},
		"over a limit":       {`people {key: "bob" value {limit {cpu_millis: 20000}}}`, func(_ int, g *Gang) { g.User = "bob" }},
	} {
		t.Run(name, func(t *testing.T) {
			var visited []int
			for _, backlog := range []int{1200, 30_000} {
				q := backlogQueue(t, "by_arrival: true "+test.settings, 16, 1)
				busy := Allocation{Key: "busy", Held: []NodeUsage{{"n0", Resources{CPUMillis: 16_000}}}}
				gangs := make([]Gang, backlog)
				for i := range gangs {
					gangs[i] = backlogGang(i, "red", "ann", 16)
					test.change(i, &gangs[i])
				}
				q.Put("", append(gangs, backlogGang(backlog, "red", "ann", 1)), []Allocation{busy})
				if plan := q.Pass(backlogTime, Quick); len(plan.Started) != 1 || !plan.Partial {
					t.Fatalf("behind %d gangs: %d started, partial %t; want 1 and a partial plan", backlog, len(plan.Started), plan.Partial)
				}
				considered := slices.DeleteFunc(slices.Clone(q.sources[""].entries), func(e *entry) bool { return e.seen != q.numPasses })
				visited = append(visited, len(considered))
			}
			if visited[0] != visited[1] || visited[0] > 100 {
				t.Errorf("the passes considered %v gangs, want the same small number", visited)
			}
		})
	}
}

// randomBacklog returns a busy cluster with a long queue. The capacity is a power of two, so that shares add exactly.
func randomBacklog(t *testing.T, seed uint64) *Queue {
	r := rand.New(rand.NewPCG(seed, 0))
	settings := ""
	for _, s := range []string{
		"by_arrival: true", "patience {seconds: 1}", `teams {key: "t0" value {quota {cpu_millis: 24000}}}`,
		`teams {key: "t1" value {weight: 2 limit {cpu_millis: 40000}}}`, `people {key: "u0" value {limit {cpu_millis: 30000}}}`,
		`people {key: "u1" value {weight: 3}}`,
	} {
		if r.IntN(3) == 0 {
			settings += s + " "
		}
	}
	q := backlogQueue(t, settings, 16, 16, 16, 8, 4, 4)
	teams, users := 1+r.IntN(3), 1+r.IntN(3)
	owner := func() (string, string) { return fmt.Sprint("t", r.IntN(teams)), fmt.Sprint("u", r.IntN(users)) }
	var allocs []Allocation
	for n := range 3 {
		al := Allocation{Key: fmt.Sprint("busy", n), Started: backlogTime, Held: []NodeUsage{{fmt.Sprint("n", n), Resources{CPUMillis: int64(8+r.IntN(8)) * 1000}}}}
		al.Team, al.User = owner()
		al.Preemptibility, al.Priority = [...]Preemptibility{UntilEnd, UntilEnd, UntilEnd, UntilPreempted, UntilNeeded}[r.IntN(5)], weirv1.Priority(r.IntN(4))
		if r.IntN(2) == 0 {
			al.Ends = backlogTime.Add(time.Hour)
		}
		allocs = append(allocs, al)
	}
	gangs := make([]Gang, 1100)
	for i := range gangs {
		team, user := owner()
		g := backlogGang(i, team, user, [...]int64{10, 12, 16, 16, 16, 17}[r.IntN(6)])
		if r.IntN(40) == 0 {
			g = backlogGang(i, team, user, 1+r.Int64N(4))
			g.Preemptible, g.TimeLimit = r.IntN(3) == 0, time.Duration(r.IntN(4))*25*time.Minute
		}
		switch r.IntN(200) {
		case 0:
			g.Priority = weirv1.Priority(r.IntN(4))
		case 1:
			g.NotBefore = backlogTime.Add(time.Second)
		case 2:
			g.Kind = Spare
		}
		gangs[i] = g
	}
	q.Put("busy", nil, allocs)
	for i := range gangs {
		q.Put(gangs[i].Key, gangs[i:i+1], nil)
	}
	return q
}

func decisions(plan *Plan) (starts, preemptions []string) {
	for _, p := range plan.Placements {
		starts = append(starts, fmt.Sprint(p.TaskId, " ", p.Node, p.BackfilledFor, p.Overdue, p.Guaranteed))
	}
	for _, p := range plan.Preemptions {
		preemptions = append(preemptions, p.Victim.Key+" for "+p.For.Key)
	}
	return starts, preemptions
}

// A quick pass may end after some starts, because another pass follows them. Up to there, it must agree with a full one.
func TestQuickPassDecidesLikeFullPass(t *testing.T) {
	isPrefix := func(a, b []string) bool { return len(a) <= len(b) && slices.Equal(a, b[:len(a)]) }
	numStarts := 0
	for seed := range uint64(100) {
		quick, full := randomBacklog(t, seed), randomBacklog(t, seed)
		for round := range 4 {
			now := backlogTime.Add(time.Duration(round) * time.Second)
			plan := quick.Pass(now, Quick)
			starts, preemptions := decisions(plan)
			wantStarts, wantPreemptions := decisions(full.Pass(now, Full))
			if !isPrefix(starts, wantStarts) || !isPrefix(preemptions, wantPreemptions) || (len(starts) == 0 && len(wantStarts) > 0) {
				t.Errorf("seed %d, round %d:\nquick: %q %q\nfull:  %q %q", seed, round, starts, preemptions, wantStarts, wantPreemptions)
				break
			}
			numStarts += len(starts)
			quick.Pass(now, Full)
			full.Pass(now, Full)
			for _, g := range plan.Started { // They finish at once, and gangs deeper in the queue compete for the capacity.
				quick.Put(g.Key, nil, nil)
				full.Put(g.Key, nil, nil)
			}
		}
	}
	if numStarts < 500 {
		t.Errorf("only %d gangs started, which shows little", numStarts)
	}
}
