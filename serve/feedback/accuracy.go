package feedback

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
)

const (
	// recentTime is the period of LiveVersion.recent.
	recentTime = 24 * time.Hour
	// maxVersions bounds the number of versions for which totals are kept. A deployment that follows a training job has
	// one version per checkpoint.
	maxVersions = 20
)

// scorer adds the outcomes of requests to totals.
type scorer struct {
	now   time.Time
	total *weirv1.LiveTotals
	// records collects the labeled records of each version, unless it is nil.
	records map[versionKey][]labeled
	// pending counts the feedback in total.Unknown whose prediction may still arrive. ambiguous counts the feedback for
	// reused IDs.
	pending, ambiguous uint64
	// problem describes a label that does not fit its model.
	problem string
}

// add counts the newest well-formed outcome of each key.
func (s *scorer) add(r *request) {
	for _, list := range r.outcomes {
		for earlier, f := range slices.Backward(list) {
			if s.count(r, f) {
				s.total.Duplicate += uint64(earlier)
				break
			}
		}
	}
}

// count adds one outcome of a request, and reports whether it replaces earlier ones.
func (s *scorer) count(r *request, f *weirv1.RequestFeedback) bool {
	isAmbiguous := slices.ContainsFunc(r.served, func(p prediction) bool { return p.Ambiguous })
	isKnown, isMatched := false, false
	for _, p := range r.served {
		if !isAmbiguous && f.GetRecord() < p.Records {
			isKnown, isMatched = true, s.score(p, f) || isMatched
		}
	}
	switch {
	case isMatched:
		s.total.Matched++
	case isKnown:
		s.total.Malformed++
		return false
	default:
		s.total.Unknown++
		if isAmbiguous {
			s.ambiguous++
		} else if len(r.served) == 0 && age(f.Time, s.now) < pendingTime {
			s.pending++
		}
	}
	return true
}

// score adds one outcome to the totals of a version, and reports whether it is valid for that version.
func (s *scorer) score(p prediction, f *weirv1.RequestFeedback) bool {
	if f.Name != "" {
		if p.Shadow { // The client has not seen this prediction, so it had no effect on the outcome.
			return true
		}
		if t := totalsOf(s.total, p.version); t.Counts[f.Name] > 0 || len(t.Counts) < maxValues {
			if t.Counts == nil {
				t.Counts, t.Sums = make(map[string]uint64), make(map[string]float64)
			}
			t.Counts[f.Name]++
			t.Sums[f.Name] += f.Value
			return true
		}
		s.problem = max(s.problem, fmt.Sprintf("a version can have at most %d names in 'values'", maxValues))
		return false
	}
	loss, problem := p.loss(f)
	if problem != "" {
		s.problem = max(s.problem, problem) // Any of the problems will do, but the choice must not depend on map order.
		return false
	}
	record := labeled{prediction: p, record: f.GetRecord(), class: hashClass(f.Label), labelTime: f.Time, loss: loss}
	addRecord(totalsOf(s.total, p.version), record, positiveClass(p.version))
	key := (versionKey{p.version.Model, p.version.Version})
	if s.records != nil {
		s.records[key] = append(s.records[key], record)
	}
	return true
}

// loss returns the absolute error of a prediction, which is 0 or 1 for a class. If the label cannot be compared with the
// prediction, problem describes why.
func (p prediction) loss(f *weirv1.RequestFeedback) (loss float64, problem string) {
	switch {
	case len(p.Values) != int(p.Records):
		return 0, fmt.Sprintf("version %d returns neither one class nor one number per record", p.version.Version)
	case f.Record == nil && p.Records > 1:
		return 0, "a request with several records needs 'labels', or 'record' with 'label'"
	case p.version.Classifier:
		class := hashClass(f.Label)
		if class == p.Values[f.GetRecord()] {
			return 0, ""
		}
		if len(p.version.Classes) > 0 && !slices.Contains(p.version.Classes, class) {
			return 0, fmt.Sprintf("%.40q is not a class of version %d", f.Label, p.version.Version)
		}
		return 1, ""
	}
	x, err := strconv.ParseFloat(model.BooleanAsInteger(f.Label), 64)
	loss = math.Abs(x - math.Float64frombits(p.Values[f.GetRecord()]))
	if err != nil || !(loss <= maxMagnitude) {
		return 0, fmt.Sprintf("%.40q cannot be compared with the number that version %d predicts", f.Label, p.version.Version)
	}
	return loss, ""
}

