package state_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
)

// ownedSchedule adds the schedule nightly to team vision. It fires on a cron expression and on new versions of clicks.
func ownedSchedule(user string, authority *weirv1.ScheduleAuthority) *weirv1.Entry {
	entry := forTeam("vision", putSchedule("nightly", "queue", &weirv1.Start{Cron: "0 3 * * *"}, &weirv1.Start{Data: "clicks"}))
	entry.GetPutSchedule().User, entry.GetPutSchedule().Authority = user, authority
	return entry
}

func needsRole(role rbac.Role) *weirv1.ScheduleAuthority {
	return &weirv1.ScheduleAuthority{Role: weirv1.Right(role)}
}

func (l *log) ownerChange(user string, role rbac.Role) *weirv1.Entry {
	owner := &weirv1.ScheduleOwner{Schedule: "nightly", CreatedAt: l.Schedule("nightly").CreatedAt, User: user, Authority: needsRole(role)}
	return &weirv1.Entry{Command: &weirv1.Entry_ScheduleOwner{ScheduleOwner: owner}}
}

// oidcSignIn is the entry for a sign-in of lea, who gets a token with this id.
func oidcSignIn(token, issuer string, claims ...string) *weirv1.Entry {
	return accessChanged(&weirv1.AccessChange{Change: &weirv1.AccessChange_Grant{Grant: &weirv1.TokenGrant{
		Token:  &weirv1.PersonToken{Id: token, Hash: []byte(token), Person: "lea"},
		Person: &weirv1.Person{Name: "lea", Issuer: issuer, Subject: "7", Claims: claims},
	}}})
}

// visionTeam returns a cluster whose team vision has the operators lea and max.
func visionTeam(t *testing.T, format uint32) *log {
	l := newLog()
	l.format = format
	l.mustApply(t, teamChanged("vision", "", 0))
	l.mustApply(t, addUser("lea", "vision", rbac.Operator))
	l.mustApply(t, addUser("max", "vision", rbac.Operator))
	return l
}

func TestScheduleIsSuspendedWhenItsOwnerLosesTheRole(t *testing.T) {
	for name, c := range map[string]struct {
		authority *weirv1.ScheduleAuthority
		change    *weirv1.Entry
		reason    string
	}{
		"removed from the cluster":    {needsRole(rbac.Submitter), userRemoved("lea"), "its owner lea was removed from the cluster"},
		"removed from the team":       {needsRole(rbac.Submitter), memberRemoved("vision", "lea"), "its owner lea is no longer in team vision"},
		"team removed":                {needsRole(rbac.Submitter), memberRemoved("vision", ""), "its owner lea is no longer in team vision"},
		"demoted to viewer":           {needsRole(rbac.Submitter), teamChanged("vision", "lea", rbac.Viewer), "it needs the role submitter in team vision, and its owner lea has viewer"},
		"may no longer deploy":        {needsRole(rbac.Operator), teamChanged("vision", "lea", rbac.Submitter), "it needs the role operator in team vision, and its owner lea has submitter"},
		"demoted, but may submit":     {needsRole(rbac.Submitter), teamChanged("vision", "lea", rbac.Submitter), ""},
		"another user removed":        {needsRole(rbac.Submitter), userRemoved("max"), ""},
		"added by the cluster secret": {&weirv1.ScheduleAuthority{Role: weirv1.Right_RIGHT_SUBMITTER, ClusterSecret: true}, userRemoved("lea"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			l := visionTeam(t, state.Format)
			l.mustApply(t, ownedSchedule("lea", c.authority))
			l.mustApply(t, instantEntry("nightly", l.now.Add(time.Minute), 0))
			l.mustApply(t, c.change)
			if got := l.Schedule("nightly").Suspended; got != c.reason {
				t.Fatalf("suspended because %q, want %q", got, c.reason)
			}
			if waiting := len(stateview.DueFirings(l.Machine)) > 0; waiting != (c.reason == "") {
				t.Errorf("the earlier firing is still waiting: %v", waiting)
			}
		})
	}
}

