package feedback

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// The expected values are those of scikit-learn's precision_score, recall_score and roc_auc_score.
func TestLivePrecisionRecallAndAUC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		classes := []string{"ok", "fraud"}
		s.serve(1, Served{ID: "a", Classes: classes, Labels: []string{"ok", "ok", "ok", "fraud"}, Scores: []float32{0.1, 0.4, 0.4, 0.8}})
		time.Sleep(3 * recentTime)
		s.serve(1, Served{ID: "b", Classes: classes, Labels: []string{"ok", "ok"}, Scores: []float32{0.2, 0.3}})
		s.send(http.StatusOK, `[{"id": "a", "labels": ["ok", "ok", "fraud", "fraud"]}, {"id": "b", "labels": ["fraud", "ok"]}]`)
		s.read()
		s.compact()
		describe := func(m *weirv1.LiveMetrics) string {
			fraud := m.Classes[1]
			precision := "undefined"
			if fraud.Precision != nil {
				precision = fmt.Sprint(*fraud.Precision)
			}
			return fmt.Sprintf("%d %s: precision %s, recall %.3f, AUC %.3f", fraud.Records, fraud.Name, precision, fraud.GetRecall(), m.GetAuc())
		}
		v := s.read().Versions[0]
		if got, want := describe(v.Total), "3 fraud: precision 1, recall 0.333, AUC 0.722"; got != want || describe(v.Recent) != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if len(v.History) != 2 || describe(v.History[0].Metrics) != "2 fraud: precision 1, recall 0.500, AUC 0.875" ||
			describe(v.History[1].Metrics) != "1 fraud: precision undefined, recall 0.000, AUC 0.000" {
			t.Errorf("history %v", v.History)
		}
	})
}

func TestVersionsAreComparedOnTheSameRecordsOrPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		// add serves 100 requests, of which the first ones are predicted correctly.
		add := func(version uint64, prefix string, correct int, shadow bool) {
			for i := range 100 {
				s.serve(version, Served{ID: fmt.Sprint(prefix, i), Labels: []string{fmt.Sprint(i < correct)}, Shadow: shadow})
			}
		}
		add(1, "easy", 100, false)
		time.Sleep(time.Minute)
		add(1, "mirrored", 40, false)
		add(2, "mirrored", 70, true)
		time.Sleep(time.Minute)
		split := timestamppb.Now()
		add(1, "left", 50, false)
		add(2, "right", 60, false)
		labels := "["
		for i := range 400 {
			labels += fmt.Sprintf(`{"id": "%s%d", "label": true},`, []string{"easy", "mirrored", "left", "right"}[i/100], i%100)
		}
		s.send(http.StatusOK, labels[:len(labels)-1]+"]")
		s.read()
		board := NewBoard(s.store)
		if _, err := board.Live(t.Context(), "churn", s.created, time.Now()); err != nil {
			t.Fatal(err)
		}
		current, candidate := &weirv1.ServedVersion{Model: "churn", Version: 1}, &weirv1.ServedVersion{Model: "churn", Version: 2}
		for want, rollout := range map[string]*weirv1.Trial{
			"0.40 and 0.70 of 100: 0.21 to 0.39":  {Version: candidate, Shadow: true},
			"0.50 and 0.60 of 100: -0.04 to 0.24": {Version: candidate, ShareAt: split},
		} {
			c := board.Compare("churn", s.created, current, rollout)
			got := fmt.Sprintf("%.2f and %.2f of %d: %.2f to %.2f", c.Current.GetAccuracy(), c.Candidate.GetAccuracy(), c.Current.Records, c.GetLow(), c.GetHigh())
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

func TestIntervalCoversTheTrueDifference(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	version := &weirv1.VersionPredictions{Classifier: true}
	const repeats, records = 1000, 200
	for _, shadow := range []bool{false, true} {
		covered := 0
		for range repeats {
			var sides [2][]labeled
			for i := range 2 * records {
				p := prediction{&weirv1.RequestPredictions{Id: uint64(i / 2)}, version}
				sides[i%2] = append(sides[i%2], labeled{prediction: p, loss: math.Floor(random.Float64() + []float64{0.2, 0.1}[i%2])})
			}
			if c := compareVersions(sides[0], sides[1], &weirv1.Trial{Shadow: shadow}); c.GetLow() <= 0.1 && 0.1 <= c.GetHigh() {
				covered++
			}
		}
		if covered < 930 || covered > 975 {
			t.Errorf("shadow %t: %d of %d intervals cover the difference, want about 95%%", shadow, covered, repeats)
		}
	}
}
