package cluster_test

import (
	"context"
	"crypto/rand"
	"fmt"
	random "math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/soak"
)

// schedule creates a schedule for a one-command workflow. start is its trigger, in YAML.
func (c *cluster) schedule(ctx context.Context, client *control.Client, name, start string) {
	c.t.Helper()
	spec := fmt.Sprintf("{apiVersion: weir/v1, kind: Workflow, name: %s, start: [%s], steps: {x: {operator: command, with: {command: [output, '{}']}}}}", name, start)
	request := &weirv1.PutScheduleRequest{RequestId: rand.Text(), Run: &weirv1.SubmitRunRequest{SpecName: "test.yaml", Spec: spec}}
	for {
		_, err := client.Control().PutSchedule(ctx, request)
		if status.Code(err) != codes.FailedPrecondition {
			if err != nil {
				c.t.Fatal(err)
			}
			return
		}
		<-time.After(time.Second) // The current log format is not active yet.
	}
}

// TestSchedulesFireExactlyOnce repeatedly stops the leader, often just as a schedule fires, and counts the runs.
func TestSchedulesFireExactlyOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.network.SetLatency(5 * time.Millisecond)
		c.startNode("n1")
		client := c.client(secret)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
		defer cancel()
		c.schedule(ctx, client, "by-the-minute", `{cron: "* * * * *"}`)
		c.schedule(ctx, client, "by-data", `{data: clicks}`)
		c.schedule(ctx, client, "by-run", `{run: by-data}`)
		start := time.Now().Truncate(time.Minute)

		kills := soak.Size(budget.Size(2, 8), 20)
		rng := random.New(random.NewPCG(1, 0))
		for i := range kills {
			leader := c.leader()
			// Every other leader stops within the first 50 ms of a minute, while it is submitting the scheduled run.
			next := time.Now().Truncate(time.Minute).Add(time.Minute)
			if i%2 == 0 {
				next = next.Add(time.Duration(rng.IntN(50)) * time.Millisecond)
			} else {
				next = next.Add(-time.Duration(rng.IntN(30_000)) * time.Millisecond)
			}
			<-time.After(time.Until(next))
			added := make(chan error, 1)
			go func() { // The client retries until a leader responds.
				version := &weirv1.NamedVersion{Kind: "data", Name: "clicks", Value: `"x"`, Digest: fmt.Sprint(i)}
				_, err := client.Control().AddVersion(ctx, &weirv1.AddVersionRequest{RequestId: rand.Text(), Version: version})
				added <- err
			}()
			<-time.After(time.Duration(rng.IntN(20)) * time.Millisecond)
			c.stop(leader)
			if err := <-added; err != nil {
				t.Fatal(err)
			}
			c.start(c.peers[slices.IndexFunc(c.peers, func(p coordinator.Peer) bool { return p.ID == leader })])
		}
		<-time.After(3 * time.Minute)

		response, err := client.Control().ListRuns(ctx, &weirv1.ListRunsRequest{Limit: 1000})
		if err != nil {
			t.Fatal(err)
		}
		runs := make(map[string]int)
		for _, run := range response.Runs {
			started := run.Schedule + " " + run.Cause
			if run.Cause == "" {
				started += run.FiredAt.AsTime().Format("15:04")
			}
			runs[started]++
			if runs[started] > 1 {
				t.Errorf("%d runs for %s", runs[started], started)
			}
		}
		for minute := start.Add(time.Minute); minute.Before(time.Now().Add(-time.Minute)); minute = minute.Add(time.Minute) {
			if runs["by-the-minute "+minute.UTC().Format("15:04")] == 0 {
				t.Errorf("no run at %v", minute)
			}
		}
		byRun := 0
		for _, run := range response.Runs {
			if run.Schedule == "by-run" {
				byRun++
			}
		}
		for i := range kills {
			if runs[fmt.Sprintf("by-data dataset clicks@%d", i+1)] == 0 {
				t.Errorf("no run for version %d of the dataset", i+1)
			}
		}
		if byRun != kills {
			t.Errorf("%d runs were triggered by runs of by-data, want %d", byRun, kills)
		}
	})
}

// Of the firings that are missed while no coordinator runs, only the last one starts a run.
func TestMissedFiringsStartOneRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		client := c.client(secret)
		ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
		defer cancel()
		c.schedule(ctx, client, "hourly", `{cron: "0 * * * *"}`)
		c.stop("c1")
		<-time.After(10*time.Hour + time.Minute)
		c.start(c.peers[0])
		c.startNode("n1") // An agent that reconnects for ten hours would cost much CPU time.
		c.leader()
		<-time.After(time.Minute)
		response, err := client.Control().ListRuns(ctx, &weirv1.ListRunsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if len(response.Runs) != 1 {
			t.Errorf("%d runs for ten hours without a coordinator", len(response.Runs))
		}
		schedules, err := client.Control().ListSchedules(ctx, &weirv1.ListSchedulesRequest{})
		if err != nil {
			t.Fatal(err)
		}
		s := schedules.Schedules[0]
		if s.Firings != 10 || s.Dropped != 9 {
			t.Errorf("%d firings and %d dropped, want 10 and 9", s.Firings, s.Dropped)
		}
		if s.RunState != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Errorf("the schedule reports its last run as %v", s.RunState)
		}
	})
}

// If several dataset versions arrive during a run, each triggers a run that reads that version rather than the latest
// one.
func TestQueuedFiringsReadTheirTriggeringVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		spec := `{apiVersion: weir/v1, kind: Workflow, name: daily, start: [{data: clicks}], inputs: {raw: {type: file, default: clicks@latest}},
			steps: {x: {operator: command, with: {command: [sleep, 5s, "${inputs.raw}"]}}}}`
		c.schedule(ctx, client, "first", `{cron: "0 0 1 1 *"}`) // This waits until the log format supports schedules.
		request := &weirv1.PutScheduleRequest{RequestId: rand.Text(), Run: &weirv1.SubmitRunRequest{SpecName: "test.yaml", Spec: spec}}
		if _, err := client.Control().PutSchedule(ctx, request); err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			version := &weirv1.NamedVersion{Kind: "data", Name: "clicks", Value: fmt.Sprintf(`"day %d"`, i+1)}
			if _, err := client.Control().AddVersion(ctx, &weirv1.AddVersionRequest{RequestId: rand.Text(), Version: version}); err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(time.Minute)
		response, err := client.Control().ListRuns(ctx, &weirv1.ListRunsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		var seen []string
		for _, run := range slices.Backward(response.Runs) {
			seen = append(seen, run.Inputs["raw"])
		}
		if want := []string{`"day 1"`, `"day 2"`, `"day 3"`}; !slices.Equal(seen, want) {
			t.Errorf("the runs have read %v, want %v", seen, want)
		}
	})
}
