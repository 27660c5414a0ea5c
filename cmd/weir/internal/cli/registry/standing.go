package registry

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// standing describes the caller's permissions in the current cluster. It is the zero value if no cluster is running: the
// next step is then 'weir dev', whose user has all permissions.
type standing struct {
	isConnected bool
	teamFlag    string // selects the team in the suggested commands; empty if the user has only one team
	role        rbac.Role
}

func (s standing) lacks(role rbac.Role) bool { return s.isConnected && s.role < role }

// askStanding asks the current cluster for the caller's role; team is the value of --team. The command also works offline, so it waits only briefly.
func askStanding(ctx context.Context, team string) (s standing) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	_ = login.WithCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) error { // An error leaves s zero.
		caller, err := client.GetCaller(ctx, &weirv1.GetCallerRequest{})
		if err != nil {
			return err
		}
		s = standing{isConnected: true, role: rbac.Role(caller.Everywhere)}
		right := caller.Rights[caller.Team]
		if team != "" {
			s.teamFlag = " --team " + shell.Quote(team)
		} else if caller.Team == "" && len(caller.Rights) > 1 { // The workflow must be able to run in each of the caller's teams.
			s.teamFlag, right = " --team TEAM", slices.Min(slices.Collect(maps.Values(caller.Rights)))
		}
		s.role = max(s.role, rbac.Role(right))
		return nil
	})
	return s
}

// nextSteps returns the commands that take the workflow in target to a deployed model.
func (s standing) nextSteps(target, name string) string {
	submit := fmt.Sprintf("  weir submit %s --watch%s", shell.Quote(target), s.teamFlag)
	deploy := fmt.Sprintf("  weir deploy %s%s    # by a member with the role operator\n", name, s.teamFlag)
	switch {
	case !s.isConnected:
		return "  weir dev    # in another terminal, unless a cluster is already running\n" + submit + "\n"
	case s.lacks(rbac.Submitter):
		return submit + "    # by a member with the role submitter\n" + deploy
	case s.lacks(rbac.Operator):
		return submit + "\n" + deploy
	}
	return submit + "\n"
}
