package sim

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/transport/linkfail"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// control simulates the control plane. It wraps the coordinators' real state machine in a leader that proposes entries,
// places processes and probes unresponsive ones. Reports are delayed, and assignments reach each process independently
// and in any order.
type control struct {
	*world
	leader        *process // frozen while there is no quorum
	machine       *state.Machine
	index         uint64
	gang          *training.Gang
	copies        []training.Copies // as recorded in the log
	lineage       uint32
	late          map[string]bool // processes that are marked unresponsive
	tasks         []*process      // processes that have joined and are still desired, in start order
	starting      map[string]bool // tasks that were placed but have not joined
	nextPlacement time.Duration   // time of the next placement retry
	drained       string          // the node being drained, if any
	desired       [2]uint32       // desired numbers of workers and servers

	committed uint64 // latest checkpoint
	restored  uint64 // version at which the lineage started
	saved     map[uint64]*checkpoint
	parts     map[[2]uint64]map[int]*part // by lineage and version

	progress     uint64 // latest published version
	lastProgress time.Duration

	failedLinks linkfail.Tracker
}

// timeScale converts simulated time to the control plane's time. Its timeouts are in seconds, while a simulated
// training step takes about a millisecond.
const timeScale = 1000

const trainingName = "A/train"

func newControl(w *world, workers uint32) *control {
	return &control{
		world: w, leader: &process{world: w}, machine: state.New(), copies: make([]training.Copies, w.model.partitions),
		late: make(map[string]bool), starting: make(map[string]bool),
		saved: make(map[uint64]*checkpoint), parts: make(map[[2]uint64]map[int]*part), desired: [2]uint32{workers, 3},
	}
}

// submit submits the job to a cluster of four nodes. If copies is 0, the state machine chooses the number. For a hosted job,
// three of the nodes join afterward.
func (c *control) submit(copies int, isHosted bool) {
	run := &weirv1.Run{Id: "A", State: weirv1.RunState_RUN_STATE_PENDING}
	join := func(i int) {
		c.propose(&weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: &weirv1.Node{
			Name: fmt.Sprint("n", i), Capacity: &weirv1.Resources{CpuMillis: 8000, MemoryBytes: 8 << 30}, Edition: run.Edition,
		}}}, "")
	}
	if isHosted {
		run.Edition, run.LogFormat, copies = uint32(edition.Newest), state.Format, 0
	}
	for i := range 4 {
		if isHosted && i > 0 {
			defer join(i)
		} else {
			join(i)
		}
	}
	config := fmt.Sprintf(`{"replicas": %d, "partitions": %d}`, c.model.replicas, c.model.partitions)
	if copies > 0 {
		config = fmt.Sprintf(`{"replicas": %d, "partitions": %d, "copies": %d}`, c.model.replicas, c.model.partitions, copies)
	}
	group := func(role weirv1.Role, count uint32) *weirv1.TaskGroup {
		return &weirv1.TaskGroup{Role: role, Count: count, Resources: &weirv1.Resources{CpuMillis: 500, MemoryBytes: 1 << 28}}
	}
	run.Steps = []*weirv1.Step{{
		Name: "train", Operator: "train", State: weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1, MaxRestarts: 1000,
		Config: config, MayHost: isHosted,
		Groups: []*weirv1.TaskGroup{group(weirv1.Role_ROLE_WORKER, c.desired[0]), group(weirv1.Role_ROLE_PS, c.desired[1])},
	}}
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: run}}, "the training is submitted")
}

// after schedules an action of the leader. It is deferred while there is no quorum.
func (c *control) after(d time.Duration, do func()) { c.leader.doAfter(d, do) }

// deliver delivers a report to the leader. Some arrive twice, as if their acknowledgment had been lost.
func (c *control) deliver(report func()) {
	c.after(c.delay(), report)
	if !c.noJitter && c.random.IntN(10) == 0 {
		c.after(c.jitter(0, 5*time.Millisecond), report)
	}
}

// time returns the coordinators' time.
func (c *control) time() time.Time { return time.Unix(0, 0).Add(c.now * timeScale).UTC() }

// propose applies an entry and reconciles. It reports whether the entry was accepted, and if so logs a nonempty message
// to the transcript.
func (c *control) propose(entry *weirv1.Entry, format string, args ...any) bool {
	c.index++
	entry.Format = state.Format
	entry.Time = timestamppb.New(c.time())
	c.reach(beforeEntry, nil)
	if result := c.machine.Apply(c.index, entry); result.Err != nil {
		return false
	}
	if format != "" {
		c.tracef("entry %d: %s", c.index, fmt.Sprintf(format, args...))
	}
	c.reconcile()
	c.reach(afterEntry, nil)
	return true
}

