package feedback

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve/traffic"
)

func newRollout(plan string) *weirv1.Trial {
	return &weirv1.Trial{Id: "rollout-1", Share: 5000, Secret: []byte("secret"), Plan: plan}
}

// gateway is a running Journal.
type gateway struct {
	*Journal
	stop func()
}

func start(t *testing.T, dir string) gateway {
	t.Helper()
	j, err := Open(dir, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- j.Run(ctx) }()
	return gateway{j, func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}}
}

// predict records a prediction for a key and returns its Weir-Prediction token.
func (g gateway) predict(rollout *weirv1.Trial, name string) string {
	key := traffic.NewKey(rollout, name)
	p := traffic.Prediction{Arm: traffic.Assign(rollout, key), Version: 2, Key: key, Time: time.Now().UTC().Truncate(time.Microsecond)}
	g.RecordPrediction(rollout, p)
	return traffic.Sign(rollout, p)
}

func (g gateway) sendFeedback(t *testing.T, rollout *weirv1.Trial, want int, body string) string {
	t.Helper()
	code, response := g.Handle(t.Context(), &weirv1.Route{Trial: rollout}, []byte(body))
	if code != want || !json.Valid(response) {
		t.Fatalf("%s: got %d %s, want %d", body, code, response, want)
	}
	return string(response)
}

func upload(t *testing.T, dir string, store blob.Store) {
	t.Helper()
	if err := Upload(t.Context(), dir, store, "node-1"); err != nil {
		t.Fatal(err)
	}
}

func openStore(t *testing.T) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return store
}

