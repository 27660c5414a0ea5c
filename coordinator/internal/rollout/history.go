package rollout

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
)

// What gateways tell each second becomes curves of the last hours. The leader has them in memory and writes them to the blob store, a block of
// some minutes at a time, each under the number of its term: so nobody overwrites what another leader has heard, and the next one reads all.
// An election costs the curves what the last leader had not written, loadSaved at most.

const (
	// loadInterval is what one point of a curve sums up, and loadKept how long it is known.
	loadInterval = 10 * time.Second
	loadKept     = 6 * time.Hour
	// blockIntervals is how many intervals a block has, and loadSaved how often the present one is written.
	blockIntervals = 60
	loadSaved      = 30 * time.Second
	// maxLoadSeries bounds the versions with curves: some 50 KiB each at most. Beyond it a new one takes the place of that which nobody has asked for
	// longest.
	maxLoadSeries = 300
	// loadPrefix has the blocks, as <number>/<term>.
	loadPrefix = "traffic/"
	// maxBlockBytes is more than a block has.
	maxBlockBytes = 16 << 20
)

// loadHistory has the curves of all deployments. The zero value has none.
type loadHistory struct {
	mu     sync.Mutex // guards the fields below
	series map[seriesKey]*loadSeries
}

type seriesKey struct {
	deployment string
	versionKey
}

// loadSeries is what is known of a version.
type loadSeries struct {
	points []*weirv1.LoadPoint // of intervals that have ended, ascending
	// own is the first interval that this leader has heard itself.
	own uint64
	// interval is the one that goes on, with its counts.
	interval uint64
	counts
}

func intervalOf(at time.Time) uint64 { return uint64(at.Unix()) / uint64(loadInterval/time.Second) }

// record adds what the gateway of a node reports.
func (h *loadHistory) record(report *weirv1.ServingLoad, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	interval := intervalOf(now)
	for _, d := range report.GetDeployments() {
		for _, v := range d.GetVersions() {
			if v.GetAnswered()+v.GetFailed()+v.GetRefused()+v.GetRejected() == 0 {
				continue
			}
			s := h.of(seriesKey{d.GetName(), versionKey{v.GetDigest(), v.GetVersion(), v.GetShadow()}}, interval)
			if s == nil {
				continue
			}
			s.end(interval)
			s.record(v)
		}
	}
}

// of returns the series of a version, a new one if need be; nil if all places are taken by versions that are asked now.
func (h *loadHistory) of(key seriesKey, interval uint64) *loadSeries {
	if s := h.series[key]; s != nil {
		return s
	}
	if len(h.series) >= maxLoadSeries {
		oldest := key
		for other, s := range h.series {
			if s.interval+1 < interval && (oldest == key || s.interval < h.series[oldest].interval) {
				oldest = other
			}
		}
		if oldest == key {
			return nil
		}
		delete(h.series, oldest)
	}
	return h.begin(key, interval)
}

// begin adds a series that has nothing yet.
func (h *loadHistory) begin(key seriesKey, interval uint64) *loadSeries {
	if h.series == nil {
		h.series = make(map[seriesKey]*loadSeries)
	}
	h.series[key] = &loadSeries{own: interval, interval: interval}
	return h.series[key]
}

// end makes a point of the interval that went on, if another one has begun.
func (s *loadSeries) end(interval uint64) {
	if interval <= s.interval {
		return
	}
	if s.requests() > 0 {
		s.add(s.point())
	}
	s.interval, s.counts = interval, counts{}
	oldest := interval - uint64(loadKept/loadInterval)
	s.points = slices.DeleteFunc(s.points, func(p *weirv1.LoadPoint) bool { return p.Interval < oldest })
}

func (s *loadSeries) point() *weirv1.LoadPoint {
	return &weirv1.LoadPoint{
		Interval: s.interval, Answered: s.Answered, Failed: s.Failed, Refused: s.refused, Rejected: s.rejected,
		Median: uint64(s.Times.Quantile(0.5).Microseconds()), P99: uint64(s.Times.Quantile(0.99).Microseconds()),
	}
}

