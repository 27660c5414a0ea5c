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
	"github.com/weir-ml/weir/coordinator/internal/consensus"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve/traffic"
)

// hesitant is a store that does not answer until it may.
type hesitant struct {
	blob.Store
	may chan struct{}
}

func (s hesitant) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	select {
	case <-s.may:
		return s.Store.List(ctx, prefix)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// The loop that decides about all trials goes on while the store does not answer, and people see the rest.
func TestSlowStoresHoldUpNoDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		may := make(chan struct{})
		deps := leader.Deps{Node: new(consensus.Node), Blobs: &blob.Watched{Store: hesitant{store, may}}, Logger: slog.New(slog.DiscardHandler)}
		l := New(leader.New(t.Context(), leader.Config{}, deps), nil)
		d := &weirv1.Deployment{Name: "price", Model: "price", Version: 1, Trial: &weirv1.Trial{
			Id: "7", Version: &weirv1.ServedVersion{Model: "price", Version: 2}, Ready: true, Share: 5000,
			Plan: `{"test":{"metric":"sold"}}`, ShareAt: timestamppb.Now(),
		}}
		began := time.Now()
		if decision, _ := l.decideRollout(t.Context(), d, time.Now(), 0); decision.Action != traffic.Continue || time.Since(began) != 0 {
			t.Errorf("%+v after %s", decision, time.Since(began))
		}
		if text, _ := l.describeRollout(t.Context(), d, time.Now()); !strings.Contains(text, errUnread.Error()) || time.Since(began) != feedbackTimeout {
			t.Errorf("%q after %s", text, time.Since(began))
		}
		close(may)
		synctest.Wait()
		if text, _ := l.describeRollout(t.Context(), d, time.Now()); !strings.HasPrefix(text, "No verdict yet: no routing keys (users) have been counted") {
			t.Errorf("%q", text)
		}
		if l.verdicts.keep(nil); len(l.verdicts.byID) != 0 {
			t.Error("an ended trial is remembered")
		}
	})
}

// What spoils a test is told beside its verdict, whether that decides or not.
func TestNotesOfATestAreTold(t *testing.T) {
	v := &traffic.Verdict{Text: "Too early to say.", Notes: []string{"Two people have no key."}}
	for _, c := range []struct{ why, want string }{
		{v.Text, "Too early to say.\nTwo people have no key."},
		{"It gets 10%.", "It gets 10%.\nToo early to say.\nTwo people have no key."},
	} {
		if got := explainDecision(traffic.Decision{Why: c.why}, v); got != c.want {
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

// seen is what a gateway reports of a second in which versions 1 and 2 have answered.
func seen(first, second, failed uint64) *weirv1.ServingLoad {
	return &weirv1.ServingLoad{Deployments: []*weirv1.DeploymentLoad{{Name: "price", Arrived: first + second + failed, Versions: []*weirv1.VersionLoad{
		{Version: 1, Digest: "d1", Answered: first, Times: []uint64{first}},
		{Version: 2, Digest: "d2", Answered: second, Failed: failed, Times: []uint64{0, second}},
	}}}}
}

func TestLoadsCountBothSidesOfATrial(t *testing.T) {
	now := time.Unix(1000, 0)
	inPlace := &weirv1.ServedVersion{Model: "price", Version: 1, Digest: "d1"}
	trial := &weirv1.Trial{Id: "7", Version: &weirv1.ServedVersion{Model: "price", Version: 2, Digest: "d2"}, Share: 1000}
	l := newLoads()
	l.record("n1", seen(90, 9, 1), now)
	if _, control, _ := l.trial("price", inPlace, trial, now); control.Answered != 0 {
		t.Errorf("the trial counts %d answers from before anybody watched it", control.Answered)
	}
	l.record("n1", seen(90, 9, 1), now.Add(time.Second))
	l.record("n2", seen(10, 1, 0), now.Add(time.Second))
	since, control, treatment := l.trial("price", inPlace, trial, now.Add(2*time.Second))
	if !since.Equal(now) || control.Answered != 100 || treatment.Answered != 10 || treatment.Failed != 1 {
		t.Errorf("since %v: %+v, %+v", since, control, treatment)
	}
	trial.Share = 5000 // Keys change sides, so all is counted anew.
	if _, control, _ := l.trial("price", inPlace, trial, now.Add(3*time.Second)); control.Answered != 0 {
		t.Errorf("the next step begins with %d answers", control.Answered)
	}
	f := l.figures("price", trial.Version, false, now.Add(10*time.Second))
	if f.Requests != 21 || f.RequestsPerSecond != 2.1 || f.Failed != 2./21 || f.MedianSeconds == 0 {
		t.Errorf("figures are %v", f)
	}
}

func TestLoadsForgetWhatNobodyAsks(t *testing.T) {
	now := time.Unix(1000, 0)
	l := newLoads()
	l.record("n1", seen(1, 1, 0), now)
	l.record("n1", &weirv1.ServingLoad{}, now.Add(time.Hour))
	if len(l.byName) != 0 {
		t.Errorf("%d are kept", len(l.byName))
	}
}

// TestReplicasGoWithTheLoad tells each second what a gateway sees: after the last request it leaves the deployment out.
func TestReplicasGoWithTheLoad(t *testing.T) {
	now := time.Unix(1000, 0)
	l := newLoads()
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