// addRecord adds a labeled record to totals whose calibration describes the class positive.
func addRecord(t *weirv1.VersionTotals, r labeled, positive string) {
	t.Records++
	t.Absolute += r.loss
	t.Squared += r.loss * r.loss
	addProbability(t, r, positive)
}

// totalsOf returns the totals of a version, adding them if necessary. Only the highest version numbers are kept.
func totalsOf(all *weirv1.LiveTotals, v *weirv1.VersionPredictions) *weirv1.VersionTotals {
	i, found := slices.BinarySearchFunc(all.Versions, v, func(t *weirv1.VersionTotals, v *weirv1.VersionPredictions) int {
		return cmp.Or(cmp.Compare(v.Version, t.Version), cmp.Compare(t.Model, v.Model))
	})
	if found {
		return all.Versions[i]
	}
	t := &weirv1.VersionTotals{Model: v.Model, Version: v.Version, Classifier: v.Classifier}
	all.Versions = slices.Insert(all.Versions, i, t)
	all.Versions = all.Versions[:min(len(all.Versions), maxVersions)]
	return t
}

// summary returns the results so far, or nil if no feedback has arrived, and the labeled records of each version.
func (j *join) summary(now time.Time) (*weirv1.LiveFeedback, map[versionKey][]labeled) {
	s := scorer{now: now, total: proto.CloneOf(j.closed), records: make(map[versionKey][]labeled)}
	first := uint64(now.UnixMicro())
	for _, r := range j.requests {
		s.add(r)
		if len(r.served) > 0 && len(r.outcomes) > 0 {
			first = min(first, r.served[0].Time)
		}
	}
	t := s.total
	if t.Matched+t.Late+t.Unknown+t.Malformed == 0 {
		return nil, nil
	}
	summary := &weirv1.LiveFeedback{
		Matched: t.Matched, Pending: s.pending, Late: t.Late, Unknown: t.Unknown - s.pending, Duplicate: t.Duplicate, Malformed: t.Malformed,
		SampleEvery: j.every, Notes: s.notes(j.every),
	}
	for _, v := range t.Versions {
		records := s.records[versionKey{v.Model, v.Version}]
		version := &weirv1.LiveVersion{
			Model: v.Model, Version: v.Version, Total: metricsOf(v), History: historyOf(records, historyPeriod(first, now), v.PositiveClass),
			Recent: metricsOfRecords(selectRecords(records, func(r labeled) bool { return age(r.labelTime, now) < recentTime }), v.PositiveClass),
		}
		addClassMetrics(version.Total, records)
		version.Values = make(map[string]*weirv1.RecordMean)
		for name, n := range v.Counts {
			version.Values[name] = &weirv1.RecordMean{Records: n, Mean: new(v.Sums[name] / float64(n))}
		}
		summary.Versions = append(summary.Versions, version)
	}
	return summary, s.records
}

func metricsOf(t *weirv1.VersionTotals) *weirv1.LiveMetrics {
	m, n := &weirv1.LiveMetrics{Records: t.Records}, float64(t.Records)
	switch {
	case t.Records == 0:
	case t.Classifier:
		m.Accuracy = new((n - t.Absolute) / n)
	default:
		m.Mae, m.Rmse = new(t.Absolute/n), new(math.Sqrt(t.Squared/n))
	}
	addProbabilityMetrics(m, t)
	return m
}

// notes explains what the totals leave out.
func (s *scorer) notes(every uint32) (notes []string) {
	add := func(applies bool, format string, args ...any) {
		if applies {
			notes = append(notes, fmt.Sprintf(format, args...))
		}
	}
	add(every > 1, "Because of the request volume, only a random sample of 1 in %d request IDs is counted.", every)
	add(s.problem != "", "Some feedback is malformed: %s.", s.problem)
	add(s.ambiguous > 0, "Some feedback is unknown because different requests had the same ID. Give each request its own.")
	add(s.total.Matched == 0 && s.total.Unknown > s.pending+s.ambiguous,
		"No feedback matches a request. Send the same 'id' in the request and in its feedback.")
	add(s.total.Dropped > 0, "The predictions of %s were not stored, because of overload or storage errors.", humanize.Amount(int(s.total.Dropped), "request"))
	add(s.total.Damaged > 0, "%s of predictions or feedback could not be read.", humanize.Amount(int(s.total.Damaged), "file"))
	return notes
}
