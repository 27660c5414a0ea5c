package cluster_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
)

const splitSpec = `
apiVersion: weir/v1
kind: Workflow
name: splitting
start: [{cron: "0 3 1 7 *"}]
inputs: {data: {type: file, default: table.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label}}
`

// sharingCluster is a cluster in which team vision can share datasets and workflows with team speech.
type sharingCluster struct {
	*cluster
	admin, vision, speech *control.Client
}

func newSharingCluster(t *testing.T) sharingCluster {
	c := newCluster(t, 1)
	c.startNode("n1")
	s := sharingCluster{cluster: c, admin: c.client(secret)}
	member := func(team string) *control.Client {
		if _, err := s.admin.Control().ChangeTeam(control.WithFullValues(t.Context()), &weirv1.ChangeTeamRequest{Team: team}); err != nil {
			t.Fatal(err)
		}
		response, err := s.admin.Control().CreateToken(t.Context(), &weirv1.CreateTokenRequest{Person: team, Team: team, Right: weirv1.Right_RIGHT_ADMIN})
		if err != nil {
			t.Fatal(err)
		}
		return c.client(response.Token)
	}
	s.vision, s.speech = member("vision"), member("speech")
	return s
}

// table stores a table of team vision and returns its file value, in a different encoding than the workflow compiler's.
func (s sharingCluster) table(records int) string {
	content := []byte("x,label\n" + strings.Repeat("1,a\n2,b\n", records/2))
	if _, err := s.vision.Control().StoreObjects(s.t.Context(), &weirv1.StoreObjectsRequest{Contents: [][]byte{content}}); err != nil {
		s.t.Fatal(err)
	}
	return fmt.Sprintf(`{"object": %q, "$file": "table.csv", "bytes": %d}`, cas.Digest(content), len(content))
}

func (s sharingCluster) add(kind, name, value string) {
	version := &weirv1.NamedVersion{Kind: kind, Name: name, Value: value}
	if _, err := s.vision.Control().AddVersion(s.t.Context(), &weirv1.AddVersionRequest{Version: version}); err != nil {
		s.t.Fatal(err)
	}
}

func (s sharingCluster) share(kind, name string, shared bool) {
	if _, err := s.vision.Control().ShareName(s.t.Context(), &weirv1.ShareNameRequest{Kind: kind, Name: name, Team: "speech", Ended: !shared}); err != nil {
		s.t.Fatal(err)
	}
}

func (s sharingCluster) addWorkflow(name string) {
	spec, _ := json.Marshal(splitSpec)
	s.add("workflow", name, fmt.Sprintf(`{"spec": %s, "inputs": {"#data": %s}}`, spec, s.table(40)))
}

func TestCopiesOfARunReadSharedDataWhileItIsShared(t *testing.T) {
	t.Parallel()
	const nested = "{apiVersion: weir/v1, kind: Workflow, name: outer, steps: {inner: {operator: prep@1}}}"
	for name, c := range map[string]struct {
		kind    string
		request *weirv1.SubmitRunRequest
	}{
		"data set":         {"data", &weirv1.SubmitRunRequest{Spec: splitSpec, Inputs: map[string]string{"data": `"prep@latest"`}}},
		"base workflow":    {"workflow", &weirv1.SubmitRunRequest{Base: "prep@latest"}},
		"workflow as step": {"workflow", &weirv1.SubmitRunRequest{Spec: nested}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSharingCluster(t)
				if c.kind == "data" {
					s.add("data", "prep", s.table(40))
				} else {
					s.addWorkflow("prep")
				}
				s.share(c.kind, "prep", true)
				run := s.runToEnd(s.speech, c.request, weirv1.RunState_RUN_STATE_SUCCEEDED)
				for range 2 { // a copy, and a copy of the copy
					run = s.runToEnd(s.speech, &weirv1.SubmitRunRequest{Like: run.Id, Anew: true}, weirv1.RunState_RUN_STATE_SUCCEEDED)
				}
				s.runToEnd(s.speech, &weirv1.SubmitRunRequest{Base: run.Id, Fresh: true}, weirv1.RunState_RUN_STATE_SUCCEEDED)
				s.share(c.kind, "prep", false)
				s.runToEnd(s.speech, &weirv1.SubmitRunRequest{Like: run.Id, Anew: true}, weirv1.RunState_RUN_STATE_FAILED)
			})
		})
	}
}

