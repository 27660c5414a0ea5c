package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
)

const longCommand = `{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, restarts: 1, with: {command: [sleep, 100s]}}}}`

// deploy runs the example and returns where its model answers.
func (c *cluster) deploy(client *control.Client) (endpoint string) {
	c.t.Helper()
	spec := strings.Replace(training, "epochs: 3", "epochs: 1", 1) + exportDigits +
		`  deploy: {operator: deploy, with: {model: "${steps.export.model}", name: digits}}`
	run := c.watch(client, c.submit(client, spec, digits(c.t)).Id, nil)
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		c.t.Fatal(describe(run))
	}
	if err := json.Unmarshal([]byte(run.Steps[len(run.Steps)-1].Outputs["endpoint"]), &endpoint); err != nil {
		c.t.Fatal(err)
	}
	return endpoint
}

// awaitNodes fails unless all these nodes are connected within a second.
func (c *cluster) awaitNodes(client *control.Client, names ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	began := time.Now()
	for {
		answer, err := client.Control().ListNodes(ctx, &weirv1.ListNodesRequest{})
		if err != nil {
			c.t.Fatal(err)
		}
		connected := 0
		for _, node := range answer.Nodes {
			if node.Connected {
				connected++
			}
		}
		if connected == len(names) {
			return
		}
		if time.Since(began) > time.Second {
			c.t.Fatalf("a second after the pause: %v", answer.Nodes)
		}
		<-time.After(50 * time.Millisecond)
	}
}

// wantNoLoss fails if a process of the run was lost.
func wantNoLoss(t *testing.T, run *weirv1.Run) {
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

// A process that stands still for a while costs nobody else a process, whether it is an agent or the leader.
func TestPauseEndsNoWork(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	pauses := []time.Duration{13500 * time.Millisecond, time.Minute}
	if os.Getenv("WEIR_SOAK") != "" {
		pauses = append(pauses, 5*time.Second, 20*time.Second)
	}
	for _, who := range []string{"agent", "leader"} {
		for _, pause := range pauses {
			t.Run(fmt.Sprintf("%s for %v", who, pause), func(t *testing.T) {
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
					trained := c.watch(client, c.submit(client, training, digits(t)).Id, func(now *weirv1.WatchRunResponse) {
						for _, progress := range now.Progress {
							if progress.Version > newest && newest > 0 {
								longest = max(longest, time.Since(last))
							}
							if progress.Version > newest {
								newest, last = progress.Version, time.Now()
							}
							if stalled == "" && progress.Version >= 12 {
								if stalled = "n1"; who == "leader" {
									stalled = c.leader()
								}
								c.network.Stall(stalled)
							}
						}
					})
					if longest > time.Second { // a training needs neither of them
						t.Errorf("no new version for %v\n%s", longest, describe(trained))
					}
					<-time.After(pause)
					c.predict(endpoint, "digits")
					c.network.Resume(stalled)
					c.awaitNodes(client, "n1", "n2")
					c.predict(endpoint, "digits")
					wantNoLoss(t, trained)
					if got := trained.Steps[1].Outputs["digest"]; got != digest {
						t.Errorf("digest is %s, without the pause %s", got, digest)
					}
					wantNoLoss(t, c.watch(client, command.Id, nil))
				})
			})
		}
	}
}

// A new leader gives the processes of a silent node time to find it: nobody but they can say that they live.
func TestNewLeaderWaitsForTheTasksOfASilentNode(t *testing.T) {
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
		n1.silence("/serve/")
		c.leader()
		<-time.After(3 * time.Second)
		n1.rejoin()
		<-time.After(10 * time.Second)
		answer, err := client.Control().ListDeployments(t.Context(), &weirv1.ListDeploymentsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if task := answer.Deployments[0].Tasks[0]; task.Node != "n1" || task.Incarnation != 1 {
			t.Errorf("the model that lives was replaced by %v", task)
		}
		c.predict(endpoint, "digits")
		c.network.Resume("n1")
		c.awaitNodes(client, "n1", "n2")
	})
}

// When a machine is gone, all that ran there begins anew elsewhere: trainings and models soon, commands later.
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
		began := time.Now()
		n1.cutOff()
		run := c.watch(client, command.Id, nil)
		if took := time.Since(began); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Steps[0].Attempt != 1 || took > 4*time.Minute {
			t.Errorf("the command took %v\n%s", took, describe(run))
		}
		answer, err := client.Control().ListDeployments(t.Context(), &weirv1.ListDeploymentsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if task := answer.Deployments[0].Tasks[0]; task.Node != "n2" || strings.Contains(endpoint, task.Address) {
			t.Errorf("the model is served by %v", task)
		}
		c.predict("http://"+answer.Deployments[0].Tasks[0].Address, "digits")
		// The old processes go when their node is back.
		n1.rejoin()
		<-time.After(10 * time.Second)
		if tasks := n1.tasks(); len(tasks) > 0 {
			t.Errorf("still runs after it was replaced: %v", tasks)
		}
	})
}

