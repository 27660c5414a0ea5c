package feedback

import (
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// site is a deployment with a serving process, the disk of its gateways, and a blob store.
type site struct {
	t        *testing.T
	store    blob.Store
	dir      string
	created  time.Time
	recorder *Recorder
}

func newSite(t *testing.T) *site {
	store := openStore(t)
	return &site{t, store, t.TempDir(), time.Now(), NewRecorder(store, slog.New(slog.DiscardHandler))}
}

func (s *site) serve(version uint64, served Served) {
	served.Deployment, served.Version = "churn", &weirv1.ServedVersion{Model: "churn", Version: version}
	served.Records = max(served.Records, len(served.Labels), len(served.Numbers))
	s.recorder.Record(served, time.Now())
}

func (s *site) classify(version uint64, id string, labels ...string) {
	s.serve(version, Served{ID: id, Labels: labels, Classes: []string{"false", "true"}})
}

// send posts feedback to a gateway that starts for it and then stops.
func (s *site) send(want int, body string) string {
	s.t.Helper()
	g := start(s.t, s.dir)
	defer g.stop()
	code, response := g.Handle(s.t.Context(), &weirv1.Route{Name: "churn"}, []byte(body))
	if code != want {
		s.t.Fatalf("%s: got %d %s, want %d", body, code, response, want)
	}
	return string(response)
}

// read returns the summary that a new leader computes.
func (s *site) read() *weirv1.LiveFeedback {
	s.t.Helper()
	s.recorder.upload(s.t.Context())
	upload(s.t, s.dir, s.store)
	live, err := NewBoard(s.store).Live(s.t.Context(), "churn", s.created, time.Now())
	if err != nil {
		s.t.Fatal(err)
	}
	return live
}

func (s *site) expect(want string) {
	s.t.Helper()
	f := s.read()
	got := fmt.Sprintf("matched %d, pending %d, late %d, unknown %d, duplicate %d, malformed %d",
		f.GetMatched(), f.GetPending(), f.GetLate(), f.GetUnknown(), f.GetDuplicate(), f.GetMalformed())
	for _, v := range f.GetVersions() {
		got += fmt.Sprintf("; v%d %.2f of %d, %d recent", v.Version, v.Total.GetAccuracy(), v.Total.Records, v.Recent.Records)
	}
	if got != want {
		s.t.Errorf("got  %s\nwant %s\n%v", got, want, f.GetNotes())
	}
}

func (s *site) compact() {
	s.t.Helper()
	if err := NewBoard(s.store).Compact(s.t.Context(), map[string]time.Time{"churn": s.created}, time.Now()); err != nil {
		s.t.Fatal(err)
	}
	if objects, err := s.store.List(s.t.Context(), prefix); err != nil || len(objects) != 1 {
		s.t.Fatalf("after compaction, the store has %v (%v)", objects, err)
	}
}

// Every feedback request goes to a new gateway, and every read to a new leader.
func TestLiveAccuracy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.classify(1, "a", "true")
		s.classify(1, "batch", "true", "false", "false")
		s.serve(2, Served{ID: "a", Shadow: true, Labels: []string{"false"}})
		s.classify(1, "slow", "true")
		if f := s.read(); f != nil {
			t.Errorf("without feedback: %v", f)
		}
		s.send(http.StatusOK, `{"id": "a", "label": 1.0}`)
		s.send(http.StatusOK, `[{"id": "batch", "labels": [true, "True", null]}, {"id": "batch", "record": 2, "label": "false"}]`)
		s.send(http.StatusOK, `{"id": "early", "label": true}`)
		s.expect("matched 4, pending 1, late 0, unknown 0, duplicate 0, malformed 0; v2 0.00 of 1, 1 recent; v1 0.75 of 4, 4 recent")

		s.compact()
		time.Sleep(time.Second)
		s.classify(1, "early", "true") // Its segment arrives after the feedback.
		s.classify(1, "a", "true")     // a retry
		s.classify(1, "reused", "true")
		s.classify(1, "reused", "false")
		s.send(http.StatusOK, `[{"id": "batch", "record": 1, "label": false}, {"id": "batch", "record": 3, "label": true},
			{"id": "reused", "label": true}, {"id": "never", "label": true}, {"id": "slow", "label": "maybe"}]`)
		s.send(http.StatusBadRequest, `{"id": "a"}`)
		time.Sleep(2 * recentTime)
		const versions = "; v2 0.00 of 1, 0 recent; v1 1.00 of 5, 0 recent"
		s.expect("matched 5, pending 0, late 0, unknown 3, duplicate 1, malformed 2" + versions)

		time.Sleep(feedbackWindow)
		s.send(http.StatusOK, `{"id": "a", "label": false}`)
		const want = "matched 5, pending 0, late 1, unknown 3, duplicate 1, malformed 2" + versions
		s.expect(want)
		time.Sleep(feedbackWindow)
		s.compact()
		s.expect(want)

		s.created = time.Now()
		if f := s.read(); f != nil {
			t.Errorf("a new deployment of the same name has the feedback %v", f)
		}
	})
}

