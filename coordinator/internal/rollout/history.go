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

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state/deploy"
	"google.golang.org/protobuf/proto"
)

// The gateways' load reports are aggregated into time series for charts. The leader keeps them in memory and writes
// them to the blob store in ten-minute blocks, keyed by its term, so leaders never overwrite each other and a new one
// reads them all. An election loses at most loadSaveInterval of data.

const (
	// loadInterval is the time that one point covers, and loadRetention how long points are kept.
	loadInterval  = 10 * time.Second
	loadRetention = 6 * time.Hour
	// blockIntervals is the number of intervals per block, and loadSaveInterval how often the current block is written.
	blockIntervals   = 60
	loadSaveInterval = 30 * time.Second
	// maxLoadSeries limits the versions with a history, at up to about 50 KiB each. The least recently used is evicted.
	maxLoadSeries = 300
	// loadPrefix is the key prefix of the blocks, which are stored as <number>/<term>.
	loadPrefix = "traffic/"
	// maxBlockBytes is an upper bound on the size of a block.
	maxBlockBytes = 16 << 20
)

// loadHistory holds the load time series of all deployments. The zero value is empty.
type loadHistory struct {
	mu     sync.Mutex // guards the fields below
	series map[seriesKey]*loadSeries
}

type seriesKey struct {
	deployment string
	versionKey
}

// loadSeries is the load history of one version.
type loadSeries struct {
	points []*weirv1.LoadPoint // completed intervals, ascending
	// firstOwn is the first interval that this leader observed itself.
	firstOwn uint64
	// interval is the current interval, to which counts belongs.
	interval uint64
	counts
}

func intervalOf(t time.Time) uint64 { return uint64(t.Unix()) / uint64(loadInterval/time.Second) }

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
			s := h.seriesFor(seriesKey{d.GetName(), versionKey{v.GetDigest(), v.GetVersion(), v.GetShadow()}}, interval)
			if s == nil {
				continue
			}
			s.advanceTo(interval)
			s.record(v)
		}
	}
}

// seriesFor returns the series of a version, creating it if needed. It returns nil if the history is full of active
// series.
func (h *loadHistory) seriesFor(key seriesKey, interval uint64) *loadSeries {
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
	return h.addSeries(key, interval)
}

// addSeries adds an empty series.
func (h *loadHistory) addSeries(key seriesKey, interval uint64) *loadSeries {
	if h.series == nil {
		h.series = make(map[seriesKey]*loadSeries)
	}
	h.series[key] = &loadSeries{firstOwn: interval, interval: interval}
	return h.series[key]
}

// advanceTo completes the current interval if a later one has started, and drops expired points.
func (s *loadSeries) advanceTo(interval uint64) {
	if interval <= s.interval {
		return
	}
	if s.requests() > 0 {
		s.add(s.point())
	}
	s.interval, s.counts = interval, counts{}
	oldest := interval - uint64(loadRetention/loadInterval)
	s.points = slices.DeleteFunc(s.points, func(p *weirv1.LoadPoint) bool { return p.Interval < oldest })
}

func (s *loadSeries) point() *weirv1.LoadPoint {
	return &weirv1.LoadPoint{
		Interval: s.interval, Answered: s.Answered, Failed: s.Failed, Refused: s.refused, Rejected: s.rejected,
		Median: uint64(s.Times.Quantile(0.5).Microseconds()), P99: uint64(s.Times.Quantile(0.99).Microseconds()),
	}
}

// add inserts a point in order. It merges points of the same interval, which two leaders may each have observed in
// part.
func (s *loadSeries) add(p *weirv1.LoadPoint) {
	i, found := slices.BinarySearchFunc(s.points, p.Interval, func(p *weirv1.LoadPoint, interval uint64) int { return cmp.Compare(p.Interval, interval) })
	if !found {
		s.points = slices.Insert(s.points, i, p)
		return
	}
	known := s.points[i]
	s.points[i] = &weirv1.LoadPoint{
		Interval: p.Interval, Answered: known.Answered + p.Answered, Failed: known.Failed + p.Failed, Refused: known.Refused + p.Refused,
		Rejected: known.Rejected + p.Rejected, Median: max(known.Median, p.Median), P99: max(known.P99, p.P99), Drift: cmp.Or(p.Drift, known.Drift),
	}
}

