package state

import (
	"cmp"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// index answers what would else take a look at everything after every entry, so that one costs as much with 100,000 runs as with ten. It
// follows from the state alone.
//
// What an entry may change of a run or a deployment, it gets by Machine.run and Machine.deployment. They note it, and at the end of the entry
// it is looked at again. So no change may take a run from the list of the state, or put one there by itself: addRun and removeRuns do that.
type index struct {
	runs        map[string]*owner // by id
	deployments map[string]*owner // by name
	pools       map[string]*owner // by name
	// servers are the pools, and the deployments with processes of their own, in the order in which they get nodes.
	servers []*owner
	// loading are deployments with a version that processes have to load before something goes on.
	loading map[*owner]bool
	// followers are deployments that answer with checkpoints of trainings, or will.
	followers map[*owner]bool
	// crowded are runs with a training whose servers should be spread.
	crowded map[*owner]bool
	// needs counts the deployments without processes of their own by how many processes each needs.
	needs  map[uint32]int
	models map[string][]*weirv1.ModelVersion // by name, in the order of registration
	// uses counts the deployments that answer with a version of a model, will, or try it.
	uses     map[modelNumber]int
	going    []*owner         // runs that have not ended, by number
	nodes    map[string]*load // by name; none for a node without live tasks
	receipts map[string]*weirv1.Receipt

	// touched are those that the entry under way has asked for, as they were before; nil between entries.
	touched map[*owner]view
	// added are the deployments that are not in the list of the state yet: see listAdded.
	added []*weirv1.Deployment
	// fired is set if a schedule has fired in the entry under way.
	fired bool
	// named are the models that the entry under way has given other versions or aliases.
	named []string
	// access is set if the entry under way has changed who may come in.
	access bool
	// epoch counts snapshots. A run that is older than the last one belongs to that, too, and is copied before it changes.
	epoch uint64
}

// owner is a run, a deployment or a pool, and what the index knows of it.
type owner struct {
	run *weirv1.Run
	// deployment is the record of a pool, too: see isPool.
	deployment *weirv1.Deployment
	epoch      uint64 // in which the run was made or copied
	gone       bool   // it is no part of the state any more
	view
}

// view is what follows from an owner. It is replaced and never changed.
type view struct {
	going bool // it is a run that has not ended
	held  map[string]share
	gangs []waitingGang // of a run
	// crowdings are those of a run.
	crowdings []crowding

	serves  bool   // it has, or may get, processes that answer
	loading bool   // see index.loading
	follows bool   // see index.followers
	needs   uint32 // see index.needs; 0 for those with processes of their own
	uses    []modelNumber
}

// modelNumber names a version of a model.
type modelNumber struct {
	model  string
	number uint64
}

// share is what an owner has on a node.
type share struct {
	tasks []*weirv1.Task // live ones
	used  schedule.Resources
}

// load is what all have on a node.
type load struct {
	tasks  int
	used   schedule.Resources
	owners map[*owner]bool
}

func newIndex(state *weirv1.ClusterState) *index {
	x := &index{
		runs: make(map[string]*owner, len(state.Runs)), deployments: make(map[string]*owner, len(state.Deployments)),
		pools: make(map[string]*owner), nodes: make(map[string]*load), receipts: make(map[string]*weirv1.Receipt, len(state.Receipts)),
		loading: make(map[*owner]bool), followers: make(map[*owner]bool), needs: make(map[uint32]int), models: make(map[string][]*weirv1.ModelVersion),
		uses: make(map[modelNumber]int), crowded: make(map[*owner]bool),
	}
	for _, receipt := range state.Receipts {
		x.receipts[receipt.RequestId] = receipt
	}
	for _, run := range state.Runs {
		x.runs[run.Id] = &owner{run: run}
		x.look(x.runs[run.Id])
	}
	for _, deployment := range state.Deployments {
		x.deployments[deployment.Name] = &owner{deployment: deployment}
		x.look(x.deployments[deployment.Name])
	}
	for _, pool := range state.Pools {
		x.pools[pool.Pool] = &owner{deployment: pool}
		x.look(x.pools[pool.Pool])
	}
	for _, version := range state.Models {
		x.models[version.Model] = append(x.models[version.Model], version)
	}
	return x
}

// touch notes that the entry under way may change an owner.
func (x *index) touch(o *owner) {
	if _, noted := x.touched[o]; !noted {
		x.touched[o] = o.view
	}
}

// look brings what is known of an owner up to date.
func (x *index) look(o *owner) {
	now := viewOf(o)
	for node, share := range o.held {
		l := x.nodes[node]
		if l.tasks -= len(share.tasks); l.tasks == 0 {
			delete(x.nodes, node)
		}
		l.used = l.used.Minus(share.used)
		delete(l.owners, o)
	}
	for node, share := range now.held {
		l := x.nodes[node]
		if l == nil {
			l = &load{owners: make(map[*owner]bool)}
			x.nodes[node] = l
		}
		l.tasks += len(share.tasks)
		l.used = l.used.Plus(share.used)
		l.owners[o] = true
	}
	x.going = kept(x.going, o, o.going, now.going, byNumber)
	x.servers = kept(x.servers, o, o.serves, now.serves, byPlace)
	if now.loading {
		x.loading[o] = true
	} else if o.loading {
		delete(x.loading, o)
	}
	if now.follows {
		x.followers[o] = true
	} else if o.follows {
		delete(x.followers, o)
	}
	if len(now.crowdings) > 0 {
		x.crowded[o] = true
	} else if len(o.crowdings) > 0 {
		delete(x.crowded, o)
	}
	if now.needs != o.needs {
		count(x.needs, o.needs, -1)
		count(x.needs, now.needs, 1)
		delete(x.needs, 0)
	}
	if !slices.Equal(now.uses, o.uses) {
		for _, version := range o.uses {
			count(x.uses, version, -1)
		}
		for _, version := range now.uses {
			count(x.uses, version, 1)
		}
	}
	o.view = now
}

// count changes how many there are of something.
func count[K comparable](counts map[K]int, of K, by int) {
	if counts[of] += by; counts[of] == 0 {
		delete(counts, of)
	}
}

// kept puts an owner into a sorted list, or takes it out, if that has changed.
func kept(list []*owner, o *owner, was, is bool, order func(a, b *owner) int) []*owner {
	if was == is {
		return list
	}
	i, _ := slices.BinarySearchFunc(list, o, order)
	if is {
		return slices.Insert(list, i, o)
	}
	return slices.Delete(list, i, i+1)
}

func byNumber(a, b *owner) int { return cmp.Compare(a.run.Number, b.run.Number) }

// byPlace orders pools before deployments, and each by name.
func byPlace(a, b *owner) int {
	return cmp.Or(cmp.Compare(a.deployment.Name, b.deployment.Name), cmp.Compare(a.deployment.Pool, b.deployment.Pool))
}

func viewOf(o *owner) view {
	var v view
	if o.gone {
		return v
	}
	hold := func(tasks []*weirv1.Task) {
		for _, task := range tasks {
			if !live(task) {
				continue
			}
			if v.held == nil {
				v.held = make(map[string]share)
			}
			s := v.held[task.Node]
			v.held[task.Node] = share{tasks: append(s.tasks, task), used: s.used.Plus(schedule.FromProto(task.Resources))}
		}
	}
	for _, step := range o.run.GetSteps() {
		hold(step.Tasks)
	}
	if o.deployment != nil {
		hold(o.deployment.Tasks)
		v.serves, v.loading, v.needs = ownProcesses(o.deployment), loads(o.deployment), neededOfPool(o.deployment)
		v.uses, v.follows = versionsOf(o.deployment), o.deployment.Settings.GetTraining() != "" || len(checkpointsOf(o.deployment)) > 0
	}
	if o.run != nil && !workflow.RunEnded(o.run.State) {
		v.going, v.gangs, v.crowdings = true, gangsOf(o.run), crowdingsOf(o.run)
	}
	return v
}

// fresh returns the index, up to date also in the middle of an entry.
func (m *Machine) fresh() *index {
	for o := range m.lookup.touched {
		m.lookup.look(o)
	}
	return m.lookup
}

// run returns the run with this id, or nil.
func (m *Machine) run(id string) *weirv1.Run {
	o := m.lookup.runs[id]
	if o == nil || !m.seesRun(o.run) {
		return nil
	}
	if m.lookup.touched != nil {
		m.lookup.touch(o)
		if o.epoch < m.lookup.epoch { // a snapshot has it
			o.epoch, o.run = m.lookup.epoch, proto.CloneOf(o.run)
			i, _ := m.placeOf(o.run.Number)
			m.state.Runs[i] = o.run
		}
	}
	return o.run
}

// placeOf returns where the run with a number stands in the list of the state, or would.
func (m *Machine) placeOf(number uint64) (i int, found bool) {
	return slices.BinarySearchFunc(m.state.Runs, number, func(run *weirv1.Run, n uint64) int { return cmp.Compare(run.Number, n) })
}

// addRun puts a run into the state, which has none with its id and number.
func (c change) addRun(run *weirv1.Run) {
	i, _ := c.placeOf(run.Number)
	c.state.Runs = slices.Insert(c.state.Runs, i, run)
	o := &owner{run: run, epoch: c.lookup.epoch}
	c.lookup.runs[run.Id] = o
	c.lookup.touch(o)
}

// removeRuns takes runs out of the state.
func (c change) removeRuns(gone map[string]bool) {
	c.state.Runs = slices.DeleteFunc(c.state.Runs, func(run *weirv1.Run) bool { return gone[run.Id] })
	for id := range gone {
		if o := c.lookup.runs[id]; o != nil {
			c.lookup.touch(o)
			o.gone = true
			delete(c.lookup.runs, id)
		}
	}
}

// on returns who has live tasks on a node: runs by number, and then pools and deployments by name.
func (x *index) on(node string) (runs, deployments []*owner) {
	l := x.nodes[node]
	if l == nil {
		return nil, nil
	}
	return sorted(maps.Keys(l.owners))
}

func sorted(owners func(yield func(*owner) bool)) (runs, deployments []*owner) {
	for o := range owners {
		if o.run != nil {
			runs = append(runs, o)
		} else {
			deployments = append(deployments, o)
		}
	}
	slices.SortFunc(runs, byNumber)
	slices.SortFunc(deployments, byPlace)
	return runs, deployments
}

// Changes says whom an entry may concern.
type Changes struct {
	// Runs by id, Deployments and Pools by name, and the Nodes that have tasks of them.
	Runs, Deployments, Pools, Nodes map[string]bool
	// Models are those with other versions or aliases than before, by name.
	Models []string
	// Room is set if a process may find a place that did not before.
	Room bool
	// NodeList is set if other nodes may take processes than before, or have other labels. QueueSettings is set if these have changed.
	NodeList, QueueSettings bool
	// Rules is set if the entry has raised the format.
	Rules bool
	// Schedules is set if one was changed or has fired, or if a run has ended, for which one may wait.
	Schedules bool
	// Children is set if a run of a step may begin, Times if a run has a time limit that it did not have.
	Children, Times bool
	// Questions is set if a deploy step may wait for the leader.
	Questions bool
	// Access is set if other people, machines or tokens may come in than before.
	Access bool
}

// changes ends an entry.
func (x *index) changes(entry *weirv1.Entry) Changes {
	c := Changes{Runs: make(map[string]bool), Deployments: make(map[string]bool), Pools: make(map[string]bool), Nodes: make(map[string]bool)}
	c.Models, x.named = x.named, nil
	c.Access, x.access = x.access, false
	for o, before := range x.touched {
		x.look(o)
		if o.run != nil {
			c.Runs[o.run.Id] = true
			c.Schedules = c.Schedules || o.run.Schedule != "" || !o.going && (before.going || len(before.held) > len(o.held))
		} else {
			if isPool(o.deployment) {
				c.Pools[o.deployment.Pool] = true
			} else {
				c.Deployments[o.deployment.Name] = true
			}
			c.Room = c.Room || before.serves || o.serves // it may lack a process
		}
		for _, held := range []map[string]share{before.held, o.held} {
			for node := range held {
				c.Nodes[node] = true
			}
		}
		c.Room = c.Room || len(before.gangs)+len(o.gangs) > 0 || len(before.crowdings) != len(o.crowdings) || before.going && !o.going ||
			!maps.EqualFunc(before.held, o.held, func(a, b share) bool { return a.used == b.used })
	}
	x.touched = nil
	c.Schedules, x.fired = c.Schedules || x.fired, false
	switch command := entry.GetCommand().(type) {
	case *weirv1.Entry_NodeJoined:
		c.Nodes[command.NodeJoined.GetName()], c.Room, c.NodeList = true, true, true
	case *weirv1.Entry_NodeLost:
		c.Nodes[command.NodeLost.GetName()], c.Room, c.NodeList = true, true, true
	case *weirv1.Entry_ChangeNode:
		c.Nodes[command.ChangeNode.GetNode()], c.Room, c.NodeList = true, true, true
	case *weirv1.Entry_QueueSettings:
		c.Room, c.QueueSettings = true, true
	case *weirv1.Entry_SetPriority, *weirv1.Entry_Scale, *weirv1.Entry_ChangeJobs: // Holders may have become preemptible.
		c.Room = true
	case *weirv1.Entry_PutSchedule, *weirv1.Entry_ChangeSchedule, *weirv1.Entry_ScheduleInstant, *weirv1.Entry_ScheduleFailure:
		c.Schedules = true
	}
	return c
}
