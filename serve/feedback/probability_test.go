package feedback

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// score serves a request whose records have the given probabilities of a click, and are all predicted to have none.
func (s *site) score(version uint64, id string, scores ...float32) {
	served := Served{ID: id, Classes: []string{"0", "1"}, Scores: scores}
	for range scores {
		served.Labels = append(served.Labels, "0")
	}
	s.serve(version, served)
}

func describeProbabilities(m *weirv1.LiveMetrics) string {
	return fmt.Sprintf("log loss %.4f, calibration %.3f of %s", m.GetLogLoss(), m.GetCalibration(), m.GetPositiveClass())
}

func TestLiveLogLossAndCalibration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.score(1, "a", 0.1, 0.2, 0.4, 0.3)
		// The shadow has the other order of classes, and a decision threshold on its first.
		s.serve(2, Served{
			ID: "a", Shadow: true, Classes: []string{"1", "0"}, FirstIsPositive: true,
			Labels: []string{"0", "0", "0", "0"}, Scores: []float32{0.9, 0.9, 1, 0.7},
		})
		s.score(1, "reused", 0.1)
		s.score(1, "reused", 0.2)
		s.send(http.StatusOK, `[{"id": "a", "labels": [0, 0, 1, 1]}, {"id": "reused", "label": 1}]`)
		// -ln(0.9 × 0.8 × 0.4 × 0.3) / 4 and -ln(0.9 × 0.9 × 1e-7 × 0.3) / 4
		const current, shadow = "log loss 0.6122, calibration 0.500 of 1", "log loss 4.3832, calibration 0.250 of 1"
		expect := func(what string, m *weirv1.LiveMetrics, want string) {
			t.Helper()
			if got := describeProbabilities(m); got != want {
				t.Errorf("%s: got %s, want %s", what, got, want)
			}
		}
		s.read()
		s.compact()
		board := NewBoard(s.store)
		live, err := board.Live(t.Context(), "churn", s.created, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		expect("total", live.Versions[1].Total, current)
		expect("recent", live.Versions[1].Recent, current)
		expect("history", live.Versions[0].History[0].Metrics, shadow)
		rollout := &weirv1.Trial{Shadow: true, Version: &weirv1.ServedVersion{Model: "churn", Version: 2}}
		c := board.Compare("churn", s.created, &weirv1.ServedVersion{Model: "churn", Version: 1}, rollout)
		expect("current version", c.Current, current)
		expect("candidate", c.Candidate, shadow)

		time.Sleep(3 * feedbackWindow)
		expect("total of forgotten requests", s.read().Versions[1].Total, current)
	})
}

func TestStageCountsLabelsWhenTheirWindowCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const window = time.Minute
		s := newSite(t)
		s.score(2, "earlier stage", 0.5)
		time.Sleep(time.Second)
		d := &weirv1.Deployment{
			Name: "churn", Model: "churn", Version: 1, CreatedAt: timestamppb.New(s.created),
			Trial: &weirv1.Trial{ShareAt: timestamppb.Now(), Version: &weirv1.ServedVersion{Model: "churn", Version: 2}},
		}
		expect := func(board *Board, want string) {
			t.Helper()
			s.recorder.upload(t.Context())
			upload(t, s.dir, s.store)
			l, err := board.Labeled(t.Context(), d, window, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			current, candidate := l.Control.Calibration, l.Treatment.Calibration
			got := fmt.Sprintf("%.2f for %g clicks in %d requests; %.2f for %g in %d",
				current.GetX(), current.GetY(), current.GetCount(), candidate.GetX(), candidate.GetY(), candidate.GetCount())
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		const nothing = "0.00 for 0 clicks in 0 requests; 0.00 for 0 in 0"
		s.score(1, "current", 0.25)
		s.score(2, "candidate", 0.5, 0.25)
		s.score(2, "late", 0.5)
		s.send(http.StatusOK, `[{"id": "earlier stage", "label": 1}, {"id": "current", "label": 1}, {"id": "candidate", "record": 0, "label": 1}]`)
		first := NewBoard(s.store)
		expect(first, nothing)
		// The stored aggregates replace the segments, so they must include the stage.
		if err := first.Compact(t.Context(), map[string]time.Time{"churn": s.created}, time.Now()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(window / 2)
		s.send(http.StatusOK, `{"id": "candidate", "record": 1, "label": 0}`)
		time.Sleep(window/2 + time.Second)
		s.send(http.StatusOK, `{"id": "late", "label": 1}`)
		expect(NewBoard(s.store), nothing)

		time.Sleep(stageDelay)
		const want = "0.25 for 1 clicks in 1 requests; 0.75 for 1 in 1"
		expect(NewBoard(s.store), want)
		s.compact()
		expect(NewBoard(s.store), want)

		d.Trial.ShareAt = timestamppb.Now()
		expect(NewBoard(s.store), nothing)
	})
}

// A stage has more requests than any join can hold at once.
func TestStageOutgrowsItsMemory(t *testing.T) {
	now := time.Now()
	s := newStage(&weirv1.StageKey{Since: uint64(now.UnixMicro()), Window: uint64(time.Minute.Microseconds()), CandidateVersion: 2})
	s.join.maxBytes = 200 << 10
	const rounds, requests = 50, 100
	for round := range rounds {
		version := &weirv1.VersionPredictions{Version: 2, Classifier: true, Classes: []uint64{hashClass("0"), hashClass("1")}, ClassNames: []string{"0", "1"}}
		events := &weirv1.TrialNews{Predictions: []*weirv1.VersionPredictions{version}}
		for i := range requests {
			id, micros := HashID(fmt.Sprint(round, " ", i)), uint64(now.UnixMicro())
			p := &weirv1.RequestPredictions{Id: id, Time: micros, Records: 1, Values: version.Classes[:1], Scores: []float32{0.25}}
			version.Requests = append(version.Requests, p)
			events.Outcomes = append(events.Outcomes, &weirv1.RequestFeedback{Id: id, Time: micros, Label: fmt.Sprint(i % 2)})
		}
		s.join.add(events)
		now = now.Add(2 * time.Minute)
		s.closeWindows(now)
	}
	if got := s.labeled().Treatment.Calibration; got.GetCount() != rounds*requests || got.X/got.Y != 0.5 {
		t.Errorf("got %v", got)
	}
}
