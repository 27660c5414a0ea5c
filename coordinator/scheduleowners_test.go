package coordinator

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
)

// rolesFixture is a control plane with the team vision, for tests that call it as several users.
type rolesFixture struct {
	*peers
	ctx context.Context
	// root has the cluster secret and the login name "operations".
	root weirv1.ControlClient
}

// withRoles runs a test on virtual time.
func withRoles(t *testing.T, test func(t *testing.T, f *rolesFixture)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		f := &rolesFixture{peers: newPeers(t), ctx: ctx}
		defer f.stopAll()
		f.start("a", 1)
		f.start("b", 1)
		f.start("c", 1)
		_, leader := f.submit(ctx)
		f.check(nil, awaitFormat(ctx, leader))
		f.root = f.dial("s", "operations")
		f.check(f.root.ChangeTeam(ctx, &weirv1.ChangeTeamRequest{Team: "vision"}))
		test(t, f)
	})
}

func (f *rolesFixture) check(_ any, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *rolesFixture) dial(token, login string) weirv1.ControlClient {
	client, err := control.New(control.Config{Addresses: []string{"a:1", "b:1", "c:1"}, Token: token, User: login, Dial: f.network.Dial})
	f.check(nil, err)
	f.t.Cleanup(func() { client.Close() })
	return client.Control()
}

// user adds a user with a role in a team.
func (f *rolesFixture) user(name, team string, role rbac.Role) weirv1.ControlClient {
	f.t.Helper()
	response, err := f.root.CreateToken(f.ctx, &weirv1.CreateTokenRequest{Person: name, Team: team, Right: weirv1.Right(role)})
	f.check(nil, err)
	return f.dial(response.Token, "")
}

const (
	commandSteps = "{a: {operator: command, with: {command: [x]}}}"
	deploySteps  = "{a: {operator: deploy, with: {name: m, model: m@champion}}}"
)

// addSchedule adds a schedule to team vision that starts every minute.
func (f *rolesFixture) addSchedule(client weirv1.ControlClient, name, steps string) {
	f.t.Helper()
	spec := fmt.Sprintf(`{apiVersion: weir/v1, kind: Workflow, name: %s, start: [{cron: "* * * * *"}, {model: m@champion}], steps: %s}`, name, steps)
	f.check(client.PutSchedule(control.WithTeam(f.ctx, "vision"), &weirv1.PutScheduleRequest{Run: &weirv1.SubmitRunRequest{Spec: spec}}))
}

func (f *rolesFixture) schedule(name string) *weirv1.Schedule {
	f.t.Helper()
	response, err := f.root.ListSchedules(f.ctx, &weirv1.ListSchedulesRequest{Name: name})
	f.check(nil, err)
	return response.Schedules[0]
}

func (f *rolesFixture) takeOver(client weirv1.ControlClient, name string) error {
	_, err := client.ChangeSchedule(f.ctx, &weirv1.ChangeScheduleRequest{Name: name, Action: weirv1.ScheduleAction_SCHEDULE_ACTION_TAKE_OVER})
	return err
}

