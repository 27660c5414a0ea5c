package coordinator

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/alarm"
	"github.com/weir-ml/weir/coordinator/internal/retention"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/state"
)

// clockError exceeds the default retention.
const clockError = 40 * 24 * time.Hour

// clockCluster has a schedule for every minute, a join token, the log of a finished run, and a cache entry.
type clockCluster struct {
	*peers
	api    weirv1.ControlClient
	logKey string
}

const cacheEntryKey = "results/entry"

func withClockCluster(t *testing.T, test func(t *testing.T, c *clockCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &clockCluster{peers: newPeers(t)}
		c.startAll()
		defer c.stopAll()
		client, err := control.New(control.Config{Addresses: []string{"a:1", "b:1", "c:1"}, Token: "s", Dial: c.network.Dial})
		c.check(nil, err)
		defer client.Close()
		c.api = client.Control()
		c.check(nil, awaitFormat(t.Context(), c.leader()))

		const spec = `{apiVersion: weir/v1, kind: Workflow, name: tick, start: [{cron: "* * * * *"}], steps: {a: {operator: command, with: {command: [x]}}}}`
		c.check(c.api.PutSchedule(t.Context(), &weirv1.PutScheduleRequest{Run: &weirv1.SubmitRunRequest{Spec: spec}}))
		c.check(c.api.CreateJoinToken(t.Context(), &weirv1.CreateJoinTokenRequest{}))
		run, leader := c.submit(t.Context())
		c.check(nil, leader.currentTerm().Commit(t.Context(), &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: run.Id}}))
		c.logKey = "logs/" + run.Id + "/a"
		c.check(nil, c.blobs.Put(t.Context(), c.logKey, nil))
		c.check(nil, c.blobs.Put(t.Context(), cacheEntryKey, nil))
		test(t, c)
	})
}

func (c *clockCluster) check(_ any, err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *clockCluster) startAll() {
	for id := range c.storage {
		c.start(id, 1)
	}
}

// shiftAll leaves the leader without an independent clock, like a single coordinator.
func (c *clockCluster) shiftAll(offset time.Duration) {
	synctest.Wait()
	for _, member := range c.running {
		member.clock.Shift(offset)
	}
}

func (c *clockCluster) leader() *Coordinator {
	_, leader := c.submit(c.t.Context())
	return leader
}

func (c *clockCluster) schedule() (s *weirv1.Schedule) {
	c.leader().store.View(func(m *state.Machine) { s = m.Schedule("tick") })
	return s
}

// wantFiles lets a sweep and a garbage collection pass, and checks whether the files are left.
func (c *clockCluster) wantFiles(want bool) {
	c.t.Helper()
	<-time.After(retention.SweepInterval + 10*time.Second)
	c.check(c.api.PruneStore(c.t.Context(), &weirv1.PruneStoreRequest{}))
	for _, key := range []string{c.logKey, cacheEntryKey} {
		if _, err := blob.Stat(c.t.Context(), c.blobs, key); (err == nil) != want {
			c.t.Errorf("%s: error %v, want that it exists: %v", key, err, want)
		}
	}
}

func (c *clockCluster) wantAlarm(text string, isWarning bool) {
	c.t.Helper()
	var got alarm.Alarm
	for kind, a := range c.leader().alarms.All {
		if kind == alarm.Clock {
			got = a
		}
	}
	if !strings.Contains(got.Text, text) || (text == "") != (got.Text == "") || got.IsWarning != isWarning {
		c.t.Errorf("alarm %+v, want %q, as a warning: %v", got, text, isWarning)
	}
}

// wantScheduleOnTime checks that the schedule processes the next minute, and has no trace of later ones.
func (c *clockCluster) wantScheduleOnTime() {
	c.t.Helper()
	due := time.Now().Add(90 * time.Second).Truncate(time.Minute)
	<-time.After(time.Until(due) + time.Second)
	s := c.schedule()
	minutes := uint64(time.Since(s.CreatedAt.AsTime().Truncate(time.Minute)) / time.Minute)
	if !s.Decided.AsTime().Equal(due) || s.Dropped+uint64(len(s.Waiting)) > minutes {
		c.t.Errorf("at %v, the schedule is at %v, with %d dropped and %d waiting", due, s.Decided.AsTime(), s.Dropped, len(s.Waiting))
	}
}