func TestForkNeedsItsDataToBeSharedStill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSharingCluster(t)
		s.add("data", "prep", s.table(40))
		s.share("data", "prep", true)
		spec := splitSpec + `  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}, epochs: 5}}`
		request := &weirv1.SubmitRunRequest{Spec: spec, Inputs: map[string]string{"data": `"prep@latest"`}}
		parent := s.runToEnd(s.speech, request, weirv1.RunState_RUN_STATE_SUCCEEDED)
		longer := func() *weirv1.SubmitRunRequest {
			return &weirv1.SubmitRunRequest{Fork: &weirv1.ForkRequest{Run: parent.Id, At: 5}, Settings: map[string]string{"train.epochs": "8"}}
		}
		if run := s.runToEnd(s.speech, longer(), weirv1.RunState_RUN_STATE_SUCCEEDED); run.Steps[1].Assignment.GetRestore().GetVersion() != 5 {
			t.Errorf("the fork could not read its parent's checkpoint: %s", describe(run))
		}
		s.share("data", "prep", false)
		if _, err := s.speech.Control().SubmitRun(t.Context(), longer()); err == nil || !strings.Contains(err.Error(), "no longer shared") {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}

func TestRetryReadsAnotherSharedVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSharingCluster(t)
		s.add("data", "clicks", s.table(40))
		s.add("data", "clicks", s.table(60))
		s.add("data", "private", s.table(80))
		s.share("data", "clicks", true)
		run := s.runToEnd(s.speech, &weirv1.SubmitRunRequest{Spec: splitSpec, Inputs: map[string]string{"data": `"clicks@1"`}}, weirv1.RunState_RUN_STATE_SUCCEEDED)
		// The admin sees the data of both teams, but the run does not.
		_, err := s.admin.Control().RetryRun(t.Context(), &weirv1.RetryRunRequest{Run: run.Id, Inputs: map[string]string{"data": `"private@1"`}})
		wantRefused(t, err, codes.InvalidArgument, `no dataset "private"`)
		if _, err := s.speech.Control().RetryRun(t.Context(), &weirv1.RetryRunRequest{Run: run.Id, Inputs: map[string]string{"data": `"clicks@2"`}}); err != nil {
			t.Fatal(err)
		}
		run = s.wantEnd(s.speech, run.Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
		if records := run.Steps[0].Outputs["records"]; records != "60" || len(run.Names) != 1 || run.Names[0].Version != 2 {
			t.Errorf("%s records from %v, want 60 from clicks@2", records, run.Names)
		}
	})
}

func TestDraftAndScheduleReadTheFilesOfASharedBase(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSharingCluster(t)
		api := s.speech.Control()
		s.addWorkflow("prep")
		s.share("workflow", "prep", true)
		draft, err := api.CheckWorkflow(t.Context(), &weirv1.CheckWorkflowRequest{Base: "prep@1"})
		if err != nil || !slices.Contains(draft.Columns, "label") {
			t.Errorf("the draft has the columns %v, %v", draft.GetColumns(), err)
		}
		if _, err := api.PutSchedule(t.Context(), &weirv1.PutScheduleRequest{Run: &weirv1.SubmitRunRequest{Base: "prep@1", Fresh: true}}); err != nil {
			t.Fatal(err)
		}
		for i, want := range []weirv1.RunState{weirv1.RunState_RUN_STATE_SUCCEEDED, weirv1.RunState_RUN_STATE_FAILED} {
			trigger := &weirv1.ChangeScheduleRequest{Name: "splitting", Action: weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER}
			if _, err := api.ChangeSchedule(t.Context(), trigger); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second) // The leader submits the run.
			s.wantEnd(s.speech, fmt.Sprint(i+1), want)
			s.share("workflow", "prep", false)
		}
	})
}
