package feedback

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
)

const (
	// feedbackWindow is how long after a prediction its feedback counts. A request is remembered for twice as long, to
	// distinguish late from unknown feedback.
	feedbackWindow = 30 * 24 * time.Hour
	// Feedback without a prediction is pending for pendingTime, and is forgotten after orphanTime.
	pendingTime = 2 * time.Minute
	orphanTime  = time.Hour
	// maxJoinBytes bounds the estimated memory of one deployment's requests. Beyond it, request IDs are sampled.
	maxJoinBytes = 32 << 20
	// maxLabels is the number of distinct labels that are kept for one record.
	maxLabels = 8
)

// join matches the feedback of one deployment with its predictions, by request ID (J13). Events may arrive in any
// order. It does no I/O and is not safe for concurrent use.
type join struct {
	created  uint64 // Unix µs; earlier events belong to another deployment of the same name
	maxBytes int
	bytes    int
	every    uint32 // one request ID in this many is kept
	requests map[uint64]*request
	// versions has the latest description of each recent version. Every segment repeats the description, which lists up
	// to maxListedClasses classes.
	versions map[versionKey]*weirv1.VersionPredictions
	// closed has the results of the requests that were removed, and the counts that belong to no request.
	closed *weirv1.LiveTotals
}

// request holds the events of one request ID.
type request struct {
	served []prediction // at most one per version
	// outcomes has the distinct labels of each record, oldest first, and the newest report of each value. Earlier labels
	// are kept because a correction can be validated only against the prediction, which may arrive last.
	outcomes map[outcomeKey][]*weirv1.RequestFeedback
}

type prediction struct {
	*weirv1.RequestPredictions
	version *weirv1.VersionPredictions // without its requests; see describe
}

// outcomeKey identifies the outcomes that replace each other.
type outcomeKey struct {
	record int64 // -1 for the whole request
	name   string
}

func keyOf(f *weirv1.RequestFeedback) outcomeKey {
	if f.Record == nil && f.Name != "" {
		return outcomeKey{-1, f.Name}
	}
	return outcomeKey{int64(f.GetRecord()), f.Name}
}

func newJoin(created time.Time) *join {
	return &join{
		created: uint64(max(created.UnixMicro(), 0)), maxBytes: maxJoinBytes, every: 1,
		requests: make(map[uint64]*request), versions: make(map[versionKey]*weirv1.VersionPredictions), closed: new(weirv1.LiveTotals),
	}
}

func (j *join) add(events *weirv1.TrialNews) {
	for _, group := range events.Predictions {
		version := j.describe(group)
		j.closed.Dropped += group.Dropped
		for _, p := range group.Requests {
			if r := j.requestOf(p.Id, p.Time); r != nil {
				j.addPrediction(r, prediction{p, version})
			}
		}
	}
	for _, f := range events.Outcomes {
		if r := j.requestOf(f.Id, f.Time); r != nil {
			j.addOutcome(r, f)
		}
	}
	if events.Time >= j.created {
		for _, n := range events.Rejected {
			j.closed.Malformed += n
		}
	}
}

// describe returns a group without its requests. Equal descriptions share their memory, which j.bytes does not count.
func (j *join) describe(group *weirv1.VersionPredictions) *weirv1.VersionPredictions {
	key := versionKey{group.Model, group.Version}
	known := j.versions[key]
	if known != nil && known.Classifier == group.Classifier && slices.Equal(known.Classes, group.Classes) && len(known.ClassNames) >= len(group.ClassNames) &&
		(known.FirstIsPositive || !group.FirstIsPositive) {
		return known
	}
	if len(j.versions) >= maxVersions {
		clear(j.versions)
	}
	j.versions[key] = &weirv1.VersionPredictions{
		Model: group.Model, Version: group.Version, Classifier: group.Classifier, Classes: group.Classes, ClassNames: group.ClassNames,
		FirstIsPositive: group.FirstIsPositive,
	}
	return j.versions[key]
}

func (j *join) addDamaged() { j.closed.Damaged++ }

// requestOf returns the request that an event belongs to, or nil if the event is to be ignored.
func (j *join) requestOf(id, micros uint64) *request {
	for j.bytes > j.maxBytes && j.every < 1<<31 {
		j.every *= 2
		j.closeIf(time.UnixMicro(int64(micros)), func(id uint64, _ *request) bool { return !traffic.Sampled(id, j.every) })
	}
	if micros < j.created || !traffic.Sampled(id, j.every) {
		return nil
	}
	r := j.requests[id]
	if r == nil {
		r = new(request)
		j.requests[id] = r
		j.bytes += r.bytes()
	}
	return r
}

// addPrediction treats a version's equal predictions for one ID as retries of one request.
func (j *join) addPrediction(r *request, p prediction) {
	for _, known := range r.served {
		if known.version.Model == p.version.Model && known.version.Version == p.version.Version {
			known.Ambiguous = known.Ambiguous || known.Records != p.Records || !slices.Equal(known.Values, p.Values) || scoresDiffer(known.Scores, p.Scores)
			return
		}
	}
	r.served = append(r.served, p)
	j.bytes += predictionBytes(p.RequestPredictions)
}