// wantHandOver checks that a coordinator with a wrong clock commits nothing, and does not stay the leader.
func (c *clockCluster) wantHandOver(wrong *Coordinator) {
	c.t.Helper()
	run, _ := c.submit(c.t.Context()) // No time has passed, so no periodic check precedes the entry.
	if at := run.SubmittedAt.AsTime(); time.Since(at).Abs() > time.Minute {
		c.t.Errorf("the run was submitted at %v", at)
	}
	<-time.After(5 * time.Second) // virtual time, in which the terms of both leaders stop overlapping
	if c.leader() == wrong {
		c.t.Error("the coordinator with the wrong clock keeps leading")
	}
}

func TestLeaderWithWrongClockHandsOver(t *testing.T) {
	for direction, offset := range map[string]time.Duration{"ahead of": clockError, "behind": -clockError} {
		t.Run(direction, func(t *testing.T) {
			withClockCluster(t, func(t *testing.T, c *clockCluster) {
				wrong := c.leader()
				wrong.clock.Shift(offset)
				c.wantHandOver(wrong)
				c.wantFiles(true)
				c.wantAlarm("coordinator "+wrong.cfg.ID+": 40 days "+direction+" the majority", false)

				c.check(nil, c.leader().node.HandOver(t.Context(), []string{wrong.cfg.ID}))
				c.wantHandOver(wrong)
				wrong.clock.Shift(0)
				c.wantScheduleOnTime()
				c.wantAlarm("", false)
			})
		})
	}
}

func TestOnlyClockIsAheadAndCorrected(t *testing.T) {
	withClockCluster(t, func(t *testing.T, c *clockCluster) {
		c.shiftAll(clockError)
		for range 2 {
			c.check(c.api.CreateJoinToken(t.Context(), &weirv1.CreateJoinTokenRequest{}))
		}
		c.wantFiles(true)
		c.wantAlarm("for 40 days", true)
		c.shiftAll(0)
		c.wantScheduleOnTime()
		c.wantAlarm("", false)
		c.leader().store.View(func(m *state.Machine) {
			if got := len(m.Access().JoinTokens); got != 3 {
				t.Errorf("%d join tokens are left, want 3", got)
			}
		})
	})
}

func TestOnlyClockIsBehindAndCorrected(t *testing.T) {
	withClockCluster(t, func(t *testing.T, c *clockCluster) {
		c.shiftAll(-clockError)
		c.wantFiles(true)
		c.wantAlarm("schedules wait", true)
		if s := c.schedule(); s.Firings > 0 {
			t.Errorf("the schedule fired for %v", s.Decided.AsTime())
		}
		c.shiftAll(0)
		c.wantScheduleOnTime()
	})
}

func TestClockPostponesDeletionsAfterLongStop(t *testing.T) {
	withClockCluster(t, func(t *testing.T, c *clockCluster) {
		restartAfter := func(offset time.Duration) {
			c.stopAll()
			c.startAll()
			c.shiftAll(offset)
		}
		restartAfter(clockError)
		c.wantFiles(true)
		restartAfter(clockError + time.Hour)
		c.wantFiles(true)
		c.wantAlarm("for 40 days", true)
		restartAfter(clockError + 25*time.Hour)
		c.wantFiles(false)
	})
}

func TestCertificateFromWrongClockIsReplacedWithoutRestart(t *testing.T) {
	withClockCluster(t, func(t *testing.T, c *clockCluster) {
		authority, err := pki.NewAuthority("s")
		c.check(nil, err)
		keys := pki.NewKeyring(nil, nil)
		client, err := control.New(control.Config{Addresses: []string{"a:1"}, Keys: keys, Dial: c.network.Dial})
		c.check(nil, err)
		defer client.Close()
		callWithCertificateOf := func(issued time.Time) error {
			cert, err := authority.IssueWithKey(pki.Identity{Role: pki.Coordinator, Name: "b"}, nil, issued)
			c.check(nil, err)
			keys.Set(pki.Pins{authority.Digest()}, cert)
			_, err = weirv1.NewMachineServiceClient(client.Conn()).GetMemberStatus(t.Context(), &weirv1.GetMemberStatusRequest{})
			return err
		}
		if err := callWithCertificateOf(time.Now().Add(clockError)); !errors.Is(err, control.ErrOutdatedCertificate) {
			t.Errorf("with a certificate from the future: %v", err)
		}
		c.check(nil, callWithCertificateOf(time.Now()))
	})
}