// add puts a point into its place. Two leaders may have heard a part of one interval each.
func (s *loadSeries) add(p *weirv1.LoadPoint) {
	i, found := slices.BinarySearchFunc(s.points, p.Interval, func(p *weirv1.LoadPoint, interval uint64) int { return cmp.Compare(p.Interval, interval) })
	if !found {
		s.points = slices.Insert(s.points, i, p)
		return
	}
	known := s.points[i]
	s.points[i] = &weirv1.LoadPoint{
		Interval: p.Interval, Answered: known.Answered + p.Answered, Failed: known.Failed + p.Failed, Refused: known.Refused + p.Refused,
		Rejected: known.Rejected + p.Rejected, Median: max(known.Median, p.Median), P99: max(known.P99, p.P99),
	}
}

// block returns what this leader has heard in the intervals of a block, also in the one that goes on.
func (h *loadHistory) block(number uint64) *weirv1.LoadBlock {
	h.mu.Lock()
	defer h.mu.Unlock()
	block := &weirv1.LoadBlock{}
	for key, s := range h.series {
		one := &weirv1.LoadSeries{Deployment: key.deployment, Version: &weirv1.ServedVersion{Version: key.version, Digest: key.digest}, Shadow: key.shadow}
		for _, p := range s.points {
			if p.Interval/blockIntervals == number && p.Interval >= s.own {
				one.Points = append(one.Points, p)
			}
		}
		if s.interval/blockIntervals == number && s.requests() > 0 {
			one.Points = append(one.Points, s.point())
		}
		if len(one.Points) > 0 {
			block.Series = append(block.Series, one)
		}
	}
	return block
}

// restore takes what an earlier leader has written.
func (h *loadHistory) restore(block *weirv1.LoadBlock, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, one := range block.GetSeries() {
		key := seriesKey{one.GetDeployment(), versionKey{one.GetVersion().GetDigest(), one.GetVersion().GetVersion(), one.GetShadow()}}
		s := h.series[key]
		if s == nil && len(h.series) >= maxLoadSeries {
			continue
		}
		if s == nil {
			s = h.begin(key, intervalOf(now))
		}
		for _, p := range one.GetPoints() {
			if p.GetInterval() < s.own { // Else what two leaders have heard would count twice for the next one.
				s.add(p)
			}
		}
	}
}

// curves returns what is known of the versions of a deployment between two times, for as many intervals as there are.
func (h *loadHistory) curves(deployment string, from, until time.Time) (times []uint64, curves map[versionKey]*weirv1.VersionLoads) {
	h.mu.Lock()
	defer h.mu.Unlock()
	first, end := intervalOf(from), intervalOf(until) // The last interval goes on.
	points := make(map[versionKey][]*weirv1.LoadPoint)
	begin := end
	for key, s := range h.series {
		if key.deployment != deployment {
			continue
		}
		s.end(end)
		i, _ := slices.BinarySearchFunc(s.points, first, func(p *weirv1.LoadPoint, interval uint64) int { return cmp.Compare(p.Interval, interval) })
		if i < len(s.points) {
			points[key.versionKey] = s.points[i:]
			begin = min(begin, s.points[i].Interval)
		}
	}
	seconds := uint64(loadInterval / time.Second)
	for interval := begin; interval < end; interval++ {
		times = append(times, (interval+1)*seconds)
	}
	curves = make(map[versionKey]*weirv1.VersionLoads)
	for key, list := range points {
		n := len(times)
		c := &weirv1.VersionLoads{
			Version: key.version, Digest: key.digest, Shadow: key.shadow, RequestsPerSecond: make([]float64, n),
			Failed: make([]float64, n), Refused: make([]float64, n), MedianSeconds: make([]float64, n), P99Seconds: make([]float64, n),
			Rejected: make([]float64, n),
		}
		for _, p := range list {
			if p.Interval >= end {
				break
			}
			requests := p.Answered + p.Failed + p.Refused + p.Rejected
			i, all := p.Interval-begin, float64(max(requests, 1))
			c.RequestsPerSecond[i] = float64(requests) / float64(seconds)
			c.Failed[i], c.Refused[i], c.Rejected[i] = float64(p.Failed)/all, float64(p.Refused)/all, float64(p.Rejected)/all
			c.MedianSeconds[i], c.P99Seconds[i] = float64(p.Median)/1e6, float64(p.P99)/1e6
		}
		curves[key] = c
	}
	return times, curves
}

