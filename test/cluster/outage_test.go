package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
)

const longCommand = `{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, restarts: 1, with: {command: [sleep, 100s]}}}}`

// deploy trains and deploys a digits model, and returns its endpoint.
func (c *cluster) deploy(client *control.Client) (endpoint string) {
	c.t.Helper()
	spec := edit.First(trainingSpec, "epochs: 3", "epochs: 1") + exportDigits +
		`  deploy: {operator: deploy, with: {model: "${steps.export.model}", name: digits}}`
	run := c.watch(client, c.submit(client, spec, digitsInputs(c.t)).Id, nil)
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		c.t.Fatal(describe(run))
	}
	if err := json.Unmarshal([]byte(run.Steps[len(run.Steps)-1].Outputs["endpoint"]), &endpoint); err != nil {
		c.t.Fatal(err)
	}
	return endpoint
}

// awaitNodes fails the test unless all the named nodes are connected within a second.
func (c *cluster) awaitNodes(client *control.Client, names ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	start := time.Now()
	for {
		response, err := client.Control().ListNodes(ctx, &weirv1.ListNodesRequest{})
		if err != nil {
			c.t.Fatal(err)
		}
		connected := 0
		for _, node := range response.Nodes {
			if node.Connected {
				connected++
			}
		}
		if connected == len(names) {
			return
		}
		if time.Since(start) > time.Second {
			c.t.Fatalf("nodes a second after the pause: %v", response.Nodes)
		}
		<-time.After(50 * time.Millisecond)
	}
}

// wantNoLostTasks fails the test unless the run succeeded without losing a process.
func wantNoLostTasks(t *testing.T, run *weirv1.Run) {
	t.Helper()
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Error(describe(run))
	}
	for _, event := range run.Events {
		if event.Kind == weirv1.EventKind_EVENT_KIND_TASK_LOST && event.Pid != 0 {
			t.Errorf("%s\n%s", event.Message, describe(run))
		}
	}
}

// A temporary stall of an agent or the leader does not terminate any task.
func TestStalledAgentOrLeaderLosesNoTasks(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	pauses := []time.Duration{13500 * time.Millisecond}
	if soak.Enabled() {
		pauses = append(pauses, 5*time.Second, 20*time.Second, time.Minute)
	}
	for _, target := range budget.Size([]string{"leader"}, []string{"agent", "leader"}) {
		for _, pause := range pauses {
			t.Run(fmt.Sprintf("%s for %v", target, pause), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 3)
					c.network.SetLatency(5 * time.Millisecond)
					c.startNode("n1")
					c.startNode("n2")
					client := c.client(secret)
					endpoint := c.deploy(client)
					command := c.submit(client, longCommand, nil)
					stalled := ""
					newest, last, longest := uint64(0), time.Now(), time.Duration(0)
					trained := c.watch(client, c.submit(client, trainingSpec, digitsInputs(t)).Id, func(update *weirv1.WatchRunResponse) {
						for _, progress := range update.Progress {
							if progress.Version > newest && newest > 0 {
								longest = max(longest, time.Since(last))
							}
							if progress.Version > newest {
								newest, last = progress.Version, time.Now()
							}
							if stalled == "" && progress.Version >= 12 {
								stalled = "n1"
								if target == "leader" {
									stalled = c.leader()
								}
								c.network.Stall(stalled)
							}
						}
					})
					if longest > time.Second { // A running job depends on neither the agent nor the leader.
						t.Errorf("training stalled for %v\n%s", longest, describe(trained))
					}
					<-time.After(pause)
					c.predict(endpoint, "digits")
					c.network.Resume(stalled)
					c.awaitNodes(client, "n1", "n2")
					c.predict(endpoint, "digits")
					wantNoLostTasks(t, trained)
					if got := trained.Steps[1].Outputs["digest"]; got != digest {
						t.Errorf("digest is %s, without the pause %s", got, digest)
					}
					wantNoLostTasks(t, c.watch(client, command.Id, nil))
				})
			})
		}
	}
}