func TestMalformedCorrectionKeepsTheEarlierLabel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		for _, label := range []string{"false", "true", "true", `"maybe"`} {
			s.send(http.StatusOK, `{"id": "a", "label": `+label+`}`)
			time.Sleep(time.Second)
		}
		s.expect("matched 0, pending 1, late 0, unknown 0, duplicate 3, malformed 0")
		s.compact()
		s.classify(1, "a", "true") // Its segment arrives after the feedback.
		s.expect("matched 1, pending 0, late 0, unknown 0, duplicate 2, malformed 1; v1 1.00 of 1, 1 recent")
	})
}

func TestLiveErrorsAndValues(t *testing.T) {
	s := newSite(t)
	s.serve(1, Served{ID: "a", Numbers: []float64{10, 20}})
	s.serve(2, Served{ID: "a", Shadow: true, Records: 2})
	s.send(http.StatusOK, `[{"id": "a", "labels": [13, "16"], "values": {"sold": true}}, {"id": "a", "record": 1, "values": {"sold": false}}]`)
	f := s.read()
	if len(f.Versions) != 1 {
		t.Fatalf("a shadow version without predictions has results: %v", f)
	}
	v := f.Versions[0]
	if v.Total.Accuracy != nil || v.Total.GetMae() != 3.5 || v.Total.GetRmse() != math.Sqrt(12.5) || v.Values["sold"].GetMean() != 0.5 {
		t.Errorf("got %v", v)
	}
}

func TestInvalidFeedbackForAnID(t *testing.T) {
	s := newSite(t)
	for body, want := range map[string]string{
		`{"label": "yes"}`:                        "'id' field is missing",
		`{"id": "a", "label": null}`:              "has no outcome",
		`{"id": "a", "label": [1]}`:               "use 'labels'",
		`{"id": "a", "labels": [1], "record": 0}`: "remove 'label' and 'record'",
		`{"id": "a", "label": 1, "record": -1}`:   "record must not be",
	} {
		if got := s.send(http.StatusBadRequest, body); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", body, got, want)
		}
	}
}

func TestJoinSamplesBeyondItsMemory(t *testing.T) {
	now := time.Now()
	j := newJoin(now)
	j.maxBytes = 1 << 20
	const requests = 40_000
	micros := uint64(now.UnixMicro())
	for i := range requests {
		p := &weirv1.RequestPredictions{Id: HashID(fmt.Sprint(i)), Time: micros, Records: 1, Values: []uint64{hashClass("true")}}
		j.add(&weirv1.TrialNews{Predictions: []*weirv1.VersionPredictions{{Classifier: true, Requests: []*weirv1.RequestPredictions{p}}}})
	}
	for i := range requests {
		j.add(&weirv1.TrialNews{Outcomes: []*weirv1.RequestFeedback{{Id: HashID(fmt.Sprint(i)), Time: micros, Label: fmt.Sprint(i%4 > 0)}}})
		if j.bytes > j.maxBytes+1024 {
			t.Fatalf("%d bytes after %d labels", j.bytes, i)
		}
	}
	f, _ := j.summary(now)
	// The standard error of 1,000 labels is 0.014.
	if accuracy := f.Versions[0].Total.GetAccuracy(); f.SampleEvery < 2 || f.Matched < 1000 || f.Unknown+f.Pending > 0 || math.Abs(accuracy-0.75) > 0.05 {
		t.Errorf("got %v", f)
	}
	j.expire(now.Add(3 * feedbackWindow))
	if j.bytes != 0 || len(j.requests) > 0 || j.closed.Matched != f.Matched {
		t.Errorf("after expiry: %d bytes, %d requests, %d matched", j.bytes, len(j.requests), j.closed.Matched)
	}
}

func TestSegmentsShareTheClassesOfAVersion(t *testing.T) {
	j := newJoin(time.Time{})
	for id := range uint64(100) {
		j.add(&weirv1.TrialNews{Predictions: []*weirv1.VersionPredictions{{
			Version: id % 2, Classifier: true, Classes: make([]uint64, maxListedClasses), Requests: []*weirv1.RequestPredictions{{Id: id}},
		}}})
	}
	copies := make(map[*uint64]bool)
	for _, r := range j.requests {
		copies[&r.served[0].version.Classes[0]] = true
	}
	if len(copies) != 2 {
		t.Errorf("two versions have %d lists of classes", len(copies))
	}
}
