package traffic

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	// eventGrace is the time allowed for events to reach the tally. A key is counted this long after its window closes.
	eventGrace = 30 * time.Second
	// A node is reported as silent if it has sent nothing for silenceTimeout without marking the rollout done.
	silenceTimeout = 3 * time.Minute
	// maxKeys bounds the tracked keys. Each time it is exceeded, the sampling rate is halved.
	maxKeys = 1 << 21
)

// Sampled reports whether a key is in the sample when one in sampleEvery keys is kept. sampleEvery is a power of two,
// or 0 to keep all.
func Sampled(key uint64, sampleEvery uint32) bool {
	return sampleEvery < 2 || uint32(key>>32)&(sampleEvery-1) == 0
}

// Tally aggregates gateway events into the Sums of a test (J5). Each key is one observation: the mean of the feedback
// that arrives within the window after its first prediction, or Test.Otherwise if there is none. A key is counted only
// when its window has closed, so earlier or missing feedback gives a version no advantage.
//
// Events may be duplicated or reordered. Events for a key that has been counted do not change its observation.
type Tally struct {
	test        Test
	share       uint32
	since       int64 // Unix µs; predictions before this time are ignored
	sampleEvery uint32
	sums        Sums
	keys        map[uint64]keyState
	// feedback is pending for keys that are not counted yet. It may arrive before the key's first prediction does.
	feedback    map[uint64][]feedbackValue
	nodes       map[string]int64
	metricNames []string // sorted names seen in feedback; the test's metric is never left out
}

// maxMetricNames bounds the feedback names that are remembered to diagnose a misspelled metric.
const maxMetricNames = 8

// keyState packs the time of a key's first prediction, in Unix µs and shifted left by 3 bits, with three flags.
type keyState uint64

const (
	flagTreatment keyState = 1
	flagCounted   keyState = 2
	flagRandom    keyState = 4
	flagMask               = flagTreatment | flagCounted | flagRandom
)

func (s keyState) time() int64 { return int64(s >> 3) }

// feedbackValue is the latest feedback for one prediction.
type feedbackValue struct {
	predictedAt, at int64
	value           float64
}

// NewTally returns an empty Tally for a rollout with the given share. It ignores predictions before since.
func NewTally(t Test, share uint32, since time.Time) *Tally {
	return &Tally{
		test: t, share: share, since: max(since.UnixMicro(), 0),
		keys: make(map[uint64]keyState), feedback: make(map[uint64][]feedbackValue), nodes: make(map[string]int64),
	}
}

// Fingerprint identifies the tally's settings. Stored sums can be restored only into a tally with the same fingerprint.
func (t *Tally) Fingerprint() string {
	return fmt.Sprintf("1 %q %d %v %d %d", t.test.Metric, t.test.Window, t.test.Otherwise, t.share, t.since)
}

// Add aggregates a batch of events.
func (t *Tally) Add(events *weirv1.TrialNews) {
	for _, a := range events.Answered {
		if a.Share == t.share {
			t.addServed(a)
		}
	}
	for _, f := range events.Feedback {
		for name := range f.Values {
			t.addMetricName(name)
		}
		if value, ok := f.Values[t.test.Metric]; ok && Sampled(f.Key, t.sampleEvery) && int64(f.Predicted) >= t.since {
			t.addFeedback(f.Key, feedbackValue{int64(f.Predicted), int64(f.Time), value})
		}
	}
	for _, node := range events.Nodes {
		switch {
		case int64(events.Time) < t.nodes[node]:
		case events.Done:
			delete(t.nodes, node)
		default:
			t.nodes[node] = int64(events.Time)
		}
	}
}

func (t *Tally) addMetricName(name string) {
	if i, known := slices.BinarySearch(t.metricNames, name); !known && (len(t.metricNames) < maxMetricNames || name == t.test.Metric) {
		t.metricNames = slices.Insert(t.metricNames, i, name)
	}
}

// AddDamaged counts a segment that could not be read.
func (t *Tally) AddDamaged() { t.sums.Damaged++ }

