package traffic

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

var noon = time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)

// servedEvent returns an event for keys that one arm served at the given time.
func servedEvent(arm Arm, at time.Duration, keys ...uint64) *weirv1.TrialNews {
	a := &weirv1.KeysAnswered{Treatment: arm == Treatment, Share: 5000, Keys: keys, Times: make([]int64, len(keys))}
	a.Times[0] = noon.Add(at).UnixMicro()
	return &weirv1.TrialNews{Answered: []*weirv1.KeysAnswered{a}}
}

// feedbackEvent returns an event with feedback for a prediction.
func feedbackEvent(key uint64, predicted, at time.Duration, value float64) *weirv1.TrialNews {
	return &weirv1.TrialNews{Feedback: []*weirv1.KeyFeedback{{
		Key: key, Predicted: uint64(noon.Add(predicted).UnixMicro()), Time: uint64(noon.Add(at).UnixMicro()), Values: map[string]float64{"value": value},
	}}}
}

func TestOneKeyIsOneObservation(t *testing.T) {
	test := DefaultTest()
	test.Window = milliseconds(time.Hour)
	const h, m = time.Hour, time.Minute
	for _, c := range []struct {
		name   string
		events []*weirv1.TrialNews
		at     time.Duration
		want   Sums
	}{
		{"its window is open", []*weirv1.TrialNews{servedEvent(Control, 0, 1), feedbackEvent(1, 0, m, 1)}, h, Sums{Control: Side{Seen: 1}, Next: noon.Add(h + eventGrace)}},
		{"its window has closed", []*weirv1.TrialNews{servedEvent(Control, 0, 1), feedbackEvent(1, 0, m, 1)}, 2 * h, Sums{Control: Side{Seen: 1, Keys: 1, Replied: 1, Mean: 1, Least: 1, Greatest: 1}}},
		{"only feedback within the window is averaged", []*weirv1.TrialNews{
			servedEvent(Treatment, 0, 1), servedEvent(Treatment, m, 1), feedbackEvent(1, 0, m, 1), feedbackEvent(1, m, 2*m, 0), feedbackEvent(1, 2*m, 61*m, 1),
		}, 2 * h, Sums{Treatment: Side{Seen: 1, Keys: 1, Replied: 1, Mean: 0.5, Least: 0.5, Greatest: 0.5}}},
		{"feedback that is repeated or corrected counts once", []*weirv1.TrialNews{
			feedbackEvent(1, 0, m, 0), feedbackEvent(1, 0, 2*m, 4), feedbackEvent(1, 0, 2*m, 4), feedbackEvent(1, 0, m, 0), servedEvent(Control, 0, 1),
		}, 2 * h, Sums{Control: Side{Seen: 1, Keys: 1, Replied: 1, Mean: 4, Least: 4, Greatest: 4}}},
		{"a key without feedback gets the default value", []*weirv1.TrialNews{servedEvent(Control, 0, 1)}, 2 * h, Sums{Control: Side{Seen: 1, Keys: 1}}},
		{"a returning key counts once", []*weirv1.TrialNews{servedEvent(Control, 0, 1), nil, servedEvent(Control, 3*h, 1), feedbackEvent(1, 3*h, 3*h, 1)}, 6 * h, Sums{Control: Side{Seen: 1, Keys: 1}}},
		{"late feedback is reported", []*weirv1.TrialNews{servedEvent(Control, 0, 1), nil, feedbackEvent(1, 0, m, 1)}, 6 * h, Sums{Control: Side{Seen: 1, Keys: 1}, Late: 1}},
		{"events before the start are ignored", []*weirv1.TrialNews{servedEvent(Control, -m, 1), feedbackEvent(1, -m, m, 1)}, 2 * h, Sums{}},
		{"feedback for unknown keys is ignored", []*weirv1.TrialNews{feedbackEvent(1, 0, m, 1)}, 2 * h, Sums{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			tally := NewTally(test, 5000, noon)
			for _, events := range c.events {
				if events == nil {
					tally.Sums(noon.Add(2 * h))
					continue
				}
				tally.Add(events)
			}
			got := tally.Sums(noon.Add(c.at))
			got.Next = got.Next.UTC()
			got.Control.Histogram, got.Treatment.Histogram = nil, nil
			if c.want.Next.IsZero() {
				got.Next = time.Time{}
			}
			if !reflect.DeepEqual(got, c.want) {
				t.Errorf("got %+v\nwant %+v", got, c.want)
			}
		})
	}
}

