package sim

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/linkfail"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// control is the control plane as processes of a training see it. The state machine is that of the coordinators; around it stands a leader that
// proposes entries, places processes and asks those that are silent. Reports reach it late, and what it says reaches each process by itself, late
// and in any order.
type control struct {
	*world
	leader  *process // frozen while there is no quorum
	machine *state.Machine
	index   uint64
	gang    *training.Gang
	copies  []training.Copies // as the log has them
	lineage uint32
	late    map[string]bool // processes that did not answer
	tasks   []*process      // that have joined and are wanted, in the order of their start
	starts  map[string]bool // those that were placed and have not joined
	alarm   time.Duration   // when something is to be placed again
	drained string          // a node that is to be empty; at most one
	numbers [2]uint32       // of workers and servers that are wanted

	committed uint64 // newest checkpoint
	restored  uint64 // version with which the lineage began
	saved     map[uint64]*checkpoint
	parts     map[[2]uint64]map[int]*part // by lineage and version

	progress uint64 // newest version of which it has heard
	since    time.Duration

	failedLinks linkfail.Tracker
}

// slower is how much longer everything takes in the control plane's own time: it waits for seconds where these trainings make a step in a
// millisecond.
const slower = 1000

const trainingName = "A/train"

func newControl(w *world, workers uint32) *control {
	return &control{
		world: w, leader: &process{world: w}, machine: state.New(), copies: make([]training.Copies, w.model.partitions), late: make(map[string]bool), starts: make(map[string]bool),
		saved: make(map[uint64]*checkpoint), parts: make(map[[2]uint64]map[int]*part), numbers: [2]uint32{workers, 3},
	}
}

// begin submits the training to a cluster of four nodes. Without a number of copies the state machine chooses it.
func (c *control) begin(copies int) {
	for i := range 4 {
		c.propose(&weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: &weirv1.Node{
			Name: fmt.Sprint("n", i), Capacity: &weirv1.Resources{CpuMillis: 8000, MemoryBytes: 8 << 30},
		}}}, "")
	}
	config := fmt.Sprintf(`{"replicas": %d, "partitions": %d}`, c.model.replicas, c.model.partitions)
	if copies > 0 {
		config = fmt.Sprintf(`{"replicas": %d, "partitions": %d, "copies": %d}`, c.model.replicas, c.model.partitions, copies)
	}
	group := func(role weirv1.Role, count uint32) *weirv1.TaskGroup {
		return &weirv1.TaskGroup{Role: role, Count: count, Resources: &weirv1.Resources{CpuMillis: 500, MemoryBytes: 1 << 28}}
	}
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: &weirv1.Run{
		Id: "A", State: weirv1.RunState_RUN_STATE_PENDING, Steps: []*weirv1.Step{{
			Name: "train", Operator: "train", State: weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1, MaxRestarts: 1000,
			Config: config,
			Groups: []*weirv1.TaskGroup{group(weirv1.Role_ROLE_WORKER, c.numbers[0]), group(weirv1.Role_ROLE_PS, c.numbers[1])},
		}},
	}}}, "the training is submitted")
}

// after plans something that the leader does, as soon as there is a quorum.
func (c *control) after(d time.Duration, do func()) { c.leader.later(d, do) }

// hear brings a report to the log. Some come twice: their senders did not hear that they had arrived.
func (c *control) hear(report func()) {
	c.after(c.delay(), report)
	if !c.calm && c.random.IntN(10) == 0 {
		c.after(c.some(0, 5*time.Millisecond), report)
	}
}

// time is that of the coordinators.
func (c *control) time() time.Time { return time.Unix(0, 0).Add(c.now * slower).UTC() }

// propose writes an entry, and does what follows from it. A refused one is told only if it has a name.
func (c *control) propose(entry *weirv1.Entry, format string, args ...any) bool {
	c.index++
	entry.Format, entry.Time = state.Format, timestamppb.New(c.time())
	c.reach(beforeEntry, nil)
	if result := c.machine.Apply(c.index, entry); result.Err != nil {
		return false
	}
	if format != "" {
		c.say("entry %d: %s", c.index, fmt.Sprintf(format, args...))
	}
	c.follow()
	c.reach(afterEntry, nil)
	return true
}

