// Package usage defines the time series of CPU, memory and queue length: their gauges, their keys in the blob store, and
// how they are downsampled so that each has a bounded size. It is pure. Agents record tasks and nodes, and the leader
// records the queue (US1 to US4 in coordinator/DESIGN.md).
//
// Unlike a training metric, which keeps every value by training step, a gauge is sampled by wall-clock time into
// buckets. A bucket holds sums and maxima, so merging buckets changes neither a mean nor a peak. A period without
// samples has no bucket, and is reported as NaN rather than 0.
package usage

import (
	"cmp"
	"math"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// fold specifies how the samples of a gauge are combined.
type fold bool

const sum, peak fold = false, true

// gauges lists the gauges of a series. Their positions are part of the stored format, so new ones are appended.
type gauges []fold

// sample returns a bucket with a single sample.
func sample(at time.Time, values ...float64) *weirv1.GaugeBucket {
	b := &weirv1.GaugeBucket{Start: uint64(at.Unix()), Samples: 1, Values: make([]float32, len(values))}
	for i, v := range values {
		b.Values[i] = float32(v)
	}
	return b
}

// value returns the sum or the maximum of a gauge, or NaN if b is nil or lacks the gauge.
func value(b *weirv1.GaugeBucket, gauge int) float64 {
	if b.GetSamples() == 0 || gauge >= len(b.Values) {
		return math.NaN()
	}
	return float64(b.Values[gauge])
}

func mean(b *weirv1.GaugeBucket, gauge int) float64 { return value(b, gauge) / float64(b.GetSamples()) }

// search returns the position of the bucket that starts at start, or where it would be inserted.
func search(s *weirv1.GaugeSeries, start uint64) (i int, found bool) {
	return slices.BinarySearchFunc(s.GetBuckets(), start, func(b *weirv1.GaugeBucket, start uint64) int { return cmp.Compare(b.Start, start) })
}

// bucketAt returns the bucket that starts at start, or nil.
func bucketAt(s *weirv1.GaugeSeries, start uint64) *weirv1.GaugeBucket {
	if i, found := search(s, start); found {
		return s.Buckets[i]
	}
	return nil
}

// add merges b into the bucket of s that contains its start. It does not retain b.
func (g gauges) add(s *weirv1.GaugeSeries, b *weirv1.GaugeBucket) {
	start := b.Start - b.Start%uint64(s.Interval)
	i, found := search(s, start) // This is the last bucket, unless a clock was set back.
	if !found {
		s.Buckets = slices.Insert(s.Buckets, i, &weirv1.GaugeBucket{Start: start, Samples: b.Samples, Values: slices.Clone(b.Values)})
		return
	}
	into := s.Buckets[i]
	into.Samples += b.Samples
	into.Values = into.Values[:min(len(into.Values), len(b.Values), len(g))] // A gauge that some samples lack has no mean.
	for j := range into.Values {
		if g[j] == peak {
			into.Values[j] = max(into.Values[j], b.Values[j])
		} else {
			into.Values[j] += b.Values[j]
		}
	}
}

// Retention is how long the history of nodes and of the queue is kept.
const Retention = 30 * 24 * time.Hour

// tiers are the resolutions of a history, which has about 1,000 buckets in total.
var tiers = []struct{ interval, retention time.Duration }{
	{10 * time.Second, time.Hour},
	{5 * time.Minute, 24 * time.Hour},
	{2 * time.Hour, Retention},
}

func seconds(d time.Duration) uint64 { return uint64(d / time.Second) }

// normalize gives h exactly the expected tiers. It discards any unexpected tiers, which a damaged object may contain.
func normalize(h *weirv1.GaugeHistory) {
	all := make([]*weirv1.GaugeSeries, len(tiers))
	for i, tier := range tiers {
		all[i] = &weirv1.GaugeSeries{Interval: uint32(seconds(tier.interval))}
		if i < len(h.Tiers) && h.Tiers[i].GetInterval() == all[i].Interval {
			all[i] = h.Tiers[i]
		}
	}
	h.Tiers = all
}

// record adds a bucket to every tier of h.
func (g gauges) record(h *weirv1.GaugeHistory, b *weirv1.GaugeBucket) {
	normalize(h)
	for _, s := range h.Tiers {
		g.add(s, b)
	}
}

// expire drops the buckets that are past their retention, and reports whether none are left.
func expire(h *weirv1.GaugeHistory, now time.Time) (empty bool) {
	normalize(h)
	empty = true
	for i, s := range h.Tiers {
		first, _ := search(s, uint64(now.Add(-tiers[i].retention-tiers[i].interval).Unix()))
		s.Buckets = slices.Delete(s.Buckets, 0, first)
		empty = empty && len(s.Buckets) == 0
	}
	return empty
}

// window is the part of a history that a chart shows.
type window struct {
	tier     int
	interval uint32
	times    []uint64 // the start of every interval, measured or not
}

// windowOf returns the last period of h at the finest resolution that covers it. It starts at the first measurement.
// A period of 0 means the retention of the finest tier.
func windowOf(h *weirv1.GaugeHistory, period time.Duration, now time.Time) (w window) {
	period = min(cmp.Or(period, tiers[0].retention), Retention)
	for period > tiers[w.tier].retention {
		w.tier++
	}
	step := seconds(tiers[w.tier].interval)
	w.interval = uint32(step)
	s := w.series(h)
	from := uint64(now.Add(-period).Unix()) / step * step
	if first, _ := search(s, from); first < len(s.GetBuckets()) {
		for t := max(from, s.Buckets[first].Start); t <= uint64(now.Unix()); t += step {
			w.times = append(w.times, t)
		}
	}
	// The samples of the last two intervals may not have arrived yet, so their absence is not a gap.
	for range 2 {
		if last := len(w.times) - 1; last >= 0 && bucketAt(s, w.times[last]) == nil {
			w.times = w.times[:last]
		}
	}
	return w
}

// series returns the window's tier of h, or nil.
func (w window) series(h *weirv1.GaugeHistory) *weirv1.GaugeSeries {
	if w.tier < len(h.GetTiers()) {
		return h.Tiers[w.tier]
	}
	return nil
}

// curve applies read to one gauge of the buckets of s that start at times.
func curve(s *weirv1.GaugeSeries, times []uint64, read func(*weirv1.GaugeBucket, int) float64, gauge int) []float64 {
	values := make([]float64, len(times))
	for i, t := range times {
		values[i] = read(bucketAt(s, t), gauge)
	}
	return values
}
