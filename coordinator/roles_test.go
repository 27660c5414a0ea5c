package coordinator

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/rbac"
)

func specWith(steps string) string {
	return "{apiVersion: weir/v1, kind: Workflow, name: w, steps: " + steps + "}"
}

func TestUnknownTeamIsRefused(t *testing.T) {
	withRoles(t, func(t *testing.T, f *rolesFixture) {
		admin, member := f.user("ada", rbac.Cluster, rbac.Admin), f.user("lea", "vision", rbac.Submitter)
		outsider := f.user("olga", rbac.DefaultTeam, rbac.Admin)
		for name, c := range map[string]struct {
			client  weirv1.ControlClient
			team    string
			code    codes.Code
			message string
		}{
			"cluster secret":         {f.root, "visoin", codes.NotFound, `team "visoin" does not exist (did you mean "vision"?)`},
			"cluster admin":          {admin, "visoin", codes.NotFound, `team "visoin" does not exist (did you mean "vision"?)`},
			"no similar name":        {admin, "speech", codes.NotFound, `team "speech" does not exist;`},
			"the cluster-wide scope": {admin, rbac.Cluster, codes.NotFound, `team "everywhere" does not exist;`},
			"member":                 {member, "visoin", codes.PermissionDenied, `lea is not a member of team "visoin" (did you mean "vision"?)`},
			"outsider":               {outsider, "visoin", codes.PermissionDenied, `olga is not a member of team "visoin"`},
			"outsider, right name":   {outsider, "vision", codes.PermissionDenied, `olga is not a member of team "vision"`},
		} {
			ctx := control.WithTeam(f.ctx, c.team)
			_, submitErr := c.client.SubmitRun(ctx, &weirv1.SubmitRunRequest{Spec: specWith(commandSteps)})
			_, listErr := c.client.ListRuns(ctx, &weirv1.ListRunsRequest{})
			_, setSecretErr := c.client.SetSecret(ctx, &weirv1.SetSecretRequest{Name: "KEY", Value: []byte("long enough")})
			for _, err := range []error{submitErr, listErr, setSecretErr} {
				got := status.Convert(err)
				if got.Code() != c.code || !strings.HasPrefix(got.Message(), c.message) || (c.code == codes.PermissionDenied && got.Message() != c.message) {
					t.Errorf("%s: %v, want %v %q", name, err, c.code, c.message)
				}
			}
		}

		// The remedies that the error names work while WEIR_TEAM is still set.
		ctx := control.WithTeam(f.ctx, "speech")
		f.check(admin.ListTeams(ctx, &weirv1.ListTeamsRequest{}))
		f.check(admin.ChangeTeam(ctx, &weirv1.ChangeTeamRequest{Team: "speech"}))
		f.check(admin.SubmitRun(ctx, &weirv1.SubmitRunRequest{Spec: specWith(commandSteps)}))
	})
}

func TestNewClusterRestrictsCrossTeamPreemption(t *testing.T) {
	withRoles(t, func(t *testing.T, f *rolesFixture) {
		f.check(f.root.SetQueueSettings(f.ctx, &weirv1.SetQueueSettingsRequest{Settings: &weirv1.QueueSettings{NoBackfill: true}}))
		shares, err := f.root.ShowShares(f.ctx, &weirv1.ShowSharesRequest{})
		if err != nil || shares.Settings.CrossTeamPreemption != weirv1.CrossTeamPreemption_CROSS_TEAM_PREEMPTION_RESTRICTED {
			t.Errorf("settings %v, %v", shares.GetSettings(), err)
		}
	})
}

func TestRolesBelowTheRequiredOneAreDenied(t *testing.T) {
	withRoles(t, func(t *testing.T, f *rolesFixture) {
		submitter, teamAdmin := f.user("lea", "vision", rbac.Submitter), f.user("tom", "vision", rbac.Admin)
		_, err := submitter.SubmitRun(f.ctx, &weirv1.SubmitRunRequest{
			Spec: specWith("{inner: {workflow: inner.yaml}}"), Workflows: map[string]string{"inner.yaml": specWith(deploySteps)},
		})
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("a submitter deploys through a named workflow: %v", err)
		}
		if _, err := teamAdmin.ChangeTeam(f.ctx, &weirv1.ChangeTeamRequest{Team: "vision", Removed: true}); status.Code(err) != codes.PermissionDenied {
			t.Errorf("a team admin removes the team: %v", err)
		}

		f.user("ada", rbac.Cluster, rbac.Admin)
		limited := f.user("ada", "", rbac.Viewer)
		f.check(limited.ListRuns(f.ctx, &weirv1.ListRunsRequest{}))
		if _, err := limited.RemovePerson(f.ctx, &weirv1.RemovePersonRequest{Person: "lea"}); status.Code(err) != codes.PermissionDenied {
			t.Errorf("the viewer token of an admin removes a user: %v", err)
		}
	})
}