// follow does what the leader does after each entry.
func (c *control) follow() {
	run, err := c.machine.FindRun("A")
	if err != nil {
		return // It was not submitted yet.
	}
	if run.EndedAt != nil {
		c.violate("a healthy training ends: %v", run.Failure)
		return
	}
	// The assignment of a preempted training has no members, so no process hears of it.
	if a := run.Steps[0].Assignment; len(a.GetServers()) > 0 && (c.gang == nil || training.Newer(a, c.gang.Assignment)) {
		c.assign(training.GangOf(a))
	}
	if yield := run.Steps[0].Yield; yield != nil {
		c.askToYield(yield.Until.AsTime())
	}
	c.place()
	c.dismiss()
}

// assign tells everybody who carries what.
func (c *control) assign(g *training.Gang) {
	if g.GetLineage() != c.lineage {
		if c.lineage > 0 {
			c.say("  all partitions go back to version %d", g.GetRestore().GetVersion())
			c.rollbacks++
			c.goesBack()
			c.checker.reset(c.model)
		}
		c.lineage, c.restored = g.GetLineage(), g.GetRestore().GetVersion()
	}
	for p := range g.Partitions {
		if !g.Partitions[p].Same(&c.copies[p]) {
			c.say("  partition %d: %s", p, describe(&g.Partitions[p]))
		}
	}
	c.gang, c.copies = g, g.Partitions
	for _, p := range c.tasks {
		c.tell(p)
	}
}

// tell brings the newest assignment to a process.
func (c *control) tell(p *process) {
	g := c.gang
	if g == nil {
		return
	}
	if s := c.servers[p.id]; s != nil {
		s.later(c.delay(), func() { s.assign(g) })
	} else if w := c.workers[p.id]; w != nil {
		w.later(c.delay(), func() { w.assign(g) })
	}
}

func describe(c *training.Copies) string {
	text := fmt.Sprint(c.Listed)
	if c.Joining != "" {
		text += " and soon " + c.Joining
	}
	return text
}

// place finds nodes for processes that wait, and for successors of those whose node is drained.
func (c *control) place() {
	gangs, later := c.machine.Waiting(c.time())
	deserted, again := c.machine.Deserted(c.time(), func(string) bool { return true })
	if later.IsZero() || !again.IsZero() && again.Before(later) {
		later = again
	}
	if at := time.Duration(later.UnixNano())/slower + time.Microsecond; !later.IsZero() && (c.alarm <= c.now || at < c.alarm) {
		c.alarm = at
		c.after(max(at-c.now, 0), c.place)
	}
	gangs = append(deserted, gangs...)
	if len(gangs) == 0 {
		return
	}
	plan := schedule.Make(c.machine.Room(), gangs)
	if len(plan.Placements) == 0 {
		return
	}
	for _, p := range plan.Placements {
		if c.starts[p.TaskId] {
			return
		}
	}
	for _, p := range plan.Placements {
		c.starts[p.TaskId] = true
		c.after(c.startTime(), func() { c.start(p.TaskId, p.Node) })
	}
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Placements{Placements: &weirv1.Placements{Placements: plan.Placements}}}, "")
}

// start begins a process, which joins.
func (c *control) start(task, node string) {
	delete(c.starts, task)
	if _, err := c.machine.Task(task); err != nil {
		return // It is not wanted any more.
	}
	id, err := state.ParseTaskID(task)
	if err != nil {
		panic(err)
	}
	if id.Role == weirv1.Role_ROLE_PS {
		c.tasks = append(c.tasks, c.newServer(task, node).process)
	} else {
		c.tasks = append(c.tasks, c.newWorker(task, node).process)
	}
	p := c.tasks[len(c.tasks)-1]
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_TaskJoined{TaskJoined: &weirv1.TaskHello{
		TaskId: task, Address: task, CpuClass: "avx2", Copies: true,
	}}}, "%s joins on %s", task, node)
	c.tell(p)
}

// dismiss ends processes that are not wanted any more.
func (c *control) dismiss() {
	if len(c.tasks) == 0 {
		return
	}
	wanted := make(map[string]bool)
	for _, spec := range c.machine.Desired() {
		wanted[spec.TaskId] = true
	}
	for _, p := range slices.Clone(c.tasks) {
		if wanted[p.id] {
			continue
		}
		c.leave(p)
		c.say("%s is told to stop", p.id)
		c.after(c.delay(), func() {
			p.kill()
			c.propose(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: &weirv1.TaskStatus{
				TaskId: p.id, State: weirv1.TaskState_TASK_STATE_ENDED, Pid: 7,
			}}}, "")
		})
	}
}

func (c *control) leave(p *process) {
	c.tasks = slices.DeleteFunc(c.tasks, func(other *process) bool { return other == p })
	delete(c.late, p.id)
}

