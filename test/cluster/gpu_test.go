package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
)

// gpuTracker records which running tasks can see each GPU, and fails the test if two gangs share one.
type gpuTracker struct {
	t       *testing.T
	mu      sync.Mutex          // guards the fields below
	holders map[string][]string // by node and GPU; the processes of a gang share their GPUs
	peak    int                 // peak number of GPUs in use
}

// taskStarted records the GPUs of a starting task. The returned function releases them.
func (tracker *gpuTracker) taskStarted(launch agent.Launch) (end func()) {
	i := slices.IndexFunc(launch.Environment, func(variable string) bool { return strings.HasPrefix(variable, "CUDA_VISIBLE_DEVICES=") })
	if i < 0 {
		tracker.t.Errorf("%s has no CUDA_VISIBLE_DEVICES", launch.Spec.TaskId)
		return func() {}
	}
	id := strings.Split(launch.Spec.TaskId, "/") // run, step, attempt, role, index, incarnation
	holder := strings.Join(slices.Delete(id, 4, 5), "/")
	gpus := strings.FieldsFunc(launch.Environment[i][len("CUDA_VISIBLE_DEVICES="):], func(r rune) bool { return r == ',' })
	tracker.mu.Lock()
	defer tracker.mu.Unlock()
	for _, gpu := range gpus {
		key := launch.Spec.Node + " " + gpu
		if others := tracker.holders[key]; len(others) > 0 && others[0] != holder {
			tracker.t.Errorf("GPU %s is visible to both %s and %s", key, others[0], holder)
		}
		tracker.holders[key] = append(tracker.holders[key], holder)
	}
	tracker.peak = max(tracker.peak, len(tracker.holders))
	return func() {
		tracker.mu.Lock()
		defer tracker.mu.Unlock()
		for _, gpu := range gpus {
			key := launch.Spec.Node + " " + gpu
			tracker.holders[key] = tracker.holders[key][1:]
			if len(tracker.holders[key]) == 0 {
				delete(tracker.holders, key)
			}
		}
	}
}

const gpuSpec = `
apiVersion: weir/v1
kind: Workflow
name: gpus
steps:
  work:
    operator: command
    resources: {gpus: %d}
    restarts: 100
    with: {command: [sleep, %ds]%s}
`

// TestGPUsAreNeverDoubleAllocated drains nodes, partitions them and kills tasks while the demand for GPUs exceeds the
// supply.
func TestGPUsAreNeverDoubleAllocated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const gpus = 4
		runs, rounds := budget.Size(12, 24), budget.Size(2, 6)
		c := newCluster(t, 1)
		tracker := &gpuTracker{t: t, holders: make(map[string][]string)}
		c.onTaskStart = tracker.taskStarted
		var nodes []*launcher
		for i := range 3 {
			nodes = append(nodes, c.startNode(fmt.Sprint("n", i), func(cfg *agent.Config) {
				cfg.Host, cfg.Devices = "127.0.0.1", agent.NumberedDevices(agent.KindGPU, gpus)
			}))
		}
		client := c.client(secret)
		c.awaitSchedulable(client, len(nodes)) // A gang that does not fit the nodes that have joined so far would be rejected.
		var submitted []string
		for i := range runs {
			gang := ""
			if i%3 == 0 {
				gang = fmt.Sprintf(", processes: %d", 2+i%4)
			}
			submitted = append(submitted, c.submit(client, fmt.Sprintf(gpuSpec, 1+i%2, 20+7*i, gang), nil).Id)
		}
		ctx := t.Context()
		for round := range rounds {
			time.Sleep(20 * time.Second)
			node, other := nodes[round%3], nodes[(round+1)%3]
			switch round % 3 {
			case 0:
				request := &weirv1.DrainNodeRequest{Node: node.node, Deadline: durationpb.New(10 * time.Second)}
				if _, err := client.Control().DrainNode(ctx, request); err != nil {
					t.Fatal(err)
				}
			case 1:
				node.isolate()
				for _, id := range other.tasks() {
					other.kill(id)
					break
				}
			}
			time.Sleep(time.Duration(30*(round+1)) * time.Second)
			node.rejoin()
			if _, err := client.Control().UndrainNode(ctx, &weirv1.UndrainNodeRequest{Node: node.node}); err != nil {
				t.Fatal(err)
			}
		}
		for _, id := range submitted {
			if run := c.watch(client, id, nil); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
				t.Errorf("the run did not succeed: %s", describe(run))
			}
		}
		if tracker.peak < len(nodes)*(gpus-1) { // Depending on timing, tasks with two GPUs leave one of a node unused.
			t.Errorf("at most %d of %d GPUs were in use", tracker.peak, 3*gpus)
		}
	})
}
