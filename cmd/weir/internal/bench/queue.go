package bench

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Queue measures the scheduler on a cluster with 10,000 nodes and 100,000 queued gangs. It uses the real state machine
// and queue, without Raft or agents. If Options.Seconds is below 2, the cluster is scaled down proportionally.
func Queue(ctx context.Context, o Options) ([]Row, error) {
	s, scale := newSuite(o), min(o.Seconds/2, 1)
	if !slices.ContainsFunc([]string{"queue/event", "queue/event/p99", "queue/full", "queue/new-leader"}, s.isSelected) {
		return nil, nil
	}
	c := newCrowdedCluster(max(int(10_000*scale), 100))
	if err := c.fill(ctx, 10*len(c.nodes)); err != nil {
		return nil, err
	}
	const events = 300
	var quick, full, newLeader, readTimes []float64
	for i := range events {
		if err := c.replaceRun(ctx); err != nil {
			return nil, err
		}
		elapsed, err := c.round(schedule.Quick)
		quick = append(quick, elapsed)
		if err == nil && i%(events/repeats) == 0 {
			elapsed, err = c.round(schedule.Full)
			full = append(full, elapsed)
		}
		if err != nil {
			return nil, err
		}
	}
	for range repeats {
		start := cpuTime()
		c.Waiting(c.now)
		c.SchedulableNodes()
		readTimes = append(readTimes, 1000*(cpuTime()-start).Seconds())
		c.feed, c.queue = new(state.Feed), schedule.New()
		elapsed, err := c.round(schedule.Full)
		if err != nil {
			return nil, err
		}
		newLeader = append(newLeader, elapsed)
	}
	slices.Sort(quick)
	referenceName := fmt.Sprintf("listing the %d queued gangs and %d nodes once", c.numQueued, len(c.nodes))
	for i, values := range [][]float64{quick, {quick[len(quick)*99/100]}, full, newLeader} {
		if name := [...]string{"queue/event", "queue/event/p99", "queue/full", "queue/new-leader"}[i]; s.isSelected(name) {
			s.add(benchmark{name: name, unit: "ms", clock: "processor", referenceName: referenceName}, values, readTimes)
		}
	}
	return s.rows, nil
}

// crowdedCluster is a state machine and the leader's queue for an oversubscribed cluster.
type crowdedCluster struct {
	*state.Machine
	random    *rand.Rand
	now       time.Time
	feed      *state.Feed
	queue     *schedule.Queue
	nodes     []schedule.Node
	running   []string // run ids
	numQueued int
	runs      int
}

const queueTeams, queueUsers = 20, 700

func newCrowdedCluster(numNodes int) *crowdedCluster {
	c := &crowdedCluster{Machine: state.New(), random: rand.New(rand.NewPCG(1, 1)), now: time.Unix(1e9, 0), feed: new(state.Feed), queue: schedule.New()}
	for n := range numNodes {
		capacity := &weirv1.Resources{CpuMillis: 96_000, MemoryBytes: 768 << 30, Gpus: 8}
		node := &weirv1.Node{Name: fmt.Sprintf("node%05d", n), Capacity: capacity}
		_ = c.apply(&weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: node}}) // cannot fail: the node has a name
	}
	settings := &weirv1.QueueSettings{Teams: make(map[string]*weirv1.Allowance), People: map[string]*weirv1.Allowance{
		schedule.Wildcard: {Limit: &weirv1.Amount{Gpus: new(uint64(max(numNodes, 512)))}},
	}}
	for team := range queueTeams / 2 { // A quarter of the cluster is guaranteed to half of the teams.
		settings.Teams[fmt.Sprint("team", team)] = &weirv1.Allowance{Quota: &weirv1.Amount{Gpus: new(uint64(numNodes / 5))}}
	}
	_ = c.apply(&weirv1.Entry{Command: &weirv1.Entry_QueueSettings{QueueSettings: settings}}) // the state machine accepts any settings
	c.nodes = c.SchedulableNodes()
	return c
}

func (c *crowdedCluster) apply(entry *weirv1.Entry) error {
	entry.Format, entry.Time = state.Format, timestamppb.New(c.now)
	err := c.Apply(c.Index()+1, entry).Err
	c.feed.Note(c.Changes())
	return err
}