func (t *Tally) addServed(a *weirv1.KeysAnswered) {
	t.sample(a.Every)
	flag := keyState(0)
	side := &t.sums.Control
	if a.Treatment {
		flag, side = flagTreatment, &t.sums.Treatment
	}
	if a.Random {
		flag |= flagRandom
	}
	at := int64(0)
	for i, key := range a.Keys {
		if i < len(a.Times) {
			at += a.Times[i]
		}
		if at < t.since || !Sampled(key, t.sampleEvery) {
			continue
		}
		m, known := t.keys[key]
		switch {
		case !known:
			side.Seen++
			if a.Random {
				t.sums.Random++
			}
			t.keys[key] = keyState(at)<<3 | flag
			if len(t.keys) > maxKeys {
				t.sample(max(2*t.sampleEvery, 2))
			}
		case m&flagCounted == 0 && at < m.time():
			t.keys[key] = keyState(at)<<3 | m&flagMask
		}
	}
}

// sample reduces the sample to one in sampleEvery keys. Keys that were already counted stay in the sums. That causes no
// bias, because sampling does not depend on their values.
func (t *Tally) sample(sampleEvery uint32) {
	if sampleEvery <= max(t.sampleEvery, 1) {
		return
	}
	t.sampleEvery = sampleEvery
	maps.DeleteFunc(t.keys, func(key uint64, _ keyState) bool { return !Sampled(key, sampleEvery) })
	maps.DeleteFunc(t.feedback, func(key uint64, _ []feedbackValue) bool { return !Sampled(key, sampleEvery) })
}

func (t *Tally) addFeedback(key uint64, r feedbackValue) {
	if m, known := t.keys[key]; known && m&flagCounted != 0 {
		if r.at <= t.windowEnd(m) {
			t.sums.Late++
		}
		return
	}
	all := t.feedback[key]
	i := slices.IndexFunc(all, func(b feedbackValue) bool { return b.predictedAt == r.predictedAt })
	switch {
	case i < 0:
		t.feedback[key] = append(all, r)
	case all[i].at <= r.at:
		all[i] = r
	}
}

// windowEnd returns the end of a key's feedback window in Unix µs.
func (t *Tally) windowEnd(m keyState) int64 {
	return m.time() + t.test.Window.Duration().Microseconds()
}

// Sums counts the keys whose window has closed by now, and returns the sums.
func (t *Tally) Sums(now time.Time) Sums {
	end, next := now.Add(-eventGrace).UnixMicro(), int64(0)
	var due []uint64
	for key, m := range t.keys {
		switch windowEnd := t.windowEnd(m); {
		case m&flagCounted != 0:
		case windowEnd <= end:
			due = append(due, key)
		case next == 0 || windowEnd < next:
			next = windowEnd
		}
	}
	slices.Sort(due) // Floating-point sums depend on the order.
	for _, key := range due {
		t.count(key)
	}
	// Drop expired feedback for unknown keys, whose gateway crashed before it recorded the prediction.
	maps.DeleteFunc(t.feedback, func(key uint64, all []feedbackValue) bool {
		_, known := t.keys[key]
		return !known && all[0].predictedAt+t.test.Window.Duration().Microseconds() < end
	})
	sums := t.sums
	sums.Control.Histogram, sums.Treatment.Histogram = slices.Clone(sums.Control.Histogram), slices.Clone(sums.Treatment.Histogram)
	if !slices.Contains(t.metricNames, t.test.Metric) {
		sums.Misnamed = slices.Clone(t.metricNames)
	}
	if next > 0 {
		sums.Next = time.UnixMicro(next).Add(eventGrace)
	}
	for _, node := range slices.Sorted(maps.Keys(t.nodes)) {
		if now.Sub(time.UnixMicro(t.nodes[node])) > silenceTimeout {
			sums.Silent = append(sums.Silent, node)
		}
	}
	return sums
}

// count adds a key's observation to its arm.
func (t *Tally) count(key uint64) {
	m := t.keys[key]
	side := &t.sums.Control
	if m&flagTreatment != 0 {
		side = &t.sums.Treatment
	}
	sum, n := 0.0, 0
	all := t.feedback[key]
	slices.SortFunc(all, func(a, b feedbackValue) int { return cmp.Compare(a.predictedAt, b.predictedAt) })
	for _, r := range all {
		if r.at <= t.windowEnd(m) {
			sum += r.value
			n++
		}
	}
	if n > 0 {
		side.Replied++
		side.add(sum / float64(n))
	} else {
		side.add(t.test.Otherwise)
	}
	delete(t.feedback, key)
	if m&flagRandom != 0 {
		delete(t.keys, key) // A random key never recurs.
		return
	}
	t.keys[key] = m | flagCounted
}

// Empty returns an empty Tally with the same settings.
func (t *Tally) Empty() *Tally {
	return NewTally(t.test, t.share, time.UnixMicro(t.since))
}
