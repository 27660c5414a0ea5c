package state

import (
	"errors"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/proto"
)

func TestRunInUseIsNotRemoved(t *testing.T) {
	ended := &weirv1.Run{Id: "A", Number: 1, State: weirv1.RunState_RUN_STATE_SUCCEEDED}
	const checkpoint = `"checkpoints/A/train/1.json"`
	for _, c := range []struct {
		name, want string
		state      *weirv1.ClusterState
	}{
		{"a deployment follows it", "weir deployment rm d", &weirv1.ClusterState{Deployments: []*weirv1.Deployment{
			{Name: "d", Team: "b", Settings: &weirv1.DeploymentSettings{Training: "A/train"}},
		}}},
		{"a deployment can roll back to its checkpoint", "weir deployment rm d", &weirv1.ClusterState{Deployments: []*weirv1.Deployment{
			{Name: "d", Team: "b", Earlier: []*weirv1.ServedVersion{{Point: "1.1.50"}}},
		}}},
		{"a run starts from its checkpoint", "run 2 uses", &weirv1.ClusterState{Runs: []*weirv1.Run{
			{Id: "B", Number: 2, Team: "b", State: weirv1.RunState_RUN_STATE_PENDING, Inputs: map[string]string{"from": checkpoint}},
		}}},
		{"a schedule names its checkpoint", "weir schedule rm s", &weirv1.ClusterState{Schedules: []*weirv1.Schedule{
			{Name: "s", Team: "b", Request: &weirv1.SubmitRunRequest{Spec: checkpoint}},
		}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.state.Format, c.state.Runs = Format, append([]*weirv1.Run{proto.CloneOf(ended)}, c.state.Runs...)
			m, runs := New(), []*weirv1.RemovedRun{{Id: "A", Number: 1}}
			m.state, m.lookup = c.state, newIndex(c.state)
			if got := m.RemovalBlockers(runs)["A"]; !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if got := m.For(rbac.Teams{"default"}).RemovalBlockers(runs)["A"]; !strings.HasSuffix(got, "another team uses it") {
				t.Errorf("the run's own team gets %q", got)
			}
			removal := &weirv1.RunRemoval{Batch: 1, Digest: "d", Runs: runs}
			result := m.Apply(1, &weirv1.Entry{Format: Format, Command: &weirv1.Entry_RemoveRuns{RemoveRuns: removal}})
			if !errors.Is(result.Err, rules.ErrStale) || m.IsRemoved(1) {
				t.Errorf("the entry was applied: %v", result.Err)
			}
		})
	}
}

func TestStoreEntriesNeedFormat6(t *testing.T) {
	m := New()
	for i, entry := range []*weirv1.Entry{
		{Command: &weirv1.Entry_SetStoreQuota{SetStoreQuota: &weirv1.SetStoreQuotaRequest{Team: "default", Bytes: 1}}},
		{Command: &weirv1.Entry_RemoveRuns{RemoveRuns: &weirv1.RunRemoval{Batch: 1, Digest: "d"}}},
		{Command: &weirv1.Entry_RunsPurged{RunsPurged: &weirv1.RunsPurged{}}},
	} {
		entry.Format = 5
		if result := m.Apply(uint64(i+1), entry); !errors.Is(result.Err, rules.ErrInvalid) || m.state.Store != nil {
			t.Errorf("%v: %v", entry, result.Err)
		}
	}
}
