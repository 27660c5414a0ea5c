package coordinator

import (
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
)

func TestSharedDataListsOnlyOwnRuns(t *testing.T) {
	withRoles(t, func(t *testing.T, f *rolesFixture) {
		f.check(f.root.ChangeTeam(f.ctx, &weirv1.ChangeTeamRequest{Team: "speech"}))
		owner, guest := f.user("vera", "vision", rbac.Admin), f.user("sam", "speech", rbac.Admin)
		f.check(owner.AddVersion(f.ctx, &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "data", Name: "clicks", Value: `"/clicks.csv"`}}))
		f.check(owner.ShareName(f.ctx, &weirv1.ShareNameRequest{Kind: "data", Name: "clicks", Team: "speech"}))
		const spec = `{apiVersion: weir/v1, kind: Workflow, name: w, inputs: {data: {type: file, default: clicks@1}},
  steps: {split: {operator: split, with: {data: "${inputs.data}", label: kind}}}}`
		want := make(map[weirv1.ControlClient][]uint64)
		var runs []string
		for _, client := range []weirv1.ControlClient{owner, guest} {
			response, err := client.SubmitRun(f.ctx, &weirv1.SubmitRunRequest{Spec: spec})
			f.check(nil, err)
			runs = append(runs, response.Run.Id)
			want[client], want[f.root] = []uint64{response.Run.Number}, append(want[f.root], response.Run.Number)
		}
		check := func(phase string) {
			for client, numbers := range want {
				response, err := client.ListVersions(f.ctx, &weirv1.ListVersionsRequest{Kind: "data"})
				f.check(nil, err)
				if got := response.Versions[0].Lineage; !slices.Equal(got.UsedBy, numbers) || got.Uses != uint64(len(numbers)) {
					t.Errorf("%s: lineage %v, want runs %v", phase, got, numbers)
				}
			}
		}
		check("live runs")
		for _, run := range runs {
			f.check(f.root.CancelRun(f.ctx, &weirv1.CancelRunRequest{Run: run}))
		}
		time.Sleep(20 * time.Minute) // virtual time, in which ended runs are archived
		check("ended runs")
	})
}