// reconcile runs the leader's loops after an entry.
func (c *control) reconcile() {
	run, err := c.machine.FindRun("A")
	if err != nil {
		return // The job has not been submitted yet.
	}
	if run.EndedAt != nil {
		c.violate("a healthy training ends: %v", run.Failure)
		return
	}
	// The assignment of a preempted job has no members, so it is not delivered.
	if a := run.Steps[0].Assignment; len(a.GetServers()) > 0 && (c.gang == nil || training.Newer(a, c.gang.Assignment)) {
		c.assign(training.GangOf(c.withNodes(a)))
	}
	if yield := run.Steps[0].Yield; yield != nil {
		c.askToYield(yield.Until.AsTime())
	}
	c.place()
	c.stopUnwanted()
}

// assign records a new assignment and sends it to all processes.
func (c *control) assign(g *training.Gang) {
	if g.GetLineage() != c.lineage {
		if c.lineage > 0 {
			c.tracef("  all partitions go back to version %d", g.GetRestore().GetVersion())
			c.rollbacks++
			c.checkRollback()
			c.checker.reset(c.model)
		}
		c.lineage = g.GetLineage()
		c.restored = g.GetRestore().GetVersion()
	}
	for p := range g.Partitions {
		if !g.Partitions[p].Same(&c.copies[p]) {
			c.tracef("  partition %d: %s", p, describe(&g.Partitions[p]))
		}
	}
	c.gang = g
	c.copies = g.Partitions
	for _, p := range c.tasks {
		c.sendAssignment(p)
	}
}

// withNodes names the node of each member, as a task stream does.
func (c *control) withNodes(a *weirv1.Assignment) *weirv1.Assignment {
	a = proto.CloneOf(a)
	for _, m := range a.GetWorkers() {
		if s := c.workers[m.GetTaskId()]; s != nil {
			m.Node = s.node
		}
	}
	for _, m := range a.GetServers() {
		if s := c.servers[m.GetTaskId()]; s != nil {
			m.Node = s.node
		}
	}
	return a
}

// sendAssignment delivers the latest assignment to a process.
func (c *control) sendAssignment(p *process) {
	g := c.gang
	if g == nil {
		return
	}
	if s := c.servers[p.id]; s != nil {
		s.doAfter(c.delay(), func() { s.assign(g) })
	}
	if w := c.workers[p.id]; w != nil {
		w.doAfter(c.delay(), func() { w.assign(g) })
	}
}

func describe(c *training.Copies) string {
	text := fmt.Sprint(c.Listed)
	if c.Joining != "" {
		text += " and soon " + c.Joining
	}
	return text
}

// place schedules pending tasks, and replacements for tasks on drained nodes.
func (c *control) place() {
	gangs, nextExpiry := c.machine.Waiting(c.time())
	evacuations, nextEvacuation := c.machine.Evacuations(c.time(), func(string) bool { return true })
	if nextExpiry.IsZero() || (!nextEvacuation.IsZero() && nextEvacuation.Before(nextExpiry)) {
		nextExpiry = nextEvacuation
	}
	if at := time.Duration(nextExpiry.UnixNano())/timeScale + time.Microsecond; !nextExpiry.IsZero() && (c.nextPlacement <= c.now || at < c.nextPlacement) {
		c.nextPlacement = at
		c.after(max(at-c.now, 0), c.place)
	}
	gangs = append(evacuations, gangs...)
	if len(gangs) == 0 {
		return
	}
	plan := schedule.PlaceOnFree(c.machine.SchedulableNodes(), gangs)
	if len(plan.Placements) == 0 {
		return
	}
	for _, p := range plan.Placements {
		if c.starting[p.TaskId] {
			return
		}
	}
	for _, p := range plan.Placements {
		c.starting[p.TaskId] = true
		c.after(c.startTime(), func() { c.start(p.TaskId, p.Node) })
	}
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Placements{Placements: &weirv1.Placements{Placements: plan.Placements}}}, "")
}

// start starts a process and joins it to the job.
func (c *control) start(task, node string) {
	delete(c.starting, task)
	desired, err := stateview.TaskOf(c.machine, task)
	switch {
	case err != nil:
		return // The task is no longer desired.
	case desired.Spec.Role == weirv1.Role_ROLE_PS:
		c.tasks = append(c.tasks, c.newServer(task, node).process)
	case desired.Spec.Hosting != nil:
		c.tasks = append(c.tasks, c.newHostingWorker(task, node))
	default:
		c.tasks = append(c.tasks, c.newWorker(task, node).process)
	}
	p := c.tasks[len(c.tasks)-1]
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_TaskJoined{TaskJoined: &weirv1.TaskHello{
		TaskId: task, Address: task, CpuClass: "avx2", Copies: true,
	}}}, "%s joins on %s", task, node)
	c.sendAssignment(p)
}

// stopUnwanted stops the processes that are no longer desired.
func (c *control) stopUnwanted() {
	if len(c.tasks) == 0 {
		return
	}
	wanted := make(map[string]bool)
	for _, spec := range stateview.Desired(c.machine) {
		wanted[spec.TaskId] = true
	}
	for _, p := range slices.Clone(c.tasks) {
		if wanted[p.id] {
			continue
		}
		c.remove(p)
		c.tracef("%s is told to stop", p.id)
		c.after(c.delay(), func() {
			p.kill()
			c.propose(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: &weirv1.TaskStatus{
				TaskId: p.id, State: weirv1.TaskState_TASK_STATE_ENDED, Pid: 7,
			}}}, "")
		})
	}
}