// report takes the word of a primary that a copy has everything, or that it cannot follow.
func (c *control) report(p int, fence wire.Fence, e server.Event) {
	news := "%s has joined partition %d"
	if e.Kind == server.Lost {
		news = "%s has lost partition %d"
	}
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Copy{Copy: &weirv1.CopyReport{
		Training: trainingName, Lineage: c.lineage, Partition: uint32(p), Fence: &weirv1.Fence{Incarnation: fence.Incarnation, Index: fence.Index},
		TaskId: e.Task, Lost: e.Reason, Full: e.Full,
	}}}, news, e.Task, p)
}

// lost takes out a process that has ended.
func (c *control) lost(p *process) {
	if !slices.Contains(c.tasks, p) {
		return
	}
	c.leave(p)
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: &weirv1.TaskStatus{
		TaskId: p.id, State: weirv1.TaskState_TASK_STATE_LOST, Pid: 7, Exit: &weirv1.Exit{Code: int32(c.index)},
	}}}, "%s is lost", p.id)
}

// verdict takes what a server says about a gradient: that the training cannot go on.
func (c *control) verdict(task string, p int, fence wire.Fence, err error) {
	failure := &weirv1.TaskFailure{
		Message: err.Error(), Permanent: true, Partition: new(uint32), Fence: &weirv1.Fence{Incarnation: fence.Incarnation, Index: fence.Index},
	}
	*failure.Partition = uint32(p)
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Delivery{Delivery: &weirv1.TaskDelivery{
		TaskId: task, Delivery: &weirv1.TaskDelivery_Failure{Failure: failure},
	}}}, "")
}

// commit makes a checkpoint whose parts are all there the newest one.
func (c *control) commit(version uint64) bool {
	return c.propose(&weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
		Training: trainingName, Lineage: c.lineage, Version: version, Manifest: fmt.Sprint("m", version),
	}}}, "checkpoint %d", version)
}

// scale asks for another number of servers.
func (c *control) scale(by int) {
	number := int(c.numbers[1]) + by
	if number < 1 || number > c.model.partitions {
		return
	}
	c.numbers[1] = uint32(number)
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Scale{Scale: &weirv1.RunScale{RunId: "A", Workers: c.numbers[0], Servers: c.numbers[1]}}},
		"%d servers are wanted", number)
}

// drain empties a node, and lets one that was drained before take processes again.
func (c *control) drain(node string) {
	if c.drained != "" {
		c.propose(&weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: &weirv1.NodeChange{Node: c.drained}}}, "node %s takes processes again", c.drained)
	}
	c.drained = node
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: &weirv1.NodeChange{Node: node, Drained: true}}}, "node %s is drained", node)
}

// watch looks whether the training makes versions, and whether processes answer. One that does not carries nothing until it speaks again; if
// nobody else could do its work, it is given up.
func (c *control) watch() {
	c.after(standstill/2, c.watch)
	asks := c.now-c.since > standstill
	if !asks && len(c.late) == 0 {
		return
	}
	if asks {
		c.since = c.now
	}
	for _, p := range slices.Clone(c.tasks) {
		if asks || c.late[p.id] {
			c.ask(p)
		}
	}
}

func (c *control) ask(p *process) {
	answered := false
	p.later(c.delay(), func() {
		answered = true
		c.after(c.delay(), func() {
			if _, penalized := c.failedLinks.Penalized(p.id, c.time()); c.late[p.id] && !penalized {
				delete(c.late, p.id)
				c.propose(c.lateness(p, ""), "%s answers again", p.id)
			}
		})
	})
	c.after(standstill/2, func() {
		if answered || p.dead || c.late[p.id] || !slices.Contains(c.tasks, p) {
			return
		}
		alone := !slices.ContainsFunc(c.tasks, func(other *process) bool {
			return other != p && !c.late[other.id] && (c.servers[other.id] == nil) == (c.servers[p.id] == nil)
		})
		if alone {
			c.say("%s does not answer, and nobody else can do its work", p.id)
			p.kill()
			c.lost(p)
			return
		}
		c.late[p.id] = true
		entry := c.lateness(p, "does not answer")
		entry.GetLate().LastCopy = true // This leader has one timeout for all processes.
		c.propose(entry, "%s does not answer", p.id)
	})
}

func (c *control) lateness(p *process, reason string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Late{Late: &weirv1.TaskLate{TaskId: p.id, Reason: reason}}}
}

// members returns all processes of the gang, in a fixed order.
func (c *control) members() []*process { return c.tasks }