// submit adds a random run. GPU counts up to 8 and durations follow Microsoft's Philly trace (Jeon et al. 2019) as
// sampled by Narayanan et al. 2020. In addition, one run in fifty needs 2 to 64 whole nodes, and CPU and memory per GPU
// vary, which yields about 300 distinct shapes.
func (c *crowdedCluster) submit() error {
	r := c.random
	gpus := [...]uint32{1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 2, 4, 4, 4, 8}[r.IntN(20)]
	processes := uint32(1)
	if r.IntN(50) == 0 {
		gpus, processes = 8, 2<<r.IntN(6)
	}
	perTask := &weirv1.Resources{Gpus: gpus, CpuMillis: gpus * uint32(2+2*r.IntN(6)) * 1000, MemoryBytes: uint64(gpus) * uint64(16+16*r.IntN(5)) << 30}
	step := &weirv1.Step{
		Name: "work", Operator: "command", Config: `{"command": ["true"]}`, State: weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1,
		Groups: []*weirv1.TaskGroup{{Role: weirv1.Role_ROLE_COMMAND, Count: processes, Resources: perTask}}, Preemptible: new(r.IntN(2) == 0),
	}
	if processes > 1 {
		step.Gang = new(weirv1.CommandGang)
	}
	exponent := 1.5 + 1.5*r.Float64()
	if r.IntN(4) > 0 { // Three in four have a time limit.
		if r.IntN(5) == 0 {
			exponent = 3 + r.Float64()
		}
		step.TimeoutMs = uint64(60_000 * math.Pow(10, exponent))
	}
	user := int(queueUsers * r.Float64() * r.Float64()) // A few users submit most runs.
	c.runs++
	return c.apply(&weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: &weirv1.Run{
		Id: fmt.Sprintf("R%09d", c.runs), State: weirv1.RunState_RUN_STATE_PENDING, Steps: []*weirv1.Step{step},
		User: fmt.Sprint("person", user), Team: fmt.Sprint("team", user%queueTeams),
		Priority: [...]weirv1.Priority{weirv1.Priority_PRIORITY_LOW, 0, 0, 0, 0, 0, 0, 0, 0, weirv1.Priority_PRIORITY_HIGH}[r.IntN(10)],
	}}})
}

// fill submits runs until the nodes are full and the given number of gangs is queued.
func (c *crowdedCluster) fill(ctx context.Context, numQueued int) error {
	for c.numQueued < numQueued && ctx.Err() == nil {
		for range min(numQueued-c.numQueued+1, 4*len(c.nodes)) {
			if err := c.submit(); err != nil {
				return err
			}
		}
		for prevRunning := -1; prevRunning != len(c.running); {
			prevRunning = len(c.running)
			if _, err := c.round(schedule.Full); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// replaceRun cancels a random running run and submits a new one.
func (c *crowdedCluster) replaceRun(ctx context.Context) error {
	c.now = c.now.Add(100 * time.Millisecond)
	i := c.random.IntN(len(c.running))
	id := c.running[i]
	c.running = slices.Delete(c.running, i, i+1)
	if err := c.apply(&weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: id}}); err != nil {
		return err
	}
	if err := c.submit(); err != nil {
		return err
	}
	return ctx.Err()
}

// round runs one scheduling round, as the leader does after a change. It returns the CPU milliseconds spent reading the
// state and running the pass.
func (c *crowdedCluster) round(depth schedule.Depth) (elapsed float64, err error) {
	start := cpuTime()
	demand := c.feed.Read(c.Machine, c.now, func(string) bool { return true })
	demand.Apply(c.queue)
	if demand.NewNodes {
		c.queue.SetNodes(demand.Nodes)
	}
	plan := c.queue.Pass(c.now, depth)
	elapsed = 1000 * (cpuTime() - start).Seconds()
	if !plan.Partial {
		c.numQueued = len(plan.Waiting)
	}
	for _, gang := range plan.Started {
		id, _ := taskid.Parse(gang.Tasks[0].TaskID) // generated by the state machine
		c.running = append(c.running, id.Run)
	}
	if err := c.apply(&weirv1.Entry{Command: &weirv1.Entry_Placements{Placements: &weirv1.Placements{Placements: plan.Placements}}}); err != nil {
		return 0, err
	}
	return elapsed, c.apply(gangplan.Preemptions(plan))
}
