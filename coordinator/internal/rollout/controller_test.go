package rollout

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve/traffic"
)

// blockingStore is a store whose List blocks until release is closed.
type blockingStore struct {
	blob.Store
	release chan struct{}
}

func (s blockingStore) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	select {
	case <-s.release:
		return s.Store.List(ctx, prefix)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// While the store hangs, the decision loop continues and status requests return partial results.
func TestSlowStoreDoesNotBlockDecisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		release := make(chan struct{})
		deps := leader.Deps{Node: new(consensus.Node), Blobs: &blob.Watched{Store: blockingStore{store, release}}, Logger: slog.New(slog.DiscardHandler)}
		ctl := New(leader.New(t.Context(), leader.Config{}, deps), nil)
		d := &weirv1.Deployment{Name: "price", Model: "price", Version: 1, Trial: &weirv1.Trial{
			Id: "7", Version: &weirv1.ServedVersion{Model: "price", Version: 2}, Ready: true, Share: 5000,
			Plan: `{"test":{"metric":"sold"}}`, ShareAt: timestamppb.Now(),
		}}
		start := time.Now()
		if decision, _ := ctl.decideRollout(t.Context(), d, time.Now(), 0); decision.Action != traffic.Continue || time.Since(start) != 0 {
			t.Errorf("%+v after %s", decision, time.Since(start))
		}
		if text, _ := ctl.describeRollout(t.Context(), d, time.Now()); !strings.Contains(text, errUnread.Error()) || time.Since(start) != feedbackTimeout {
			t.Errorf("%q after %s", text, time.Since(start))
		}
		close(release)
		synctest.Wait()
		if text, _ := ctl.describeRollout(t.Context(), d, time.Now()); !strings.HasPrefix(text, "No verdict yet: no routing keys (users) have been counted") {
			t.Errorf("%q", text)
		}
		ctl.verdicts.retain(nil)
		if len(ctl.verdicts.byID) != 0 {
			t.Error("a finished rollout is still cached")
		}
	})
}

// The warnings of an A/B test follow its verdict, whether or not the verdict is decisive.
func TestExplanationIncludesWarnings(t *testing.T) {
	v := &traffic.Verdict{Text: "Too early to say.", Notes: []string{"Two people have no key."}}
	for _, c := range []struct{ reason, want string }{
		{v.Text, "Too early to say.\nTwo people have no key."},
		{"It gets 10%.", "It gets 10%.\nToo early to say.\nTwo people have no key."},
	} {
		if got := explainDecision(traffic.Decision{Why: c.reason}, v); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestFinalRecordKeepsVerdictAndWarnings(t *testing.T) {
	v := &traffic.Verdict{Text: "Worse (capped at 48).", Notes: []string{"The uncapped means disagree."}}
	for decision, want := range map[traffic.Decision]string{
		{Action: traffic.Rollback, Why: v.Text}:         "Worse (capped at 48). The uncapped means disagree.",
		{Action: traffic.Promote, Why: "It went well."}: "It went well. Worse (capped at 48). The uncapped means disagree.",
		{Action: traffic.Advance, Why: "It gets 10%."}:  "It gets 10%.",
	} {
		if got := recordedReason(decision, v); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// rolloutReport returns a gateway report for one second of traffic to versions 1 and 2.
func rolloutReport(first, second, failed uint64) *weirv1.ServingLoad {
	return &weirv1.ServingLoad{Deployments: []*weirv1.DeploymentLoad{{Name: "price", Arrived: first + second + failed, Versions: []*weirv1.VersionLoad{
		{Version: 1, Digest: "d1", Answered: first, Times: []uint64{first}},
		{Version: 2, Digest: "d2", Answered: second, Failed: failed, Times: []uint64{0, second}},
	}}}}
}

func TestLoadTrackerEvictsDeploymentAfterItsRollout(t *testing.T) {
	start := time.Unix(1000, 0)
	l := newLoadTracker()
	l.rolloutStats("finished", nil, &weirv1.Trial{Id: "7"}, start)
	l.rolloutStats("active", nil, &weirv1.Trial{Id: "8"}, start)

	later := start.Add(2 * rolloutTTL)
	l.rolloutStats("active", nil, &weirv1.Trial{Id: "8"}, later)
	l.record("n1", &weirv1.ServingLoad{}, later)
	if l.byName["finished"] != nil || l.byName["active"] == nil {
		t.Errorf("tracked deployments = %v, want only the one with an active rollout", l.byName)
	}
}

func TestLoadTrackerCountsControlAndTreatment(t *testing.T) {
	now := time.Unix(1000, 0)
	current := &weirv1.ServedVersion{Model: "price", Version: 1, Digest: "d1"}
	rollout := &weirv1.Trial{Id: "7", Version: &weirv1.ServedVersion{Model: "price", Version: 2, Digest: "d2"}, Share: 1000}
	l := newLoadTracker()
	l.record("n1", rolloutReport(90, 9, 1), now)
	if _, control, _ := l.rolloutStats("price", current, rollout, now); control.Answered != 0 {
		t.Errorf("the rollout counts %d responses from before it was observed", control.Answered)
	}
	l.record("n1", rolloutReport(90, 9, 1), now.Add(time.Second))
	l.record("n2", rolloutReport(10, 1, 0), now.Add(time.Second))
	since, control, treatment := l.rolloutStats("price", current, rollout, now.Add(2*time.Second))
	if !since.Equal(now) || control.Answered != 100 || treatment.Answered != 10 || treatment.Failed != 1 {
		t.Errorf("since %v: %+v, %+v", since, control, treatment)
	}
	rollout.Share = 5000 // Routing keys are reassigned, so the counts reset.
	if _, control, _ := l.rolloutStats("price", current, rollout, now.Add(3*time.Second)); control.Answered != 0 {
		t.Errorf("the next step starts with %d responses, want 0", control.Answered)
	}
	f := l.stats("price", rollout.Version, false, now.Add(10*time.Second))
	if f.Requests != 21 || f.RequestsPerSecond != 2.1 || f.Failed != 2./21 || f.MedianSeconds == 0 {
		t.Errorf("stats = %v", f)
	}
}

func TestLoadTrackerEvictsIdleDeployments(t *testing.T) {
	now := time.Unix(1000, 0)
	l := newLoadTracker()
	l.record("n1", rolloutReport(1, 1, 0), now)
	l.record("n1", &weirv1.ServingLoad{}, now.Add(time.Hour))
	if len(l.byName) != 0 {
		t.Errorf("%d idle deployments remain, want 0", len(l.byName))
	}
}

// After the last request, the gateway omits the deployment from its reports.
func TestAutoscalingFollowsLoad(t *testing.T) {
	now := time.Unix(1000, 0)
	l := newLoadTracker()
	replicas := uint32(1)
	for second := range 20 {
		now = now.Add(time.Second)
		report := &weirv1.ServingLoad{}
		if second < 15 {
			report.Deployments = []*weirv1.DeploymentLoad{{Name: "price", Arrived: 40, Working: 1, Busy: 0.8, Versions: []*weirv1.VersionLoad{{Version: 1, Answered: 40}}}}
		}
		l.record("n1", report, now)
		replicas, _ = l.scale("price", traffic.Range{Min: 0, Max: 8}, replicas, now)
		if second == 14 && (replicas == 0 || replicas > 2) {
			t.Errorf("%d replicas for 40 requests a second", replicas)
		}
	}
	if replicas != 0 {
		t.Errorf("%d replicas 5 s after the last request", replicas)
	}
}