func (c *control) remove(p *process) {
	c.tasks = slices.DeleteFunc(c.tasks, func(other *process) bool { return other == p })
	delete(c.late, p.id)
}

// report proposes a primary's report that a copy has joined or is lost.
func (c *control) report(p int, fence wire.Fence, e server.Event) {
	message := "%s has joined partition %d"
	if e.Kind == server.Lost {
		message = "%s has lost partition %d"
	}
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Copy{Copy: &weirv1.CopyReport{
		Training: trainingName, Lineage: c.lineage, Partition: uint32(p), Fence: &weirv1.Fence{Incarnation: fence.Incarnation, Index: fence.Index},
		TaskId: e.Task, Lost: e.Reason, Full: e.Full,
	}}}, message, e.Task, p)
}

// proposeLoss proposes the loss of a process that has exited.
func (c *control) proposeLoss(p *process) {
	if !slices.Contains(c.tasks, p) {
		return
	}
	c.remove(p)
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: &weirv1.TaskStatus{
		TaskId: p.id, State: weirv1.TaskState_TASK_STATE_LOST, Pid: 7, Exit: &weirv1.Exit{Code: int32(c.index)},
	}}}, "%s is lost", p.id)
}

// reportFailure proposes a server's report of a fatal gradient error.
func (c *control) reportFailure(task string, p int, fence wire.Fence, err error) {
	failure := &weirv1.TaskFailure{
		Message: err.Error(), Permanent: true, Partition: new(uint32), Fence: &weirv1.Fence{Incarnation: fence.Incarnation, Index: fence.Index},
	}
	*failure.Partition = uint32(p)
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Delivery{Delivery: &weirv1.TaskDelivery{
		TaskId: task, Delivery: &weirv1.TaskDelivery_Failure{Failure: failure},
	}}}, "")
}

// commit proposes a checkpoint whose parts are all written.
func (c *control) commit(version uint64) bool {
	return c.propose(&weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
		Training: trainingName, Lineage: c.lineage, Version: version, Manifest: fmt.Sprint("m", version),
	}}}, "checkpoint %d", version)
}

// scale changes the desired number of servers.
func (c *control) scale(delta int) {
	numServers := int(c.desired[1]) + delta
	if numServers < 1 || numServers > c.model.partitions {
		return
	}
	c.desired[1] = uint32(numServers)
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Scale{Scale: &weirv1.RunScale{RunId: "A", Workers: c.desired[0], Servers: c.desired[1]}}},
		"%d servers are wanted", numServers)
}

// drain drains a node, and returns the previously drained node to service.
func (c *control) drain(node string) {
	if c.drained != "" {
		c.propose(&weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: &weirv1.NodeChange{Node: c.drained}}}, "node %s takes processes again", c.drained)
	}
	c.drained = node
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: &weirv1.NodeChange{Node: node, Drained: true}}}, "node %s is drained", node)
}

// watch probes all processes when the job stalls. An unresponsive process loses its work until it responds again. If no
// other process can take over, it is killed and replaced.
func (c *control) watch() {
	c.after(stallTimeout/2, c.watch)
	stalled := c.now-c.lastProgress > stallTimeout
	if !stalled && len(c.late) == 0 {
		return
	}
	if stalled {
		c.lastProgress = c.now
	}
	for _, p := range slices.Clone(c.tasks) {
		if stalled || c.late[p.id] {
			c.probe(p)
		}
	}
}

func (c *control) probe(p *process) {
	responded := false
	p.doAfter(c.delay(), func() {
		responded = true
		c.after(c.delay(), func() {
			if _, penalized := c.failedLinks.Penalized(p.id, c.time()); c.late[p.id] && !penalized {
				delete(c.late, p.id)
				c.propose(c.lateEntry(p, ""), "%s answers again", p.id)
			}
		})
	})
	c.after(stallTimeout/2, func() {
		if responded || p.dead || c.late[p.id] || !slices.Contains(c.tasks, p) {
			return
		}
		isLastOfRole := !slices.ContainsFunc(c.tasks, func(other *process) bool {
			return other != p && !c.late[other.id] && (c.workers[other.id] == nil) == (c.workers[p.id] == nil)
		})
		if isLastOfRole {
			c.tracef("%s does not answer, and nobody else can do its work", p.id)
			p.kill()
			c.proposeLoss(p)
			return
		}
		c.late[p.id] = true
		entry := c.lateEntry(p, "does not answer")
		entry.GetLate().LastCopy = true // This leader has one timeout for all processes.
		c.propose(entry, "%s does not answer", p.id)
	})
}

func (c *control) lateEntry(p *process, reason string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Late{Late: &weirv1.TaskLate{TaskId: p.id, Reason: reason}}}
}

// members returns all processes of the gang, in a deterministic order.
func (c *control) members() []*process { return c.tasks }