func TestSuspendedScheduleWaitsForATakeover(t *testing.T) {
	l := visionTeam(t, state.Format)
	l.mustApply(t, ownedSchedule("lea", needsRole(rbac.Submitter)))
	l.mustApply(t, userRemoved("lea"))
	l.mustApply(t, addUser("lea", "vision", rbac.Operator)) // Possibly a different person.

	missed := l.now
	l.mustApply(t, instantEntry("nightly", missed, 0))
	l.mustApply(t, forTeam("vision", addVersion("data", "clicks", "monday")))
	for _, action := range []weirv1.ScheduleAction{weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER, weirv1.ScheduleAction_SCHEDULE_ACTION_RESUME} {
		wantRejected(t, l, changeSchedule("nightly", action), rules.ErrInvalid, "weir schedule take-over nightly")
	}
	if len(stateview.DueFirings(l.Machine)) > 0 || l.Schedule("nightly").Dropped != 2 || !slices.Equal(stateview.SuspendedSchedules(l.Machine), []string{"nightly"}) {
		t.Fatalf("due %v, active %v, suspended %v", stateview.DueFirings(l.Machine), stateview.ActiveSchedules(l.Machine), stateview.SuspendedSchedules(l.Machine))
	}
	if seen := stateview.SuspendedSchedules(l.For(rbac.Teams{"speech"})); len(seen) > 0 {
		t.Errorf("another team sees %v", seen)
	}

	l.mustApply(t, l.ownerChange("max", rbac.Submitter))
	wantRejected(t, l, instantEntry("nightly", missed, 0), rules.ErrStale, "nightly")
	l.mustApply(t, instantEntry("nightly", l.now.Add(time.Minute), 0))
	if due := stateview.DueFirings(l.Machine); len(due) != 1 || due[0].User != "max" {
		t.Errorf("after the takeover: %v", due)
	}
}

func TestScheduleOwnerIsCheckedWhenItsEntryIsApplied(t *testing.T) {
	l := visionTeam(t, state.Format)
	l.mustApply(t, userRemoved("lea"))
	l.mustApply(t, ownedSchedule("lea", needsRole(rbac.Submitter)))
	if l.Schedule("nightly").Suspended == "" {
		t.Error("a schedule whose addition raced with the removal of its owner is active")
	}
	stale := l.ownerChange("max", rbac.Submitter)
	l.mustApply(t, ownedSchedule("max", needsRole(rbac.Operator)))
	if reason := l.Schedule("nightly").Suspended; reason != "" {
		t.Errorf("a replaced schedule is suspended: %s", reason)
	}
	wantRejected(t, l, stale, rules.ErrStale, "changed concurrently")
}

func TestScheduleIsSuspendedWhenASignInDropsTheGroup(t *testing.T) {
	l := newLog()
	l.mustApply(t, teamChanged("vision", "", 0))
	l.mustApply(t, teamChanged("vision", "groups=ml", rbac.Submitter))
	l.mustApply(t, oidcSignIn("first", "idp", "groups=ml"))
	l.mustApply(t, ownedSchedule("lea", needsRole(rbac.Submitter)))
	if reason := l.Schedule("nightly").Suspended; reason != "" {
		t.Fatal(reason)
	}
	l.mustApply(t, oidcSignIn("second", "idp"))
	if l.Schedule("nightly").Suspended == "" {
		t.Error("the schedule is still active")
	}
}

func TestScheduleFromFormat5WaitsForItsMigration(t *testing.T) {
	l := visionTeam(t, 5)
	l.mustApply(t, ownedSchedule("lea", nil))
	l.mustApply(t, userRemoved("lea"))
	l.mustApply(t, instantEntry("nightly", l.now.Add(time.Minute), 0))
	wantRejected(t, l, l.ownerChange("max", rbac.Submitter), rules.ErrInvalid, "unknown command")

	l.format = state.Format
	l.mustApply(t, nodeJoined("n1"))
	if due := stateview.DueFirings(l.Machine); !l.Changes().Schedules || !due[0].Unmigrated || len(stateview.UnmigratedSchedules(l.Machine)) != 1 {
		t.Fatalf("after the upgrade: %v", due)
	}
	migration := l.ownerChange("lea", rbac.Submitter)
	migration.GetScheduleOwner().Migration = true
	l.mustApply(t, migration)
	if reason := l.Schedule("nightly").Suspended; !strings.Contains(reason, "lea was removed") || len(stateview.DueFirings(l.Machine)) > 0 {
		t.Fatalf("suspended because %q, due %v", reason, stateview.DueFirings(l.Machine))
	}
	l.mustApply(t, l.ownerChange("max", rbac.Submitter))
	wantRejected(t, l, migration, rules.ErrStale, "changed concurrently")
}