// A new leader gives the tasks of an unresponsive node time to reconnect, because only they can report that they are
// alive.
func TestNewLeaderWaitsForTasksOfUnresponsiveNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.network.SetLatency(5 * time.Millisecond)
		n1 := c.startNode("n1")
		client := c.client(secret)
		endpoint := c.deploy(client)
		c.startNode("n2")
		c.network.Stall("n1")
		<-time.After(20 * time.Second)
		c.stop(c.leader())
		n1.isolateTask("/serve/")
		c.leader()
		<-time.After(3 * time.Second)
		n1.rejoin()
		<-time.After(10 * time.Second)
		response, err := client.Control().ListDeployments(t.Context(), &weirv1.ListDeploymentsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if task := response.Deployments[0].Tasks[0]; task.Node != "n1" || task.Incarnation != 1 {
			t.Errorf("the live serving process was replaced by %v", task)
		}
		c.predict(endpoint, "digits")
		c.network.Resume("n1")
		c.awaitNodes(client, "n1", "n2")
	})
}

// The tasks of a dead node restart elsewhere: training and serving tasks soon, commands after a longer grace period.
func TestTasksOfADeadNodeMoveElsewhere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		n1 := c.startNode("n1")
		client := c.client(secret)
		endpoint := c.deploy(client)
		command := c.submit(client, longCommand, nil)
		for len(n1.tasks()) < 2 {
			<-time.After(10 * time.Millisecond)
		}
		c.startNode("n2")
		start := time.Now()
		n1.isolate()
		run := c.watch(client, command.Id, nil)
		if elapsed := time.Since(start); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Steps[0].Attempt != 1 || elapsed > 4*time.Minute {
			t.Errorf("the command took %v\n%s", elapsed, describe(run))
		}
		response, err := client.Control().ListDeployments(t.Context(), &weirv1.ListDeploymentsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if task := response.Deployments[0].Tasks[0]; task.Node != "n2" || strings.Contains(endpoint, task.Address) {
			t.Errorf("the model is served by %v", task)
		}
		c.predict("http://"+response.Deployments[0].Tasks[0].Address, "digits")
		// The stale tasks are stopped when their node returns.
		n1.rejoin()
		<-time.After(10 * time.Second)
		if tasks := n1.tasks(); len(tasks) > 0 {
			t.Errorf("replaced tasks are still running: %v", tasks)
		}
	})
}

// A node with all workers and one server fails. The job must recover without waiting for the node's lease to expire.
func TestTrainingDoesNotWaitForADeadNode(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	for name, fail := range map[string]func(*launcher){"connections close": (*launcher).isolate, "node hangs": (*launcher).hang} {
		t.Run(name, func(t *testing.T) {
			var diedAt time.Time
			run := train(t, func(_ *cluster, nodes []*launcher, step *weirv1.Step) {
				worker := slices.IndexFunc(step.Tasks, func(task *weirv1.Task) bool { return task.Role == weirv1.Role_ROLE_WORKER })
				diedAt = time.Now()
				fail(nodes[slices.IndexFunc(nodes, func(l *launcher) bool { return l.node == step.Tasks[worker].Node })])
			})
			if elapsed := run.Steps[1].EndedAt.AsTime().Sub(diedAt); elapsed > 4*time.Second || run.Steps[1].Outputs["digest"] != digest {
				t.Errorf("the training ended %v later, with the digest %s, want %s", elapsed, run.Steps[1].Outputs["digest"], digest)
			}
			for _, event := range run.Events {
				if elapsed := event.Time.AsTime().Sub(diedAt); strings.Contains(event.Message, "has been unreachable") && elapsed > 1100*time.Millisecond {
					t.Errorf("detected only after %v: %s", elapsed, event.Message)
				}
			}
		})
	}
}