func (j *join) addOutcome(r *request, f *weirv1.RequestFeedback) {
	if len(r.served) > 0 && f.Time > r.served[0].Time+uint64(feedbackWindow.Microseconds()) {
		j.closed.Late++
		return
	}
	if r.outcomes == nil {
		r.outcomes = make(map[outcomeKey][]*weirv1.RequestFeedback)
		j.bytes += outcomeMapBytes
	}
	list := append(r.outcomes[keyOf(f)], f)
	j.bytes += outcomeBytes(f)
	slices.SortStableFunc(list, func(a, b *weirv1.RequestFeedback) int { return cmp.Compare(a.Time, b.Time) })
	repeats := func(g *weirv1.RequestFeedback) bool {
		return g.Label == f.Label && (g.Record == nil) == (f.Record == nil)
	}
	oldest := slices.IndexFunc(list, repeats)
	if !slices.ContainsFunc(list[oldest+1:], repeats) {
		oldest = len(list) - maxLabels - 1 // negative unless the list is too long
	}
	if oldest >= 0 {
		j.closed.Duplicate++
		j.bytes -= outcomeBytes(list[oldest])
		list = slices.Delete(list, oldest, oldest+1)
	}
	r.outcomes[keyOf(f)] = list
}

// outcomeMapBytes is the size of the smallest map.
const outcomeMapBytes = 464

func outcomeBytes(f *weirv1.RequestFeedback) int { return 160 + len(f.Name) + len(f.Label) }

// bytes estimates the memory of a request.
func (r *request) bytes() int {
	n := 80
	for _, p := range r.served {
		n += predictionBytes(p.RequestPredictions)
	}
	if r.outcomes != nil {
		n += outcomeMapBytes
	}
	for f := range r.allOutcomes {
		n += outcomeBytes(f)
	}
	return n
}

// allOutcomes yields the outcomes of a request. Outcomes with the same key are yielded in order.
func (r *request) allOutcomes(yield func(*weirv1.RequestFeedback) bool) {
	for _, list := range r.outcomes {
		for _, f := range list {
			if !yield(f) {
				return
			}
		}
	}
}

// expire removes the requests that expect no more events, and samples more IDs again if memory allows.
func (j *join) expire(now time.Time) {
	j.closeIf(now, func(_ uint64, r *request) bool {
		if len(r.served) > 0 {
			return age(r.served[0].Time, now) > 2*feedbackWindow
		}
		return r.isOrphanFor(orphanTime, now)
	})
	j.sampleMore()
}

// isOrphanFor reports whether all feedback of a request without a prediction is older than limit.
func (r *request) isOrphanFor(limit time.Duration, now time.Time) bool {
	for f := range r.allOutcomes {
		if age(f.Time, now) <= limit {
			return false
		}
	}
	return true
}

// sampleMore doubles the share of the IDs that are kept, if memory allows.
func (j *join) sampleMore() {
	if j.every > 1 && j.bytes < j.maxBytes/8 {
		j.every /= 2
	}
}

func age(micros uint64, now time.Time) time.Duration { return now.Sub(time.UnixMicro(int64(micros))) }

// closeIf moves the selected requests to the totals.
func (j *join) closeIf(now time.Time, selected func(id uint64, r *request) bool) {
	s := scorer{now: now, total: j.closed}
	maps.DeleteFunc(j.requests, func(id uint64, r *request) bool {
		if !selected(id, r) {
			return false
		}
		s.add(r)
		j.bytes -= r.bytes()
		return true
	})
}

// sums returns the state of the join in its stored form.
func (j *join) sums() *weirv1.LiveSums {
	open := new(weirv1.TrialNews)
	groups := make(map[versionKey]*weirv1.VersionPredictions)
	for _, r := range j.requests {
		for _, p := range r.served {
			key := versionKey{p.version.Model, p.version.Version}
			if groups[key] == nil {
				groups[key] = proto.CloneOf(p.version)
				open.Predictions = append(open.Predictions, groups[key])
			}
			if len(p.version.ClassNames) > 0 { // Processes of earlier releases send none.
				groups[key].ClassNames = p.version.ClassNames
			}
			groups[key].FirstIsPositive = groups[key].FirstIsPositive || p.version.FirstIsPositive
			groups[key].Requests = append(groups[key].Requests, p.RequestPredictions)
		}
		open.Outcomes = slices.AppendSeq(open.Outcomes, r.allOutcomes)
	}
	return &weirv1.LiveSums{Created: j.created, Every: j.every, Open: open, Closed: j.closed}
}

type versionKey struct {
	model   string
	version uint64
}

// load restores the result of sums into an empty join.
func (j *join) load(sums *weirv1.LiveSums) {
	j.every = max(sums.GetEvery(), 1)
	proto.Merge(j.closed, sums.GetClosed())
	if sums.GetOpen() != nil {
		j.add(sums.Open)
	}
}