// block returns the points of a block that this leader observed, including the current interval.
func (h *loadHistory) block(number uint64) *weirv1.LoadBlock {
	h.mu.Lock()
	defer h.mu.Unlock()
	block := &weirv1.LoadBlock{}
	for key, s := range h.series {
		series := &weirv1.LoadSeries{Deployment: key.deployment, Version: &weirv1.ServedVersion{Version: key.version, Digest: key.digest}, Shadow: key.isShadow}
		for _, p := range s.points {
			if p.Interval/blockIntervals == number && p.Interval >= s.firstOwn {
				series.Points = append(series.Points, p)
			}
		}
		if s.interval/blockIntervals == number && s.requests() > 0 {
			series.Points = append(series.Points, s.point())
		}
		if len(series.Points) > 0 {
			block.Series = append(block.Series, series)
		}
	}
	return block
}

// restore merges a block that an earlier leader wrote.
func (h *loadHistory) restore(block *weirv1.LoadBlock, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, series := range block.GetSeries() {
		key := seriesKey{series.GetDeployment(), versionKey{series.GetVersion().GetDigest(), series.GetVersion().GetVersion(), series.GetShadow()}}
		s := h.series[key]
		if s == nil && len(h.series) >= maxLoadSeries {
			continue
		}
		if s == nil {
			s = h.addSeries(key, intervalOf(now))
		}
		for _, p := range series.GetPoints() {
			if p.GetInterval() < s.firstOwn { // Later points would be written again, and the next leader would count them twice.
				s.add(p)
			}
		}
	}
}

// curves returns the time series of each version of a deployment between two times, starting at the first interval with
// data.
func (h *loadHistory) curves(deployment string, from, until time.Time) (times []uint64, curves map[versionKey]*weirv1.VersionLoads) {
	h.mu.Lock()
	defer h.mu.Unlock()
	first, end := intervalOf(from), intervalOf(until) // The last interval is incomplete and excluded.
	points := make(map[versionKey][]*weirv1.LoadPoint)
	start := end
	for key, s := range h.series {
		if key.deployment != deployment {
			continue
		}
		s.advanceTo(end)
		i, _ := slices.BinarySearchFunc(s.points, first, func(p *weirv1.LoadPoint, interval uint64) int { return cmp.Compare(p.Interval, interval) })
		if i < len(s.points) {
			points[key.versionKey] = s.points[i:]
			start = min(start, s.points[i].Interval)
		}
	}
	seconds := uint64(loadInterval / time.Second)
	for interval := start; interval < end; interval++ {
		times = append(times, (interval+1)*seconds)
	}
	curves = make(map[versionKey]*weirv1.VersionLoads)
	for key, list := range points {
		n := len(times)
		c := &weirv1.VersionLoads{
			Version: key.version, Digest: key.digest, Shadow: key.isShadow, RequestsPerSecond: make([]float64, n),
			Failed: make([]float64, n), Refused: make([]float64, n), MedianSeconds: make([]float64, n), P99Seconds: make([]float64, n),
			Rejected: make([]float64, n),
		}
		for _, p := range list {
			if p.Interval >= end {
				break
			}
			requests := p.Answered + p.Failed + p.Refused + p.Rejected
			i, all := p.Interval-start, float64(max(requests, 1))
			c.RequestsPerSecond[i] = float64(requests) / float64(seconds)
			c.Failed[i], c.Refused[i], c.Rejected[i] = float64(p.Failed)/all, float64(p.Refused)/all, float64(p.Rejected)/all
			c.MedianSeconds[i], c.P99Seconds[i] = float64(p.Median)/1e6, float64(p.P99)/1e6
			if p.Drift != nil {
				c.Drift = append(c.Drift, p.Drift)
			}
		}
		curves[key] = c
	}
	return times, curves
}