// The only worker dies, and then so does the node that was just assigned its replacement. The replacement has not
// joined yet, so liveness probes of the job's tasks cannot detect the failure.
func TestTrainingDoesNotWaitForReplacementOnADeadNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(5 * time.Millisecond)
		nodes := []*launcher{c.startNode("n1"), c.startNode("n2")}
		client := c.client(secret)
		c.awaitSchedulable(client, len(nodes))
		var died time.Time
		killed := false
		spec := edit.First(withCopies, "workers: 2", "workers: 1")
		run := c.watch(client, c.submit(client, spec, digitsInputs(t)).Id, func(update *weirv1.WatchRunResponse) {
			step := update.Run.Steps[1]
			if !killed && step.Checkpoint != nil {
				killed = true
				killTask(t, nodes, "/worker/0/")
			}
			for _, task := range step.Tasks {
				if died.IsZero() && task.Incarnation == 2 && task.CpuClass == "" {
					died = time.Now()
					n := nodes[slices.IndexFunc(nodes, func(l *launcher) bool { return l.node == task.Node })]
					n.isolate()
					synctest.Wait()
					n.isolate() // Also isolate the task that the agent was starting.
				}
			}
		})
		if elapsed := run.Steps[1].EndedAt.AsTime().Sub(died); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || elapsed > 4*time.Second {
			t.Errorf("the training ended %v later: %s", elapsed, describe(run))
		}
		wantNoRollback(t, run)
	})
}

// Within one training step, a worker dies, another worker computes its replica's gradient, and the primary that holds
// this gradient dies too, so the gradient must be computed again. The dead worker's replacement hangs and cannot do it.
func TestGradientIsRecomputedAfterWorkerAndPrimaryFail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(2 * time.Millisecond)
		c.onTaskStart = func(launch agent.Launch) (ended func()) {
			if !strings.HasSuffix(launch.Spec.TaskId, "/train/1/worker/1/2") {
				return func() {}
			}
			host := fmt.Sprintf("%s-%d", launch.Spec.Node, c.lastPID.Load())
			c.network.Stall(host)
			t.Cleanup(func() { c.network.Resume(host) })
			return func() {}
		}
		nodes := []*launcher{c.startNode("n1"), c.startNode("n2")}
		client := c.client(secret)
		c.awaitSchedulable(client, len(nodes))
		all := func(f func(l *launcher)) {
			for _, l := range nodes {
				f(l)
			}
		}
		var wg sync.WaitGroup
		defer wg.Wait()
		injectFaults := func() {
			all(func(l *launcher) { l.freeze("/worker/2/") }) // This keeps the training step open. The worker resumes before the leader reports it late.
			killTask(t, nodes, "/worker/1/")
			<-time.After(150 * time.Millisecond)
			killTask(t, nodes, "/ps/0/")
			<-time.After(150 * time.Millisecond)
			all(func(l *launcher) { l.thaw("/worker/2/") })
		}
		var start time.Time
		spec := edit.First(withCopies, "workers: 2", "workers: 3")
		run := c.watch(client, c.submit(client, spec, digitsInputs(t)).Id, func(update *weirv1.WatchRunResponse) {
			if start.IsZero() && update.Run.Steps[1].Checkpoint != nil {
				start = time.Now()
				wg.Go(injectFaults)
			}
		})
		if elapsed := run.Steps[1].EndedAt.AsTime().Sub(start); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || elapsed > 10*time.Second {
			t.Errorf("the training ended %v later: %s", elapsed, describe(run))
		}
		wantNoRollback(t, run)
	})
}

// The tasks of an agent that shuts down move immediately, and are not placed on its node again.
func TestTasksOfAStoppedAgentMoveImmediately(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	run := train(t, func(c *cluster, nodes []*launcher, step *weirv1.Step) {
		for _, task := range step.Tasks {
			if task.Node == nodes[0].node {
				go nodes[0].stop() // The test's cleanup waits for this.
				return
			}
		}
		go nodes[1].stop()
	})
	if run.Steps[1].Outputs["digest"] != digest || run.Steps[1].Restarts != 0 {
		t.Errorf("digest %s, without the stop %s; %d restarts counted", run.Steps[1].Outputs["digest"], digest, run.Steps[1].Restarts)
	}
	if elapsed := run.EndedAt.AsTime().Sub(run.SubmittedAt.AsTime()); elapsed > 5*time.Second {
		t.Errorf("the run took %v\n%s", elapsed, describe(run))
	}
}
