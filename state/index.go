package state

import (
	"cmp"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// index holds lookup structures derived from the state, so that an entry costs the same with 100,000 runs as with ten
// (K2).
//
// An entry must obtain any run or deployment that it modifies through Machine.run or Machine.deployment, which mark it
// for reindexing at the end of the entry. It must never take one directly from the state's lists, and must use addRun
// and removeRuns to change the list of runs.
type index struct {
	runs        map[string]*owner // by id
	deployments map[string]*owner // by name
	pools       map[string]*owner // by name
	// servers lists the pools and the deployments with dedicated processes, in scheduling order.
	servers []*owner
	// loading holds the deployments that are waiting for processes to load a version.
	loading map[*owner]bool
	// followers holds the deployments that serve, or will serve, checkpoints of training jobs.
	followers map[*owner]bool
	// crowded holds the runs with a training job whose servers should be spread.
	crowded map[*owner]bool
	// training holds the unfinished runs with a running training job that has an assignment.
	training map[*owner]bool
	// sharedPoolDemand counts the deployments in the shared pool by the number of processes that they need.
	sharedPoolDemand map[uint32]int
	models           map[string][]*weirv1.ModelVersion // by name, in the order of registration
	// versionRefs counts, per model version, the deployments in which it is current, pending or the candidate.
	versionRefs map[modelNumber]int
	unfinished  []*owner             // unfinished runs, by number
	nodes       map[string]*nodeLoad // by name; only nodes with live tasks
	receipts    map[string]*weirv1.Receipt

	// touched maps the owners that the current entry has accessed to their views before the entry. It is nil between
	// entries.
	touched map[*owner]view
	// startup is set if the current entry has left the view of a touched owner unchanged; see noteStartup.
	startup startup
	// added holds the new deployments that flushAdded has yet to insert into the state's list.
	added []*weirv1.Deployment
	// scheduleFired is set if a schedule has fired in the current entry.
	scheduleFired bool
	// outboxesChanged is set if the current entry has changed a destination or its notifications.
	outboxesChanged bool
	// changedModels lists the models whose versions or aliases the current entry has changed.
	changedModels []string
	// accessChanged is set if the current entry has changed access control.
	accessChanged bool
	// epoch counts snapshots. An owner with a lower epoch is shared with a snapshot, and is copied before it is
	// modified (K4).
	epoch uint64
}

// owner is the index record of a run, deployment or pool, which are the objects that own tasks.
type owner struct {
	run *weirv1.Run
	// deployment is also set for a pool; see IsPool.
	deployment *weirv1.Deployment
	epoch      uint64 // when the record was created or last copied
	removed    bool   // it has been removed from the state
	view
	// assignments holds the assignments of a run's active steps, by step name.
	assignments map[string]*sharedAssignment
}

// view is the data that the index derives from an owner. It is immutable, so an old view can be compared with a new
// one.
type view struct {
	unfinished  bool // the owner is an unfinished run
	usageByNode map[string]nodeUsage
	gangs       []gangplan.WaitingGang // runs only
	// crowdings is set only for runs.
	crowdings []gangplan.Crowding
	trains    bool // see index.training

	isServing        bool   // the owner has, or may get, serving processes
	loading          bool   // see index.loading
	isFollower       bool   // see index.followers
	sharedPoolDemand uint32 // see index.sharedPoolDemand; 0 with dedicated processes
	versionRefs      []modelNumber
}

// modelNumber identifies a model version.
type modelNumber struct {
	model  string
	number uint64
}

// nodeUsage is an owner's allocation on one node.
type nodeUsage struct {
	tasks []*weirv1.Task // live tasks only
	used  schedule.Resources
}

// nodeLoad is the total allocation on one node.
type nodeLoad struct {
	tasks  int
	used   schedule.Resources
	owners map[*owner]bool
}

func newIndex(state *weirv1.ClusterState) *index {
	x := &index{
		runs: make(map[string]*owner, len(state.Runs)), deployments: make(map[string]*owner, len(state.Deployments)),
		pools: make(map[string]*owner), nodes: make(map[string]*nodeLoad), receipts: make(map[string]*weirv1.Receipt, len(state.Receipts)),
		loading: make(map[*owner]bool), followers: make(map[*owner]bool),
		sharedPoolDemand: make(map[uint32]int), models: make(map[string][]*weirv1.ModelVersion),
		versionRefs: make(map[modelNumber]int), crowded: make(map[*owner]bool), training: make(map[*owner]bool),
	}
	for _, receipt := range state.Receipts {
		x.receipts[receipt.RequestId] = receipt
	}
	for _, run := range state.Runs {
		x.runs[run.Id] = &owner{run: run}
		x.reindex(x.runs[run.Id])
	}
	for _, deployment := range state.Deployments {
		x.deployments[deployment.Name] = &owner{deployment: deployment}
		x.reindex(x.deployments[deployment.Name])
	}
	for _, pool := range state.Pools {
		x.pools[pool.Pool] = &owner{deployment: pool}
		x.reindex(x.pools[pool.Pool])
	}
	for _, version := range state.Models {
		x.models[version.Model] = append(x.models[version.Model], version)
	}
	return x
}

// touch records that the current entry may modify o.
func (x *index) touch(o *owner) {
	if _, ok := x.touched[o]; !ok {
		x.touched[o] = o.view
	}
}

// reindex recomputes the view of o and updates the index by the difference.
func (x *index) reindex(o *owner) {
	next := viewOf(o)
	for node, share := range o.usageByNode {
		l := x.nodes[node]
		l.tasks -= len(share.tasks)
		if l.tasks == 0 {
			delete(x.nodes, node)
		}
		l.used = l.used.Minus(share.used)
		delete(l.owners, o)
	}
	for node, share := range next.usageByNode {
		l := x.nodes[node]
		if l == nil {
			l = &nodeLoad{owners: make(map[*owner]bool)}
			x.nodes[node] = l
		}
		l.tasks += len(share.tasks)
		l.used = l.used.Plus(share.used)
		l.owners[o] = true
	}
	x.unfinished = updateSorted(x.unfinished, o, o.unfinished, next.unfinished, byNumber)
	x.servers = updateSorted(x.servers, o, o.isServing, next.isServing, bySchedulingOrder)
	if next.loading {
		x.loading[o] = true
	} else if o.loading {
		delete(x.loading, o)
	}
	if next.isFollower {
		x.followers[o] = true
	} else if o.isFollower {
		delete(x.followers, o)
	}
	if len(next.crowdings) > 0 {
		x.crowded[o] = true
	} else if len(o.crowdings) > 0 {
		delete(x.crowded, o)
	}
	if next.trains {
		x.training[o] = true
	} else if o.trains {
		delete(x.training, o)
	}
	if next.sharedPoolDemand != o.sharedPoolDemand {
		addCount(x.sharedPoolDemand, o.sharedPoolDemand, -1)
		addCount(x.sharedPoolDemand, next.sharedPoolDemand, 1)
		delete(x.sharedPoolDemand, 0)
	}
	if !slices.Equal(next.versionRefs, o.versionRefs) {
		for _, version := range o.versionRefs {
			addCount(x.versionRefs, version, -1)
		}
		for _, version := range next.versionRefs {
			addCount(x.versionRefs, version, 1)
		}
	}
	o.view = next
	o.shareAssignments()
}

// addCount adds to a counter, and deletes it when it reaches zero.
func addCount[K comparable](counts map[K]int, key K, delta int) {
	counts[key] += delta
	if counts[key] == 0 {
		delete(counts, key)
	}
}

// updateSorted inserts o into a sorted list, or removes it, if its membership has changed.
func updateSorted(list []*owner, o *owner, wasMember, isMember bool, order func(a, b *owner) int) []*owner {
	if wasMember == isMember {
		return list
	}
	i, _ := slices.BinarySearchFunc(list, o, order)
	if isMember {
		return slices.Insert(list, i, o)
	}
	return slices.Delete(list, i, i+1)
}

func byNumber(a, b *owner) int { return cmp.Compare(a.run.Number, b.run.Number) }

// bySchedulingOrder sorts pools before deployments, and each group by name.
func bySchedulingOrder(a, b *owner) int {
	return cmp.Or(cmp.Compare(a.deployment.Name, b.deployment.Name), cmp.Compare(a.deployment.Pool, b.deployment.Pool))
}

func viewOf(o *owner) view {
	var v view
	if o.removed {
		return v
	}
	addTasks := func(tasks []*weirv1.Task) {
		for _, task := range tasks {
			if !proc.IsLive(task) {
				continue
			}
			if v.usageByNode == nil {
				v.usageByNode = make(map[string]nodeUsage)
			}
			s := v.usageByNode[task.Node]
			v.usageByNode[task.Node] = nodeUsage{tasks: append(s.tasks, task), used: s.used.Plus(schedule.FromProto(task.Resources))}
		}
	}
	for _, step := range o.run.GetSteps() {
		addTasks(step.Tasks)
	}
	if o.deployment != nil {
		addTasks(o.deployment.Tasks)
		v.isServing, v.loading, v.sharedPoolDemand = deploy.HasOwnProcesses(o.deployment), deploy.IsLoading(o.deployment), deploy.NeededOfPool(o.deployment)
		v.versionRefs, v.isFollower = versionsOf(o.deployment), o.deployment.Settings.GetTraining() != "" || len(deploy.CheckpointsOf(o.deployment)) > 0
	}
	if o.run != nil && !workflow.RunEnded(o.run.State) {
		v.unfinished, v.gangs, v.crowdings = true, gangplan.WaitingGangs(o.run), gangplan.CrowdingsOf(o.run)
		v.trains = slices.ContainsFunc(o.run.Steps, proc.IsAssignedTraining)
	}
	return v
}

// currentIndex returns the index, after reindexing the owners that the current entry has touched so far.
func (m *Machine) currentIndex() *index {
	for o := range m.lookup.touched {
		m.lookup.reindex(o)
	}
	return m.lookup
}

// run returns the run with the given id, or nil. During an entry the result may be modified: it is marked for
// reindexing, and copied first if a snapshot shares it.
func (m *Machine) run(id string) *weirv1.Run {
	o := m.lookup.runs[id]
	if o == nil || !m.isRunVisible(o.run) {
		return nil
	}
	if m.lookup.touched != nil {
		m.lookup.touch(o)
		if o.epoch < m.lookup.epoch { // copy on write
			o.epoch, o.run = m.lookup.epoch, proto.CloneOf(o.run)
			i, _ := m.runIndex(o.run.Number)
			m.state.Runs[i] = o.run
		}
	}
	return o.run
}

// runIndex returns the position at which the run with the given number is, or would be inserted, in the state's list.
func (m *Machine) runIndex(number uint64) (i int, found bool) {
	return slices.BinarySearchFunc(m.state.Runs, number, func(run *weirv1.Run, n uint64) int { return cmp.Compare(run.Number, n) })
}

// addRun adds a run to the state. Its id and number must be unused.
func (c change) addRun(run *weirv1.Run) {
	i, _ := c.runIndex(run.Number)
	c.state.Runs = slices.Insert(c.state.Runs, i, run)
	o := &owner{run: run, epoch: c.lookup.epoch}
	c.lookup.runs[run.Id] = o
	c.lookup.touch(o)
}

// removeRuns removes the runs with the given ids from the state.
func (c change) removeRuns(removed map[string]bool) {
	c.state.Runs = slices.DeleteFunc(c.state.Runs, func(run *weirv1.Run) bool { return removed[run.Id] })
	for id := range removed {
		if o := c.lookup.runs[id]; o != nil {
			c.lookup.touch(o)
			o.removed = true
			delete(c.lookup.runs, id)
		}
	}
}

// ownersOn returns the owners of the live tasks on a node: runs by number, and pools and deployments by name.
func (x *index) ownersOn(node string) (runs, deployments []*owner) {
	l := x.nodes[node]
	if l == nil {
		return nil, nil
	}
	return sortOwners(maps.Keys(l.owners))
}

func sortOwners(owners func(yield func(*owner) bool)) (runs, deployments []*owner) {
	for o := range owners {
		if o.run != nil {
			runs = append(runs, o)
		} else {
			deployments = append(deployments, o)
		}
	}
	slices.SortFunc(runs, byNumber)
	slices.SortFunc(deployments, bySchedulingOrder)
	return runs, deployments
}

// Changes describes what an entry may have affected, so that only the relevant watchers are woken (K3).
type Changes struct {
	// Runs holds run ids, Deployments and Pools hold names, and Nodes holds the nodes that run their tasks.
	Runs, Deployments, Pools, Nodes map[string]bool
	// Starting is the id of a run in Runs if the entry has only recorded that one of its tasks is running or has joined.
	// The other tasks are unaffected, and Nodes omits their nodes.
	Starting string
	// Models lists the models whose versions or aliases have changed.
	Models []string
	// Capacity is set if a scheduling pass may now place a process that it could not place before.
	Capacity bool
	// NodeList is set if the schedulable nodes or their labels may have changed, and QueueSettings if the queue
	// settings have.
	NodeList, QueueSettings bool
	// Rules is set if the entry has raised the format.
	Rules bool
	// Schedules is set if a schedule has changed or fired, or if a run that a schedule may wait for has finished.
	Schedules bool
	// Children is set if a child run may be ready to start, and Deadlines if a changed run has a deadline.
	Children, Deadlines bool
	// Turns is set if a run that takes turns has changed.
	Turns bool
	// DeployChecks is set if a deploy step or a following deployment may be waiting for the leader.
	DeployChecks bool
	// Access is set if users, machines, tokens or roles may have changed.
	Access bool
	// Outboxes is set if a notification may have become due.
	Outboxes bool
}

// finishEntry reindexes the owners that entry has touched, and returns its changes.
func (x *index) finishEntry(entry *weirv1.Entry) Changes {
	c := Changes{Runs: make(map[string]bool), Deployments: make(map[string]bool), Pools: make(map[string]bool), Nodes: make(map[string]bool)}
	c.Models, x.changedModels = x.changedModels, nil
	c.Access, x.accessChanged = x.accessChanged, false
	c.Outboxes, x.outboxesChanged = x.outboxesChanged, false
	if o := x.startup.owner; o != nil {
		c.Starting, c.Runs[o.run.Id], c.Nodes[x.startup.node] = o.run.Id, true, true
		delete(x.touched, o)
		x.startup = startup{}
	}
	for o, oldView := range x.touched {
		x.reindex(o)
		if o.run != nil {
			c.Runs[o.run.Id] = true
			c.Schedules = c.Schedules || o.run.Schedule != "" || (!o.unfinished && (oldView.unfinished || len(oldView.usageByNode) > len(o.usageByNode)))
		} else {
			if deploy.IsPool(o.deployment) {
				c.Pools[o.deployment.Pool] = true
			} else {
				c.Deployments[o.deployment.Name] = true
			}
			c.Capacity = c.Capacity || oldView.isServing || o.isServing // It may need a process.
		}
		for _, held := range []map[string]nodeUsage{oldView.usageByNode, o.usageByNode} {
			for node := range held {
				c.Nodes[node] = true
			}
		}
		c.Capacity = c.Capacity || len(oldView.gangs)+len(o.gangs) > 0 || len(oldView.crowdings) != len(o.crowdings) || (oldView.unfinished && !o.unfinished) ||
			!maps.EqualFunc(oldView.usageByNode, o.usageByNode, func(a, b nodeUsage) bool { return a.used == b.used })
	}
	x.touched = nil
	c.Schedules, x.scheduleFired = c.Schedules || x.scheduleFired, false
	switch command := entry.GetCommand().(type) {
	case *weirv1.Entry_NodeJoined:
		c.Nodes[command.NodeJoined.GetName()], c.Capacity, c.NodeList = true, true, true
	case *weirv1.Entry_NodeLost:
		c.Nodes[command.NodeLost.GetName()], c.Capacity, c.NodeList = true, true, true
	case *weirv1.Entry_ChangeNode:
		c.Nodes[command.ChangeNode.GetNode()], c.Capacity, c.NodeList = true, true, true
	case *weirv1.Entry_QueueSettings:
		c.Capacity, c.QueueSettings = true, true
	case *weirv1.Entry_SetPriority, *weirv1.Entry_Scale, *weirv1.Entry_ChangeJobs: // Steps that hold resources may have become preemptible.
		c.Capacity = true
	case *weirv1.Entry_PutSchedule, *weirv1.Entry_ChangeSchedule, *weirv1.Entry_ScheduleInstant, *weirv1.Entry_ScheduleFailure:
		c.Schedules = true
	}
	return c
}
