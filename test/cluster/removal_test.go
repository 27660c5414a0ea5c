package cluster_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
)

func (c *cluster) removeRun(client *control.Client, name string) ([]uint64, error) {
	response, err := client.Control().RemoveRun(c.t.Context(), &weirv1.RemoveRunRequest{RequestId: rand.Text(), Run: name})
	return response.GetNumbers(), err
}

func wantRefused(t *testing.T, err error, code codes.Code, text string) {
	t.Helper()
	if status.Code(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, code, text)
	}
}

// keysOfRun returns the keys in the directories of a run.
func (c *cluster) keysOfRun(run *weirv1.Run) (keys []string) {
	all, err := c.blobs.List(c.t.Context(), "")
	if err != nil {
		c.t.Fatal(err)
	}
	for _, o := range all {
		if strings.Contains(o.Key, run.Id) || strings.HasPrefix(o.Key, fmt.Sprintf("trainings/%d/", run.Number)) {
			keys = append(keys, o.Key)
		}
	}
	return keys
}

func TestRemovingARunDeletesItsFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startNode("n1")
		client, ctx := c.client(secret), t.Context()
		api := client.Control()
		const export = "  export: {operator: export, with: {model: \"${steps.train.model}\", name: digits}}\n"
		run := c.submit(client, trainingSpec+export, digitsInputs(t))
		_, err := c.removeRun(client, "1")
		wantRefused(t, err, codes.FailedPrecondition, "weir run cancel 1")
		run = c.watch(client, run.Id, nil)
		time.Sleep(time.Second) // Let its tasks exit.

		alias := &weirv1.SetAliasRequest{Kind: "model", Name: "digits", Alias: "production", Version: 1}
		if _, err := api.SetAlias(ctx, alias); err != nil {
			t.Fatal(err)
		}
		_, err = c.removeRun(client, "1")
		wantRefused(t, err, codes.FailedPrecondition, "digits@production")
		alias.Version = 0
		if _, err := api.SetAlias(ctx, alias); err != nil {
			t.Fatal(err)
		}
		_, err = c.removeRun(client, "1")
		wantRefused(t, err, codes.FailedPrecondition, "weir model rm digits@1")
		if _, err := api.RemoveVersion(ctx, &weirv1.RemoveVersionRequest{Kind: "model", Name: "digits", Version: 1}); err != nil {
			t.Fatal(err)
		}

		request := &weirv1.RemoveRunRequest{RequestId: rand.Text(), Run: "last"}
		for range 2 { // A repeated request succeeds.
			if _, err := api.RemoveRun(ctx, request); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := api.GetRun(ctx, &weirv1.GetRunRequest{Run: run.Id}); status.Code(err) != codes.NotFound {
			t.Errorf("the removed run: %v", err)
		}
		if len(c.keysOfRun(run)) == 0 {
			t.Error("its files were deleted without a grace period")
		}
		// A new run of the same workflow gets a new number, and does not reuse the removed run's outputs from the step
		// cache.
		repeated, err := api.SubmitRun(ctx, &weirv1.SubmitRunRequest{Spec: trainingSpec, Inputs: digitsInputs(t)})
		if err != nil {
			t.Fatal(err)
		}
		next := c.watch(client, repeated.Run.Id, nil)
		if next.Number != 2 || slices.ContainsFunc(next.Steps, func(s *weirv1.Step) bool { return s.ReusedFrom != "" }) {
			t.Errorf("the next run has the number %d, or reuses a step: %s", next.Number, describe(next))
		}
		c.stop(c.leader()) // The next leader finishes the deletion.
		time.Sleep(130 * time.Second)
		if remaining := c.keysOfRun(run); len(remaining) > 0 || len(c.keysOfRun(next)) == 0 {
			t.Errorf("left of the removed run: %v; the other one has %d keys", remaining, len(c.keysOfRun(next)))
		}
		audit, err := api.ReadAudit(ctx, &weirv1.ReadAuditRequest{})
		if err != nil || !slices.ContainsFunc(audit.Records, func(r *weirv1.AuditRecord) bool {
			return r.Action == "RemoveRun" && r.Problem == "" && strings.Contains(r.Subject, "run 1")
		}) {
			t.Errorf("the audit log lacks the removal: %v, %v", audit, err)
		}
	})
}

