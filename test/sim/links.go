package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/linkfail"
	"github.com/weir-ml/weir/state/stateview"
)

// route is one direction between two nodes.
type route struct{ from, to string }

// planLinks draws one-way link failures for one seed in three. It has its own random stream, so the other faults of a
// seed do not depend on it.
func planLinks(seed uint64) (faults []fault) {
	random := rand.New(rand.NewPCG(seed, 3))
	if random.IntN(3) > 0 {
		return nil
	}
	for _, f := range plan(random, 1+random.IntN(4)) {
		f.kind = oneWay
		f.duration = time.Duration(1+random.IntN(60)) * time.Millisecond
		faults = append(faults, f)
	}
	return faults
}

// planSlowLinks draws congestion and black holes for one seed in four, from another random stream.
func planSlowLinks(seed uint64) (faults []fault) {
	random := rand.New(rand.NewPCG(seed, 4))
	if random.IntN(4) > 0 {
		return nil
	}
	for _, f := range plan(random, 1+random.IntN(3)) {
		f.kind = []kind{congestion, congestion, blackHole}[random.IntN(3)]
		f.duration = time.Duration(5+random.IntN(60)) * time.Millisecond
		faults = append(faults, f)
	}
	return faults
}

// failLink keeps the node of p from receiving anything from another node of the job. Both nodes still reach the leader.
func (w *world) failLink(f fault, p *process) {
	others := slices.DeleteFunc(slices.Clone(w.control.members()), func(other *process) bool {
		return other.node == p.node || (f.peer != "" && other.id != f.peer)
	})
	if len(others) == 0 {
		return
	}
	r := route{others[f.nth%len(others)].node, p.node}
	w.tracef("%s receives nothing from %s for %v (%v)", r.to, r.from, f.duration, f.at)
	w.down[r] = max(w.down[r], w.now+f.duration)
	w.after(f.duration, func() { w.tracef("%s receives from %s again at version %d", r.to, r.from, w.control.progress) })
}

// routeAround proposes the verdict of the real decision code after a delay, in which the state may change. Sometimes it
// also proposes the opposite verdict, as a leader with an outdated view would. The state machine must withstand both.
func (c *control) routeAround() {
	watched, _ := stateview.TrainingStatusOf(c.machine, trainingName)
	v := c.failedLinks.Decide(watched.Processes(func(task string) bool {
		p := c.member(task)
		return p != nil && !p.dead && p.frozen == 0
	}), c.time())
	if v.Action == linkfail.None {
		return
	}
	if v.Action != linkfail.Wait {
		c.after(c.delay(), func() { c.applyVerdict(v) })
	}
	if !c.noJitter && c.random.IntN(4) == 0 {
		c.after(c.delay(), func() {
			c.applyVerdict(linkfail.Verdict{Action: linkfail.SetAside, Process: v.Peer, Peer: v.Process})
		})
	}
}

func (c *control) applyVerdict(v linkfail.Verdict) {
	p := c.member(v.Process.ID)
	if p == nil || c.late[p.id] {
		return
	}
	if v.Action == linkfail.Replace {
		c.remove(p)
		p.kill()
		c.propose(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: &weirv1.TaskStatus{
			TaskId: p.id, State: weirv1.TaskState_TASK_STATE_LOST,
			Exit: &weirv1.Exit{FailedLink: []string{v.Process.Node, v.Peer.Node}},
		}}}, "%s is replaced: its link to %s has failed", p.id, v.Peer.ID)
	} else {
		violation := c.checkSetAside(p.id, v.Peer.ID)
		entry := c.lateEntry(p, "has a failed link")
		entry.GetLate().Peer = v.Peer.ID
		c.late[p.id] = true
		if !c.propose(entry, "%s is set aside: its link to %s has failed", p.id, v.Peer.ID) {
			delete(c.late, p.id)
			return
		}
		if violation != "" {
			c.violate("%s is set aside for a failed link, although %s", p.id, violation)
		}
	}
	c.reroutes++
	c.failedLinks.Applied(v, c.time())
}

// checkSetAside checks the invariant for failed links (rule L7): only one end is set aside, and never the last copy of a
// partition. It describes the violation that setting the task aside would cause now, or returns "" if there would be
// none.
func (c *control) checkSetAside(task, peer string) string {
	if c.late[peer] {
		return fmt.Sprintf("%s, at the other end, is set aside too", peer)
	}
	for p, copies := range c.copies {
		standsIn := func(other string) bool { return other != task && c.member(other) != nil && !c.late[other] }
		if slices.Contains(copies.Listed, task) && !slices.ContainsFunc(copies.Listed, standsIn) {
			return fmt.Sprintf("it holds the last copy of partition %d", p)
		}
	}
	return ""
}

// member returns the process of a task that has joined and is still desired, or nil.
func (c *control) member(task string) *process {
	if i := slices.IndexFunc(c.tasks, func(p *process) bool { return p.id == task }); i >= 0 {
		return c.tasks[i]
	}
	return nil
}
