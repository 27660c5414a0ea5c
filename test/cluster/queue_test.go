package cluster_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
)

// sleepSpec returns a workflow of independent steps that each hold CPUs for a duration. extra lists additional step
// fields.
func sleepSpec(steps int, cpus float64, duration time.Duration, extra ...string) string {
	spec := "apiVersion: weir/v1\nkind: Workflow\nname: sleeper\nsteps:\n"
	for i := range steps {
		fields := append([]string{"operator: command", fmt.Sprintf("resources: {cpu: %g}", cpus), fmt.Sprintf("with: {command: [sleep, %v]}", duration)}, extra...)
		spec += fmt.Sprintf("  s%d: {%s}\n", i, strings.Join(fields, ", "))
	}
	return spec
}

func (c *cluster) submitAs(client *control.Client, user, spec string) *weirv1.Run {
	c.t.Helper()
	response, err := client.Control().SubmitRun(c.t.Context(), &weirv1.SubmitRunRequest{RequestId: rand.Text(), Spec: spec, User: user})
	if err != nil {
		c.t.Fatal(err)
	}
	return response.Run
}

// queueTime waits for a run to succeed and returns how long its first step was queued.
func (c *cluster) queueTime(client *control.Client, run *weirv1.Run) time.Duration {
	c.t.Helper()
	run = c.watch(client, run.Id, nil)
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		c.t.Fatal(describe(run))
	}
	return run.Steps[0].StartedAt.AsTime().Sub(run.SubmittedAt.AsTime())
}

func (c *cluster) queue(client *control.Client, run string) []*weirv1.QueuedGang {
	c.t.Helper()
	response, err := client.Control().ListQueue(c.t.Context(), &weirv1.ListQueueRequest{Run: run})
	if err != nil {
		c.t.Fatal(err)
	}
	return response.Gangs
}

func TestSmallRunsDoNotStarveALargeRun(t *testing.T) {
	t.Parallel()
	withCluster(t, 1, []uint32{2}, func(c *cluster, client *control.Client, _ []*launcher) {
		c.submitAs(client, "ann", sleepSpec(1, 0.25, 4*time.Second))
		large := c.submitAs(client, "ann", sleepSpec(1, 2, time.Second))
		for i := range 10 {
			time.Sleep(2 * time.Second)
			c.submitAs(client, fmt.Sprint("newcomer", i), sleepSpec(1, 0.25, 4*time.Second))
		}
		if waited := c.queueTime(client, large); waited > 5*time.Second {
			t.Errorf("the large run waited %v behind a 4s run", waited)
		}
	})
}

func TestAShortJobDoesNotWaitForAllTrialsOfASweep(t *testing.T) {
	t.Parallel()
	for _, user := range []string{"bob", "ann"} {
		withCluster(t, 1, []uint32{2}, func(c *cluster, client *control.Client, _ []*launcher) {
			c.submitAs(client, "ann", sleepSpec(20, 2, 10*time.Second))
			if waited := c.queueTime(client, c.submitAs(client, user, sleepSpec(1, 2, time.Second))); waited > 11*time.Second {
				t.Errorf("the run of %s waited %v, want at most the 10s of one trial", user, waited)
			}
		})
	}
}

func TestQueueReportsOrderReasonsAndStartTimes(t *testing.T) {
	t.Parallel()
	withCluster(t, 1, []uint32{4}, func(c *cluster, client *control.Client, _ []*launcher) {
		c.submitAs(client, "ann", sleepSpec(1, 3, 55*time.Second, "timeout: 1m"))
		head := c.submitAs(client, "ann", sleepSpec(1, 4, time.Second, "timeout: 10s"))
		later := c.submitAs(client, "ann", sleepSpec(1, 1, time.Second))
		if waited := c.queueTime(client, c.submitAs(client, "ann", sleepSpec(1, 1, time.Second, "timeout: 30s"))); waited > time.Second {
			t.Errorf("a command that can be backfilled waited %v", waited)
		}
		queue := c.queue(client, "")
		if len(queue) != 2 || queue[0].Run != head.Number || !slices.Equal(queue[0].Reserved, []string{"n1"}) || queue[1].Cause != weirv1.WaitCause_WAIT_CAUSE_TURN {
			t.Fatalf("the queue is %v", queue)
		}
		for i, want := range []time.Duration{65 * time.Second, 80 * time.Second} { // These include each step's grace period.
			if got := queue[i].Expected.AsTime().Sub(head.SubmittedAt.AsTime()).Round(time.Second); got != want {
				t.Errorf("%s is expected after %v, want %v", queue[i].Name, got, want)
			}
		}
		if gangs := c.queue(client, later.Id); len(gangs) != 1 || gangs[0].Position != 2 || !strings.Contains(gangs[0].Reason, "reserved for run 2 s0") || len(gangs[0].Advice) == 0 {
			t.Errorf("the queue entry of the later run is %v", gangs)
		}

		request := &weirv1.SetPriorityRequest{Run: later.Id, Priority: weirv1.Priority_PRIORITY_HIGH}
		if _, err := client.Control().SetPriority(c.t.Context(), request); err != nil {
			t.Fatal(err)
		}
		if waited := c.queueTime(client, later); waited > 3*time.Second {
			t.Errorf("after raising its priority, the run waited %v", waited)
		}
	})
}

func TestQueueStateSurvivesLeaderFailover(t *testing.T) {
	t.Parallel()
	withCluster(t, 3, []uint32{4}, func(c *cluster, client *control.Client, _ []*launcher) {
		settings := &weirv1.QueueSettings{People: map[string]*weirv1.Allowance{"eve": {Limit: &weirv1.Amount{Steps: new(uint64(0))}}}}
		if _, err := client.Control().SetQueueSettings(c.t.Context(), &weirv1.SetQueueSettingsRequest{Settings: settings}); err != nil {
			t.Fatal(err)
		}
		c.submitAs(client, "ann", sleepSpec(1, 3, 150*time.Second))
		head := c.submitAs(client, "ann", sleepSpec(1, 4, time.Second))
		c.queue(client, "") // Capacity is now reserved for the head.
		c.submitAs(client, "kim", sleepSpec(1, 1, time.Hour, "preemptible: true"))
		limited := c.submitAs(client, "eve", sleepSpec(1, 1, time.Second))
		c.submitAs(client, "newcomer", sleepSpec(1, 4, time.Hour))
		time.Sleep(130 * time.Second)
		c.stop(c.leader())
		if waited := c.queueTime(client, head); waited > 152*time.Second {
			t.Errorf("the head has waited %v", waited)
		}
		if queue := c.queue(client, limited.Id); len(queue) != 1 || queue[0].Cause != weirv1.WaitCause_WAIT_CAUSE_PERSON_LIMIT {
			t.Errorf("the queue entry of a run over its user's limit is %v", queue)
		}
		response, err := client.Control().ShowShares(c.t.Context(), &weirv1.ShowSharesRequest{})
		i := slices.IndexFunc(response.GetShares(), func(s *weirv1.Share) bool { return s.Person == "ann" })
		// Ann used three quarters of the cluster for over two minutes, and usage decays with a half-life of a week.
		if err != nil || i < 0 || response.Shares[i].Lately < 1e-4 {
			t.Errorf("the new leader reports the shares %v, %v", response, err)
		}
	})
}
