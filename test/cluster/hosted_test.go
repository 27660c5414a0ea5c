package cluster_test

import (
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/jobgen"
	"github.com/weir-ml/weir/training"
)

const hostedSpec = `
apiVersion: weir/v1
kind: Workflow
name: hosted
inputs: {data: {type: file}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label}}
  train:
    operator: train
    cache: false
    with: {data: "${steps.split.train}", optimizer: {name: momentum, rate: 0.05}, batch: 8, epochs: 2, checkpoint_every: 10, %s}
`

// slowHosts gives the steps of hosting workers a duration, which they otherwise lack in virtual time.
func slowHosts(task *weirv1.TaskSpec) (d disturbance) {
	if task.Hosting != nil {
		d.stepTime = 20 * time.Millisecond
	}
	return d
}

func withOneNode(t *testing.T, f func(c *cluster, client *control.Client, node *launcher)) {
	t.Helper()
	withCluster(t, 1, []uint32{8}, func(c *cluster, client *control.Client, nodes []*launcher) {
		c.disturb = slowHosts
		f(c, client, nodes[0])
	})
}

func TestOnlyADefaultJobOnOneNodeIsHosted(t *testing.T) {
	t.Parallel()
	withOneNode(t, func(c *cluster, client *control.Client, _ *launcher) {
		digests := make(map[string]bool)
		check := func(name, settings string, wantTasks int, faults ...*weirv1.Fault) {
			run := c.runToEnd(client, &weirv1.SubmitRunRequest{
				RequestId: rand.Text(), SpecName: "hosted.yaml", Spec: fmt.Sprintf(hostedSpec, settings), Inputs: digitsInputs(t), Faults: faults,
			}, weirv1.RunState_RUN_STATE_SUCCEEDED)
			step := run.Steps[1]
			if len(step.Tasks) != wantTasks || training.IsHosted(step.Assignment) != (wantTasks == 1) {
				t.Errorf("%s: %d tasks, want %d\n%s", name, len(step.Tasks), wantTasks, describe(run))
			}
			if wantTasks == 1 && (step.Tasks[0].Resources.CpuMillis != 1000 || step.Tasks[0].Resources.MemoryBytes != 1<<30) {
				t.Errorf("%s: the process has %v, want what four would have had", name, step.Tasks[0].Resources)
			}
			digests[step.Outputs["digest"]] = true
		}
		check("defaults", "", 1)
		check("one copy", "copies: 1", 1)
		check("two copies", "copies: 2", 4)
		check("workers", "workers: 2", 4)
		check("servers", "servers: 1", 3)
		check("a fault", "", 4, &weirv1.Fault{Step: "train", Role: weirv1.Role_ROLE_PS, Version: 15})
		tooLarge := edit.First(fmt.Sprintf(hostedSpec, ""), "cache: false", "resources: {cpu: 3}")
		_, err := client.Control().SubmitRun(c.t.Context(), &weirv1.SubmitRunRequest{RequestId: rand.Text(), Spec: tooLarge, Inputs: digitsInputs(t)})
		if err == nil || !strings.Contains(err.Error(), "each of its 2 workers and 2 parameter servers") {
			t.Errorf("four times three CPUs: got %v", err)
		}
		c.startNode("n2")
		c.awaitSchedulable(client, 2)
		check("two nodes", "", 4)
		if len(digests) != 1 {
			t.Errorf("the digests differ: %v", digests)
		}
	})
}

func TestHostedJobSurvivesEachDisturbance(t *testing.T) {
	t.Parallel()
	type setup struct {
		*cluster
		client *control.Client
		node   *launcher
		run    string
	}
	must := func(_ any, err error) {
		if err != nil {
			t.Error(err)
		}
	}
	want := digestAlone(t, fmt.Sprintf(hostedSpec, "workers: 2"))
	for _, test := range []struct {
		name     string
		disturb  func(s setup)
		lineage  uint32
		isHosted bool
	}{
		{"a kill rolls back", func(s setup) { s.node.kill("train/1/worker/0") }, 2, true},
		{"a preemption resumes", func(s setup) { s.submit(s.client, competingSpec("high", 8), nil) }, 2, true},
		{"scaling moves the partitions", func(s setup) {
			must(s.client.Control().ScaleRun(s.t.Context(), &weirv1.ScaleRunRequest{RequestId: rand.Text(), Run: s.run, Workers: 3}))
		}, 1, false},
		{"a drain moves the process", func(s setup) {
			s.startNode("n2")
			s.awaitSchedulable(s.client, 2)
			must(s.client.Control().DrainNode(s.t.Context(), &weirv1.DrainNodeRequest{Node: "n1"}))
		}, 1, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			withOneNode(t, func(c *cluster, client *control.Client, node *launcher) {
				id, isDisturbed := c.submit(client, fmt.Sprintf(hostedSpec, ""), digitsInputs(t)).Id, false
				run := c.watch(client, id, func(update *weirv1.WatchRunResponse) {
					if update.Run.Steps[1].Checkpoint != nil && !isDisturbed {
						isDisturbed = true
						test.disturb(setup{c, client, node, id})
					}
				})
				wantDigest(t, run, want)
				a := run.Steps[1].Assignment
				isFirstProcess := func(m *weirv1.Member) bool { return strings.HasSuffix(m.TaskId, "worker/0/1") }
				if a.Lineage != test.lineage || training.IsHosted(a) != test.isHosted || slices.ContainsFunc(a.Servers, isFirstProcess) {
					t.Errorf("the last assignment is %v\n%s", a, describe(run))
				}
			})
		})
	}
}

func TestGeneratedJobsHosted(t *testing.T) {
	t.Parallel()
	jobs := jobgen.Sample(t, soak.Size(budget.Size(1, 3), math.MaxInt), jobgen.Network, jobgen.Wide, jobgen.Embedding)
	for _, job := range jobs {
		t.Run(job.Name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				c.disturb = slowHosts
				c.network.SetLatency(time.Millisecond)
				node, client := c.startNode("n1"), c.client(secret)
				c.awaitSchedulable(client, 1)
				d := jobgen.Disturbances{
					Kill:    func() { node.kill("/train/1/worker/0/") },
					Preempt: func() { c.submit(client, competingSpec("high", 8), nil) },
				}
				if strings.HasPrefix(job.Name, "wide") { // Two workers would use a relay, whose real socket stops virtual time.
					d.MaxWorkers = 1
				}
				jobgen.Cluster{Control: client.Control(), Timeout: 2 * time.Minute}.CheckHosted(t, job.Hostable(), d)
			})
		})
	}
}
