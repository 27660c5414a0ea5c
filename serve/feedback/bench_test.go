package feedback

import (
	"log/slog"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
)

// BenchmarkRecordPrediction measures the overhead of a rollout per request: assignment, signing and journaling.
func BenchmarkRecordPrediction(b *testing.B) {
	j, err := Open(b.TempDir(), slog.New(slog.DiscardHandler))
	if err != nil {
		b.Fatal(err)
	}
	rollout := newRollout("")
	names := make([]string, 10_000)
	for i := range names {
		names[i] = "user-" + strconv.Itoa(i)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		key := traffic.NewKey(rollout, names[i%len(names)])
		p := traffic.Prediction{Arm: traffic.Assign(rollout, key), Version: 3, Key: key, Time: time.Now()}
		_ = traffic.Sign(rollout, p)
		j.RecordPrediction(rollout, p)
	}
}

// BenchmarkSums decodes and aggregates the events of a million keys.
func BenchmarkSums(b *testing.B) {
	r := rand.New(rand.NewPCG(1, 1))
	a := &weirv1.KeysAnswered{Share: 5000}
	events := &weirv1.TrialNews{Answered: []*weirv1.KeysAnswered{a}}
	for i := range 1_000_000 {
		a.Keys, a.Times = append(a.Keys, r.Uint64()), append(a.Times, 1)
		if i%10 == 0 {
			events.Feedback = append(events.Feedback, &weirv1.KeyFeedback{Key: a.Keys[i], Predicted: uint64(i), Time: uint64(i), Values: map[string]float64{"value": 1}})
		}
	}
	content, err := proto.Marshal(events)
	if err != nil {
		b.Fatal(err)
	}
	b.SetBytes(int64(len(content)))
	for b.Loop() {
		read := &weirv1.TrialNews{}
		if err := proto.Unmarshal(content, read); err != nil {
			b.Fatal(err)
		}
		t := traffic.NewTally(traffic.DefaultTest(), 5000, time.Time{})
		t.Add(read)
		if s := t.Sums(time.Now()); s.Control.Keys != 1_000_000 || s.Control.Replied != 100_000 {
			b.Fatalf("%+v", s)
		}
	}
}