// The sums must be the same if events are shuffled and duplicated, and the tally is restored from a snapshot midway.
func TestSumsAreIndependentOfEventOrder(t *testing.T) {
	test := DefaultTest()
	test.Window = milliseconds(time.Hour)
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 5))
		var events []*weirv1.TrialNews
		for range 300 {
			key, at := r.Uint64N(100), time.Duration(r.Int64N(int64(30*time.Minute)))
			events = append(events, servedEvent(Arm(key%2), at, key), feedbackEvent(key, at, at+time.Duration(r.Int64N(int64(time.Hour))), float64(r.IntN(10))))
		}
		first := NewTally(test, 5000, noon)
		for _, n := range events {
			first.Add(n)
		}
		r.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
		second := NewTally(test, 5000, noon)
		for i, n := range events {
			second.Add(n)
			if r.IntN(10) == 0 {
				second.Add(events[r.IntN(i+1)])
			}
			if i == 150 {
				content, err := proto.Marshal(second.State())
				if err != nil {
					t.Fatal(err)
				}
				state := &weirv1.TrialSums{}
				if err := proto.Unmarshal(content, state); err != nil {
					t.Fatal(err)
				}
				second = NewTally(test, 5000, noon)
				if err := second.Restore(state); err != nil {
					t.Fatal(err)
				}
			}
		}
		later := noon.Add(3 * time.Hour)
		if a, b := first.Sums(later), second.Sums(later); !reflect.DeepEqual(a, b) || a.Control.Keys+a.Treatment.Keys == 0 {
			t.Fatalf("seed %d: %+v\nand %+v", seed, a, b)
		}
	}
}

func TestTooManyKeysAreSampled(t *testing.T) {
	test := DefaultTest()
	tally := NewTally(test, 5000, noon)
	tally.sample(4)
	r := rand.New(rand.NewPCG(1, 6))
	for range 10_000 {
		tally.Add(servedEvent(Control, 0, r.Uint64()))
	}
	if seen := float64(tally.Sums(noon).Control.Seen); math.Abs(seen-2500) > 250 {
		t.Errorf("sampled %v of 10,000 keys, want about a quarter", seen)
	}
}

func TestSilentNodesAreNamed(t *testing.T) {
	tally := NewTally(DefaultTest(), 5000, noon)
	at := uint64(noon.UnixMicro())
	tally.Add(&weirv1.TrialNews{Nodes: []string{"a"}, Time: at})
	tally.Add(&weirv1.TrialNews{Nodes: []string{"b"}, Time: at})
	tally.Add(&weirv1.TrialNews{Nodes: []string{"b"}, Time: at + 1, Done: true})
	if s := tally.Sums(noon.Add(time.Minute)); len(s.Silent) != 0 {
		t.Errorf("after a minute %v are silent", s.Silent)
	}
	if s := tally.Sums(noon.Add(time.Hour)); !reflect.DeepEqual(s.Silent, []string{"a"}) {
		t.Errorf("after an hour %v are silent", s.Silent)
	}
}

func TestRestoreRejectsOtherSettings(t *testing.T) {
	tally := NewTally(DefaultTest(), 5000, noon)
	if err := NewTally(DefaultTest(), 1000, noon).Restore(tally.State()); err != ErrFingerprint {
		t.Error(err)
	}
}

// Without the note, a user who misspelled the metric would wait forever for a verdict.
func TestMisspelledMetricsAreNamed(t *testing.T) {
	test := DefaultTest()
	test.Metric = "sold"
	tally := NewTally(test, 5000, time.Time{})
	notes := func() string { return strings.Join(Evaluate(test, 5000, tally.Sums(time.Now())).Notes, "\n") }
	sendFeedback := func(name string) {
		tally.Add(&weirv1.TrialNews{Feedback: []*weirv1.KeyFeedback{{Key: 1, Predicted: 1, Values: map[string]float64{name: 1}}}})
	}
	for i := range 2 * maxMetricNames {
		sendFeedback(fmt.Sprintf("sould%02d", i))
	}
	next := NewTally(test, 5000, time.Time{})
	if err := next.Restore(tally.State()); err != nil {
		t.Fatal(err)
	}
	tally = next
	if got := notes(); got != "Feedback was received, but none for the metric sold. It contains these metrics: sould00, sould01, sould02, sould03, sould04, sould05, sould06, sould07." {
		t.Error(got)
	}
	sendFeedback("sold")
	if notes() != "" {
		t.Error(notes())
	}
}