// persistLoad reads what earlier leaders have heard of gateways, and writes what this one hears, until ctx ends.
func (ctl *Controller) persistLoad(ctx context.Context) {
	if ctl.term.Blobs().Store == nil { // in tests that train nothing
		return
	}
	tell := func(err error) {
		if err != nil && ctx.Err() == nil {
			ctl.term.Logger().Info("cannot save the load history; charts may have gaps after an election", "error", err)
		}
	}
	tell(ctl.readLoad(ctx))
	for last := uint64(0); ctx.Err() == nil; {
		now := time.Now()
		number := intervalOf(now) / blockIntervals
		if last != 0 && last != number {
			tell(ctl.writeLoad(ctx, last))
			tell(ctl.deleteOldLoad(ctx, now))
		}
		tell(ctl.writeLoad(ctx, number))
		last = number
		wait.Until(ctx, nil, now.Add(loadSaved))
	}
}

// writeLoad stores what this leader has heard in the time of a block.
func (ctl *Controller) writeLoad(ctx context.Context, number uint64) error {
	block := ctl.history.block(number)
	if len(block.Series) == 0 {
		return nil
	}
	content, err := proto.Marshal(block)
	if err != nil {
		return err
	}
	return ctl.term.Blobs().PutUnsynced(ctx, fmt.Sprintf("%s%012d/%d", loadPrefix, number, ctl.term.Number()), content)
}

// readLoad takes in the blocks that are there.
func (ctl *Controller) readLoad(ctx context.Context) error {
	now := time.Now()
	if err := ctl.deleteOldLoad(ctx, now); err != nil {
		return err
	}
	objects, err := ctl.term.Blobs().List(ctx, loadPrefix)
	if err != nil {
		return err
	}
	for _, o := range objects {
		content, err := ctl.term.Blobs().Get(ctx, o.Key, maxBlockBytes)
		if err != nil {
			return err
		}
		block := &weirv1.LoadBlock{}
		if proto.Unmarshal(content, block) == nil { // A machine that crashed may have left a part.
			ctl.history.restore(block, now)
		}
	}
	return nil
}

// deleteOldLoad deletes blocks that are too old to matter.
func (ctl *Controller) deleteOldLoad(ctx context.Context, now time.Time) error {
	objects, err := ctl.term.Blobs().List(ctx, loadPrefix)
	if err != nil {
		return err
	}
	oldest := intervalOf(now.Add(-loadKept)) / blockIntervals
	for _, o := range objects {
		if number, err := strconv.ParseUint(path.Base(path.Dir(o.Key)), 10, 64); err == nil && number >= oldest {
			continue
		}
		if err := ctl.term.Blobs().Delete(ctx, o.Key); err != nil {
			return err
		}
	}
	return nil
}

// modelOf returns the model that a version of a deployment belongs to: gateways tell only its number and its digest.
func modelOf(d *weirv1.Deployment, of *weirv1.VersionLoads) string {
	for _, v := range append([]*weirv1.ServedVersion{state.InPlace(d), d.GetTrial().GetVersion()}, d.Earlier...) {
		if v.GetVersion() == of.Version && v.GetDigest() == of.Digest {
			return v.GetModel()
		}
	}
	return d.Model
}

// LoadHistory returns the load of each version of a deployment in the last seconds; 0 means all that is kept.
func (ctl *Controller) LoadHistory(d *weirv1.Deployment, seconds uint32) *weirv1.ListLoadResponse {
	span := loadKept
	if seconds > 0 {
		span = min(span, time.Duration(seconds)*time.Second)
	}
	now := time.Now()
	times, curves := ctl.history.curves(d.Name, now.Add(-span), now)
	response := &weirv1.ListLoadResponse{Times: times, Interval: uint32(loadInterval / time.Second)}
	for _, curve := range curves {
		curve.Model = modelOf(d, curve)
		response.Versions = append(response.Versions, curve)
	}
	answers := state.InPlace(d)
	slices.SortFunc(response.Versions, func(a, b *weirv1.VersionLoads) int {
		isOther := func(v *weirv1.VersionLoads) int {
			if v.Version == answers.GetVersion() && v.Digest == answers.GetDigest() && !v.Shadow {
				return 0
			}
			return 1
		}
		return cmp.Or(cmp.Compare(isOther(a), isOther(b)), cmp.Compare(b.Version, a.Version), cmp.Compare(a.Digest, b.Digest))
	})
	return response
}