// persistLoad loads the history of earlier leaders, and then periodically saves this leader's history until ctx is
// canceled.
func (ctl *Controller) persistLoad(ctx context.Context) {
	if ctl.term.Blobs().Store == nil { // in some tests
		return
	}
	logError := func(err error) {
		if err != nil && ctx.Err() == nil {
			ctl.term.Logger().Info("cannot save the load history; charts may have gaps after an election", "error", err)
		}
	}
	logError(ctl.readLoad(ctx))
	for last := uint64(0); ctx.Err() == nil; {
		now := time.Now()
		number := intervalOf(now) / blockIntervals
		if last != 0 && last != number {
			logError(ctl.writeLoad(ctx, last))
			logError(ctl.deleteOldLoad(ctx))
		}
		logError(ctl.writeLoad(ctx, number))
		last = number
		wait.Until(ctx, nil, now.Add(loadSaveInterval))
	}
}

// writeLoad stores this leader's part of a block.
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

// readLoad merges all stored blocks into the history.
func (ctl *Controller) readLoad(ctx context.Context) error {
	now := time.Now()
	if err := ctl.deleteOldLoad(ctx); err != nil {
		return err
	}
	objects, err := ctl.term.Blobs().List(ctx, loadPrefix)
	if err != nil {
		return err
	}
	for _, o := range objects {
		content, err := ctl.term.Blobs().Get(ctx, o.Key, maxBlockBytes)
		if blob.IsLost(err) {
			continue
		} else if err != nil {
			return err
		}
		block := &weirv1.LoadBlock{}
		if proto.Unmarshal(content, block) == nil { // A crash may have left a partial block.
			ctl.history.restore(block, now)
		}
	}
	return nil
}

// deleteOldLoad deletes the blocks older than loadRetention.
func (ctl *Controller) deleteOldLoad(ctx context.Context) error {
	now, err := ctl.term.Clock().DeletionTime(ctx)
	if err != nil {
		return err
	}
	objects, err := ctl.term.Blobs().List(ctx, loadPrefix)
	if err != nil {
		return err
	}
	oldest := intervalOf(now.Add(-loadRetention)) / blockIntervals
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

// modelOf returns the model of a curve, and reports whether the deployment still lists its version.
func modelOf(d *weirv1.Deployment, curve *weirv1.VersionLoads) (model string, isListed bool) {
	for _, v := range append([]*weirv1.ServedVersion{deploy.CurrentVersion(d), d.GetTrial().GetVersion()}, d.Earlier...) {
		if v.GetVersion() == curve.Version && v.GetDigest() == curve.Digest {
			return v.GetModel(), true
		}
	}
	return d.Model, false
}

// LoadHistory returns the load of each version of a deployment over the given number of most recent seconds; 0 means the
// whole retained history.
func (ctl *Controller) LoadHistory(d *weirv1.Deployment, seconds uint32) *weirv1.ListLoadResponse {
	span := loadRetention
	if seconds > 0 {
		span = min(span, time.Duration(seconds)*time.Second)
	}
	now := time.Now()
	// An earlier deployment with this name may have belonged to another team, and its last interval may coincide with the
	// first interval of this deployment.
	created := d.CreatedAt.AsTime()
	times, curves := ctl.history.curves(d.Name, wait.Later(now.Add(-span), created), now)
	_, own := ctl.history.curves(d.Name, wait.Later(now.Add(-span), created.Add(loadInterval)), now)
	response := &weirv1.ListLoadResponse{Times: times, Interval: uint32(loadInterval / time.Second)}
	for key, curve := range curves {
		var isListed bool
		if curve.Model, isListed = modelOf(d, curve); isListed || own[key] != nil {
			response.Versions = append(response.Versions, curve)
		}
	}
	current := deploy.CurrentVersion(d)
	slices.SortFunc(response.Versions, func(a, b *weirv1.VersionLoads) int {
		isOther := func(v *weirv1.VersionLoads) int {
			if v.Version == current.GetVersion() && v.Digest == current.GetDigest() && !v.Shadow {
				return 0
			}
			return 1
		}
		return cmp.Or(cmp.Compare(isOther(a), isOther(b)), cmp.Compare(b.Version, a.Version), cmp.Compare(a.Digest, b.Digest))
	})
	return response
}

// RecentlyUsed returns the sorted names of the deployments that have a load history, at most maxLoadSeries.
func (ctl *Controller) RecentlyUsed() (names []string) {
	ctl.history.mu.Lock()
	defer ctl.history.mu.Unlock()
	for key := range ctl.history.series {
		names = append(names, key.deployment)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