// A machine takes all workers and a server with it. The training waits for no lease.
func TestTrainingDoesNotWaitForADeadNode(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	for name, die := range map[string]func(*launcher){"its connections end": (*launcher).cutOff, "it falls silent": (*launcher).fallSilent} {
		t.Run(name, func(t *testing.T) {
			var died time.Time
			run := train(t, func(_ *cluster, nodes []*launcher, step *weirv1.Step) {
				worker := slices.IndexFunc(step.Tasks, func(task *weirv1.Task) bool { return task.Role == weirv1.Role_ROLE_WORKER })
				died = time.Now()
				die(nodes[slices.IndexFunc(nodes, func(l *launcher) bool { return l.node == step.Tasks[worker].Node })])
			})
			if took := run.Steps[1].EndedAt.AsTime().Sub(died); took > 4*time.Second || run.Steps[1].Outputs["digest"] != digest {
				t.Errorf("the training ended %v later, with the digest %s, want %s", took, run.Steps[1].Outputs["digest"], digest)
			}
			for _, event := range run.Events {
				if took := event.Time.AsTime().Sub(died); strings.Contains(event.Message, "has been unreachable") && took > 1100*time.Millisecond {
					t.Errorf("only after %v: %s", took, event.Message)
				}
			}
		})
	}
}

// The only worker dies, and then the machine that has just been given its successor. That one has not joined, so no roll call misses it.
func TestTrainingDoesNotWaitForSuccessorsOnADeadNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(5 * time.Millisecond)
		nodes := []*launcher{c.startNode("n1"), c.startNode("n2")}
		client := c.client(secret)
		c.awaitRoom(client, len(nodes))
		var died time.Time
		killed := false
		spec := strings.Replace(withCopies, "copies: 2", "copies: 2\n      workers: 1", 1)
		run := c.watch(client, c.submit(client, spec, digits(t)).Id, func(now *weirv1.WatchRunResponse) {
			step := now.Run.Steps[1]
			if !killed && step.Checkpoint != nil {
				killed = true
				killTask(t, nodes, "/worker/0/")
			}
			for _, task := range step.Tasks {
				if died.IsZero() && task.Incarnation == 2 && task.CpuClass == "" {
					died = time.Now()
					n := nodes[slices.IndexFunc(nodes, func(l *launcher) bool { return l.node == task.Node })]
					n.cutOff()
					synctest.Wait()
					n.cutOff() // with what its agent was starting
				}
			}
		})
		if took := run.Steps[1].EndedAt.AsTime().Sub(died); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || took > 4*time.Second {
			t.Errorf("the training ended %v later: %s", took, describe(run))
		}
		wantNothingLost(t, run)
	})
}

// Within one training step a worker dies, another one contributes its replica, and the primary that has this contribution dies too. It has to be
// made again. The worker's successor hangs, so it is of no help.
func TestReplicaOfALostWorkerOutlivesAPrimary(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(2 * time.Millisecond)
		c.began = func(launch agent.Launch) (ended func()) {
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
		c.awaitRoom(client, len(nodes))
		all := func(do func(l *launcher)) {
			for _, l := range nodes {
				do(l)
			}
		}
		var disturbing sync.WaitGroup
		defer disturbing.Wait()
		disturb := func() {
			all(func(l *launcher) { l.freeze("/worker/2/") }) // It holds the step open, and is back before the leader misses it.
			killTask(t, nodes, "/worker/1/")
			<-time.After(150 * time.Millisecond)
			killTask(t, nodes, "/ps/0/")
			<-time.After(150 * time.Millisecond)
			all(func(l *launcher) { l.thaw("/worker/2/") })
		}
		var began time.Time
		spec := strings.Replace(withCopies, "copies: 2", "copies: 2\n      workers: 3", 1)
		run := c.watch(client, c.submit(client, spec, digits(t)).Id, func(now *weirv1.WatchRunResponse) {
			if began.IsZero() && now.Run.Steps[1].Checkpoint != nil {
				began = time.Now()
				disturbing.Go(disturb)
			}
		})
		if took := run.Steps[1].EndedAt.AsTime().Sub(began); run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || took > 10*time.Second {
			t.Errorf("the training ended %v later: %s", took, describe(run))
		}
		wantNothingLost(t, run)
	})
}

// An agent that is stopped hands its tasks on at once, and gets none of them back.
func TestStoppedAgentHandsItsTasksOn(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	run := train(t, func(c *cluster, nodes []*launcher, step *weirv1.Step) {
		for _, task := range step.Tasks {
			if task.Node == nodes[0].node {
				go nodes[0].stop() // the end of the test waits for it
				return
			}
		}
		go nodes[1].stop()
	})
	if run.Steps[1].Outputs["digest"] != digest || run.Steps[1].Restarts != 0 {
		t.Errorf("digest %s, without the stop %s; %d restarts counted", run.Steps[1].Outputs["digest"], digest, run.Steps[1].Restarts)
	}
	if took := run.EndedAt.AsTime().Sub(run.SubmittedAt.AsTime()); took > 5*time.Second {
		t.Errorf("the run took %v\n%s", took, describe(run))
	}
}