func TestSchedulesOfARemovedUserWaitForATakeover(t *testing.T) {
	withRoles(t, func(t *testing.T, f *rolesFixture) {
		lea, colleague := f.user("lea", "vision", rbac.Operator), f.user("max", "vision", rbac.Submitter)
		f.addSchedule(lea, "nightly", commandSteps)
		f.addSchedule(lea, "release", deploySteps)
		f.addSchedule(f.dial("s", "lea"), "cleanup", commandSteps)
		if err := f.takeOver(colleague, "nightly"); status.Code(err) != codes.PermissionDenied {
			t.Errorf("a submitter takes over an active schedule: %v", err)
		}

		demoted, err := f.root.ChangeTeam(f.ctx, &weirv1.ChangeTeamRequest{Team: "vision", Member: "lea", Right: weirv1.Right_RIGHT_SUBMITTER})
		if err != nil || !slices.Equal(demoted.SuspendedSchedules, []string{"release"}) {
			t.Fatalf("the demotion suspends %v, %v", demoted.GetSuspendedSchedules(), err)
		}
		removed, err := f.root.RemovePerson(f.ctx, &weirv1.RemovePersonRequest{Person: "lea"})
		if err != nil || !slices.Equal(removed.SuspendedSchedules, []string{"nightly"}) {
			t.Fatalf("the removal suspends %v, %v", removed.GetSuspendedSchedules(), err)
		}
		time.Sleep(time.Minute) // Virtual time, in which every active schedule fires.
		if s := f.schedule("nightly"); s.RunNumber > 0 || s.Dropped != 1 || s.Next != nil || !strings.Contains(s.Problem, "lea was removed from the cluster; take it over") {
			t.Errorf("the suspended schedule: %v", s)
		}
		if s := f.schedule("cleanup"); s.RunNumber == 0 {
			t.Errorf("the schedule that was added with the cluster secret has not run: %v", s)
		}

		for name, c := range map[string]struct {
			client   weirv1.ControlClient
			schedule string
			want     codes.Code
		}{
			"a viewer":                         {f.user("vic", "vision", rbac.Viewer), "nightly", codes.PermissionDenied},
			"another team":                     {f.user("olga", rbac.DefaultTeam, rbac.Admin), "nightly", codes.NotFound},
			"a submitter, of one that deploys": {colleague, "release", codes.PermissionDenied},
		} {
			if err := f.takeOver(c.client, c.schedule); status.Code(err) != c.want {
				t.Errorf("takeover by %s: %v, want %v", name, err, c.want)
			}
		}
		f.check(nil, f.takeOver(colleague, "nightly"))
		time.Sleep(time.Minute)
		s := f.schedule("nightly")
		run, err := f.root.GetRun(f.ctx, &weirv1.GetRunRequest{Run: s.RunId})
		if err != nil || run.Run.User != "max" || run.Run.Team != "vision" || s.Firings != 2 || s.Problem != "" {
			t.Errorf("after the takeover: %v, run %v, %v", s, run, err)
		}
	})
}

func TestUpgradeSuspendsSchedulesOfUsersRemovedEarlier(t *testing.T) {
	withRoles(t, func(t *testing.T, f *rolesFixture) {
		f.addSchedule(f.user("lea", "vision", rbac.Submitter), "removed", commandSteps)
		f.addSchedule(f.user("kim", "vision", rbac.Submitter), "demoted", commandSteps)
		f.addSchedule(f.user("max", "vision", rbac.Submitter), "member", commandSteps)
		f.addSchedule(f.root, "secret", commandSteps)
		_, leader := f.submit(f.ctx)
		leader.store.Exclusive(func(m *state.Machine) { // Before format 6, a schedule had no authority.
			for _, s := range m.VisibleSchedules() {
				s.Authority = nil
			}
		})
		f.check(f.root.RemovePerson(f.ctx, &weirv1.RemovePersonRequest{Person: "lea"}))
		f.check(f.root.ChangeTeam(f.ctx, &weirv1.ChangeTeamRequest{Team: "vision", Member: "kim", Right: weirv1.Right_RIGHT_VIEWER}))
		if s := f.schedule("removed"); s.Authority != nil || s.Suspended != "" {
			t.Fatalf("before the restart: %v", s)
		}

		f.check(nil, leader.node.Raft().Snapshot().Error())
		f.stopAll()
		for id := range f.storage {
			f.storage[id].Snapshots = f.storage[leader.cfg.ID].Snapshots
			f.start(id, 1)
		}
		time.Sleep(time.Minute) // Virtual time, in which every active schedule fires.
		for name, suspended := range map[string]bool{"removed": true, "demoted": true, "member": false, "secret": false} {
			if s := f.schedule(name); (s.Suspended != "") != suspended || (s.RunNumber == 0) != suspended {
				t.Errorf("want suspended %v: %v", suspended, s)
			}
		}
		removed, err := f.root.RemovePerson(f.ctx, &weirv1.RemovePersonRequest{Person: "max"})
		if err != nil || !slices.Equal(removed.SuspendedSchedules, []string{"member"}) {
			t.Errorf("a removal after the upgrade suspends %v, %v", removed.GetSuspendedSchedules(), err)
		}
	})
}