func TestArchivedRunIsRemovedWithItsChildren(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		loop := c.watch(client, c.submit(client, `
apiVersion: weir/v1
kind: Workflow
name: loop
steps:
  trial:
    each: {x: [1, 2]}
    steps:
      first: {operator: command, with: {command: [output, '{"y": ${each.x}}']}}
`, nil).Id, nil)
		c.forceArchival(client, 210)
		// One child returns to the state, and its old record stays in the archive.
		if _, err := client.Control().LabelRun(t.Context(), &weirv1.LabelRunRequest{Run: "3", Tags: map[string]string{"a": "b"}}); err != nil {
			t.Fatal(err)
		}
		_, err := c.removeRun(client, "2")
		wantRefused(t, err, codes.FailedPrecondition, "weir run rm 1")
		if numbers, err := c.removeRun(client, loop.Id); err != nil || len(numbers) != 3 || numbers[0] != 1 {
			t.Fatalf("removed %v, %v", numbers, err)
		}
		for range 2 {
			for _, name := range []string{"1", "2", "3", loop.Id} {
				if _, err := client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: name}); status.Code(err) != codes.NotFound {
					t.Errorf("run %s: %v", name, err)
				}
			}
			if list, err := client.Control().ListRuns(t.Context(), &weirv1.ListRunsRequest{Summaries: true}); err != nil || list.Total != 210 {
				t.Errorf("%d runs are listed, %v", list.GetTotal(), err)
			}
			c.stop("c1") // Its index is rebuilt from the store.
			c.start(c.peers[0])
		}
	})
}

func TestRemovalAndQuotasNeedPermissions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		admin, ctx := c.client(secret), control.WithFullValues(t.Context())
		if _, err := admin.Control().ChangeTeam(ctx, &weirv1.ChangeTeamRequest{Team: "vision"}); err != nil {
			t.Fatal(err)
		}
		user := func(name string, role weirv1.Right) *control.Client {
			response, err := admin.Control().CreateToken(ctx, &weirv1.CreateTokenRequest{Person: name, Team: "vision", Right: role})
			if err != nil {
				t.Fatal(err)
			}
			return c.client(response.Token)
		}
		owner, colleague := user("ada", weirv1.Right_RIGHT_SUBMITTER), user("bo", weirv1.Right_RIGHT_SUBMITTER)
		viewer, operator := user("cy", weirv1.Right_RIGHT_VIEWER), user("di", weirv1.Right_RIGHT_OPERATOR)
		for range 2 {
			c.watch(owner, c.submit(owner, fmt.Sprintf(outputCommandSpec, "own"), nil).Id, nil)
		}
		time.Sleep(time.Second)
		for _, denied := range []*control.Client{colleague, viewer} {
			_, err := c.removeRun(denied, "1")
			wantRefused(t, err, codes.PermissionDenied, "")
		}
		for name, allowed := range map[string]*control.Client{"1": owner, "2": operator} {
			if _, err := c.removeRun(allowed, name); err != nil {
				t.Error(err)
			}
		}
		_, err := user("ed", weirv1.Right_RIGHT_ADMIN).Control().SetStoreQuota(ctx, &weirv1.SetStoreQuotaRequest{Team: "vision"})
		wantRefused(t, err, codes.PermissionDenied, "")
		_, err = admin.Control().SetStoreQuota(ctx, &weirv1.SetStoreQuotaRequest{Team: "visoin", Bytes: 1})
		wantRefused(t, err, codes.NotFound, "visoin")
	})
}

func TestFullQuotaRefusesOnlyNewWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		client, ctx := c.client(secret), t.Context()
		api := client.Control()
		const quota = 1000
		if _, err := api.SetStoreQuota(ctx, &weirv1.SetStoreQuotaRequest{Team: "default", Bytes: quota}); err != nil {
			t.Fatal(err)
		}
		run := c.submit(client, trainingSpec, digitsInputs(t))
		if _, err := api.PutSchedule(ctx, &weirv1.PutScheduleRequest{Run: &weirv1.SubmitRunRequest{
			Spec: fmt.Sprintf(outputCommandSpec, "tick") + "start: [{cron: \"2 0 * * *\"}]\n", // Virtual time starts at midnight.
		}}); err != nil {
			t.Fatal(err)
		}
		if err := c.blobs.Put(ctx, "logs/"+run.Id+"/noise", make([]byte, quota)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(61 * time.Second) // Wait for the next usage measurement.
		submit := func() error {
			_, err := api.SubmitRun(ctx, &weirv1.SubmitRunRequest{Spec: fmt.Sprintf(outputCommandSpec, "next")})
			return err
		}
		wantRefused(t, submit(), codes.ResourceExhausted, "'weir run rm' (run 1 has")
		_, err := api.AddVersion(ctx, &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "data", Name: "d", Value: `"x"`}})
		wantRefused(t, err, codes.ResourceExhausted, "quota")
		_, err = api.ChangeSchedule(ctx, &weirv1.ChangeScheduleRequest{Name: "tick", Action: weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER})
		wantRefused(t, err, codes.ResourceExhausted, "quota")
		time.Sleep(time.Minute) // Wait for the schedule to fire.

		c.startNode("n1")
		run = c.watch(client, run.Id, nil)
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Fatalf("over the quota: %s", describe(run))
		}
		time.Sleep(time.Second)
		if schedules, err := api.ListSchedules(ctx, &weirv1.ListSchedulesRequest{}); err != nil || !strings.Contains(schedules.String(), "quota exceeded") {
			t.Errorf("the schedule does not report the quota: %v, %v", schedules, err)
		}
		_, err = api.RetryRun(ctx, &weirv1.RetryRunRequest{Run: "1", Step: "train"})
		wantRefused(t, err, codes.ResourceExhausted, "quota")
		response, err := api.ShowStore(ctx, &weirv1.ShowStoreRequest{})
		if err != nil || len(response.Teams) != 1 || response.Teams[0].QuotaBytes != quota || response.Teams[0].Bytes <= quota {
			t.Errorf("usage: %v, %v", response.GetTeams(), err)
		}
		if _, err := c.removeRun(client, "1"); err != nil {
			t.Fatal(err)
		}
		if err := submit(); err != nil {
			t.Errorf("after the removal: %v", err)
		}
	})
}

// archiveFailingStore rejects writes to the log archive while down is set.
type archiveFailingStore struct {
	blob.Store
	down *atomic.Bool
}

func (s archiveFailingStore) Create(ctx context.Context, key string, content []byte) (bool, error) {
	if s.down.Load() && strings.HasPrefix(key, "raft/") {
		return false, errors.New("injected")
	}
	return s.Store.Create(ctx, key, content)
}

func (s archiveFailingStore) Put(ctx context.Context, key string, content []byte) error {
	if s.down.Load() && strings.HasPrefix(key, "raft/") {
		return errors.New("injected")
	}
	return s.Store.Put(ctx, key, content)
}

// A restore would bring back a run whose removal is not in the log archive, so its files must still be there.
func TestFilesStayUntilTheRemovalIsArchived(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.stop("c1")
		var down atomic.Bool
		c.blobs = archiveFailingStore{c.blobs, &down}
		c.start(c.peers[0])
		client := c.client(secret)
		run := c.submit(client, fmt.Sprintf(outputCommandSpec, "w"), nil)
		if _, err := client.Control().CancelRun(t.Context(), &weirv1.CancelRunRequest{Run: run.Id}); err != nil {
			t.Fatal(err)
		}
		if err := c.blobs.Put(t.Context(), "logs/"+run.Id+"/a", nil); err != nil {
			t.Fatal(err)
		}
		down.Store(true)
		if _, err := c.removeRun(client, "1"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Minute)
		_, err := client.Control().PruneStore(t.Context(), &weirv1.PruneStoreRequest{})
		wantRefused(t, err, codes.FailedPrecondition, "log archive")
		if len(c.keysOfRun(run)) == 0 {
			t.Error("the files were deleted before the removal was archived")
		}
		down.Store(false)
		time.Sleep(90 * time.Second)
		if left := c.keysOfRun(run); len(left) > 0 {
			t.Errorf("keys remain after the removal was archived: %v", left)
		}
	})
}