// Predictions and their feedback go through different gateways on different nodes.
func TestFeedbackAcrossNodesYieldsVerdict(t *testing.T) {
	dirs, store := []string{t.TempDir(), t.TempDir()}, openStore(t)
	synctest.Test(t, func(t *testing.T) {
		startedAt := time.Now()
		rollout := newRollout(`{"test":{"metric":"clicked","window":"1m"}}`)
		one, other := start(t, dirs[0]), start(t, dirs[1])
		clicks, items := [2]int{}, []string(nil)
		for i := range 4000 {
			key := traffic.NewKey(rollout, fmt.Sprint(i))
			arm := traffic.Assign(rollout, key)
			token := one.predict(rollout, fmt.Sprint(i))
			if i%10 < 2+3*int(arm) { // The click rate is 20% for the current version and 50% for the candidate.
				clicks[arm]++
				items = append(items, fmt.Sprintf(`{"prediction":%q,"values":{"clicked":true}}`, token))
			}
		}
		other.sendFeedback(t, rollout, http.StatusOK, "["+strings.Join(items, ",")+"]")
		board := NewBoard(store)
		verdict := func() traffic.Verdict {
			t.Helper()
			for _, dir := range dirs {
				upload(t, dir, store)
			}
			v, err := board.Verdict(t.Context(), rollout, startedAt, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
		time.Sleep(15 * time.Second)
		if v := verdict(); v.Outcome != traffic.NotYet || v.Sums.Control.Seen+v.Sums.Treatment.Seen != 4000 || v.Sums.Next.IsZero() {
			t.Errorf("after 15 s: %+v", v)
		}
		time.Sleep(2 * time.Minute)
		v := verdict()
		if v.Outcome != traffic.Better || v.Sums.Control.Replied != uint64(clicks[0]) || v.Sums.Treatment.Replied != uint64(clicks[1]) {
			t.Errorf("after 2 minutes: %+v, clicks %v", v, clicks)
		}

		// A new leader must reach the same verdict, first from the segments and then from the stored aggregates.
		recomputed, err := NewBoard(store).Verdict(t.Context(), rollout, startedAt, time.Now())
		if err != nil || recomputed.Text != v.Text {
			t.Errorf("%+v, %v", recomputed, err)
		}
		time.Sleep(checkpointInterval)
		one.stop()
		other.stop()
		verdict()
		objects, err := store.List(t.Context(), prefix)
		if err != nil || len(objects) != 1 || !strings.Contains(objects[0].Key, "/sums/") {
			t.Errorf("the store has %v, %v", objects, err)
		}
		recomputed, err = NewBoard(store).Verdict(t.Context(), rollout, startedAt, time.Now())
		if err != nil || recomputed.Text != v.Text || len(recomputed.Notes) != 0 {
			t.Errorf("%+v, %v", recomputed, err)
		}
	})
}

// Deposed leaders keep aggregating. No key may be counted twice or lost.
func TestLeadersThatOverlap(t *testing.T) {
	dir, store := t.TempDir(), openStore(t)
	synctest.Test(t, func(t *testing.T) {
		startedAt := time.Now()
		rollout := newRollout(`{"test":{"window":"1s"}}`)
		g := start(t, dir)
		boards := []*Board{NewBoard(store), NewBoard(store), NewBoard(store)}
		requests := 0
		for round := range 60 {
			for range 20 {
				g.predict(rollout, fmt.Sprint(requests))
				requests++
			}
			time.Sleep(30 * time.Second)
			upload(t, dir, store)
			for i, b := range boards {
				if (round+i)%(i+1) != 0 { // The leaders poll at different intervals.
					continue
				}
				v, err := b.Verdict(t.Context(), rollout, startedAt, time.Now())
				if err != nil {
					t.Fatalf("round %d, leader %d: %v", round, i, err)
				}
				if seen := v.Sums.Control.Seen + v.Sums.Treatment.Seen; seen != uint64(requests) {
					t.Fatalf("round %d, leader %d: %d keys of %d", round, i, seen, requests)
				}
			}
		}
		g.stop()
	})
}

// The test simulates a crash during a write by copying a live journal and appending a partial frame.
func TestAcknowledgedFeedbackSurvivesCrash(t *testing.T) {
	dir, crashDir, store := t.TempDir(), t.TempDir(), openStore(t)
	rollout := newRollout("")
	g := start(t, dir)
	defer g.stop()
	g.sendFeedback(t, rollout, http.StatusOK, fmt.Sprintf(`{"prediction":%q,"value":1}`, g.predict(rollout, "a")))

	upload(t, dir, store)
	if objects, err := store.List(t.Context(), ""); err != nil || len(objects) != 0 {
		t.Fatalf("an open journal was uploaded: %v, %v", objects, err)
	}
	names, err := filepath.Glob(filepath.Join(dir, "*"+journalSuffix))
	if err != nil || len(names) != 1 {
		t.Fatalf("%v, %v", names, err)
	}
	content, err := os.ReadFile(names[0])
	if err != nil {
		t.Fatal(err)
	}
	content = append(content, appendFrame(nil, 1, bytes.Repeat([]byte{1}, 100))[:60]...)
	if err := os.WriteFile(filepath.Join(crashDir, filepath.Base(names[0])), content, 0o600); err != nil {
		t.Fatal(err)
	}
	upload(t, crashDir, store)
	v, err := NewBoard(store).Verdict(t.Context(), rollout, time.Time{}, time.Now().Add(48*time.Hour))
	if err != nil || v.Sums.Control.Replied+v.Sums.Treatment.Replied != 1 {
		t.Errorf("%+v, %v", v, err)
	}
	if rest, err := os.ReadDir(crashDir); err != nil || len(rest) != 0 {
		t.Errorf("left over: %v, %v", rest, err)
	}
}

func TestFeedbackValidation(t *testing.T) {
	rollout := newRollout("")
	g := start(t, t.TempDir())
	token := g.predict(rollout, "a")
	other := g.predict(&weirv1.Trial{Id: "other", Secret: []byte("x")}, "a")
	forged := g.predict(&weirv1.Trial{Id: rollout.Id, Secret: []byte("x")}, "a")
	for _, c := range []struct {
		body string
		code int
		want string
	}{
		{`{"prediction":"TOKEN","value":1}`, 200, `{"kept":1}`},
		{`{"prediction":"TOKEN","value":false,"time":"2020-01-01T00:00:00Z"}`, 200, `{"kept":1}`},
		{`[{"prediction":"TOKEN","value":1},{"prediction":"OTHER","value":1}]`, 200, `{"kept":1,"ended":1}`},
		{`[]`, 200, `{"kept":0}`},
		{``, 400, `the body is empty`},
		{`{"prediction":"TOKEN"}`, 400, `must have 1 to 32 values`},
		{`{"value":1}`, 400, `the 'prediction' field is missing`},
		{`{"prediction":"x","value":1}`, 400, `prediction: not a valid Weir-Prediction`},
		{`{"prediction":"FORGED","value":1}`, 400, `prediction: not a valid Weir-Prediction`},
		{`[{"prediction":"TOKEN","value":1},{"prediction":"TOKEN","value":"yes"}]`, 400, `not a number or a boolean`},
		{`[{"prediction":"TOKEN","value":1},{"prediction":"TOKEN"}]`, 400, `item 2: an item must have`},
		{`{"prediction":1,"value":1}`, 400, `prediction must not be number`},
		{`{"prediction":"TOKEN","vlaue":1}`, 400, `unknown field`},
		{`{"prediction":"TOKEN","value":1e200}`, 400, `value is too large`},
		{`{"prediction":"TOKEN","value":1} {}`, 400, `more than one JSON value`},
	} {
		body := strings.NewReplacer("TOKEN", token, "OTHER", other, "FORGED", forged).Replace(c.body)
		if response := g.sendFeedback(t, rollout, c.code, body); !strings.Contains(response, c.want) {
			t.Errorf("%s: got %s, want %s", c.body, response, c.want)
		}
	}
	if response := g.sendFeedback(t, nil, http.StatusOK, fmt.Sprintf(`{"prediction":%q,"value":1}`, token)); response != `{"kept":0,"ended":1}` {
		t.Errorf("without a rollout: %s", response)
	}
	g.stop()
	g.sendFeedback(t, rollout, http.StatusServiceUnavailable, fmt.Sprintf(`{"prediction":%q,"value":1}`, token))
}

// Feedback may include other values, but a request without the deciding metric often has a typo.
func TestFeedbackWithoutDecidingMetricGetsNote(t *testing.T) {
	rollout := newRollout(`{"test":{"metric":"sold"}}`)
	g := start(t, t.TempDir())
	token := g.predict(rollout, "a")
	for values, want := range map[string]string{
		`{"sold":true}`:             `{"kept":1}`,
		`{"sould":true}`:            `{"kept":1,"note":"the feedback has no value for \"sold\", the metric that decides the rollout"}`,
		`{"sold":true,"price":3.5}`: `{"kept":1}`,
	} {
		if got := g.sendFeedback(t, rollout, 200, fmt.Sprintf(`{"prediction":%q,"values":%s}`, token, values)); got != want {
			t.Errorf("%s: got %s, want %s", values, got, want)
		}
	}
}

func TestFinishedRolloutsArePruned(t *testing.T) {
	dir, store := t.TempDir(), openStore(t)
	g := start(t, dir)
	for _, id := range []string{"old", "living"} {
		g.predict(&weirv1.Trial{Id: id}, "a")
	}
	g.stop()
	upload(t, dir, store)
	board := NewBoard(store)
	for _, c := range []struct {
		after time.Duration
		want  int
	}{{0, 2}, {2 * finishedRetention, 1}} {
		if err := board.Prune(t.Context(), []string{"living"}, time.Now().Add(c.after)); err != nil {
			t.Fatal(err)
		}
		if objects, err := store.List(t.Context(), prefix); err != nil || len(objects) != c.want {
			t.Errorf("after %s there are %v, %v", c.after, objects, err)
		}
	}
}

func FuzzJournals(f *testing.F) {
	f.Add(appendFrame(appendFrame(nil, 1, []byte("a")), 2, nil))
	f.Add([]byte{255, 255, 255, 255, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, content []byte) {
		read := 0
		for _, events := range splitFrames(content) {
			read += len(events)
		}
		if read > len(content)*4 {
			t.Errorf("%d bytes came from %d", read, len(content))
		}
	})
}

// A gateway can be stopped while its journal is not waiting: before the first rotation, or during one.
func TestStoppedJournalCompletesItsLabels(t *testing.T) {
	dir, store := t.TempDir(), openStore(t)
	journal, err := Open(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	journal.RecordRequest(&weirv1.Route{LabelLog: 1}, []byte("records"))
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := errors.Join(journal.Run(stopped), (&LabelUploader{Dir: dir, Store: store}).Upload(t.Context())); err != nil {
		t.Fatal(err)
	}
	objects, err := store.List(t.Context(), LabelDir(1))
	if err != nil || len(objects) != 1 {
		t.Fatalf("the store has %v, %v; want one segment", objects, err)
	}
	content, _ := store.Get(t.Context(), objects[0].Key, 1<<20) // Decoding fails without it.
	if events, err := DecodeLabelSegment(content); err != nil || len(events.Requests) != 1 || events.Stopped == 0 {
		t.Errorf("the segment has %v, %v; want the request and the stop", events, err)
	}
}
