package serve

import (
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/measure"
)

// versionStats holds the request statistics of one model version under one deployment name, since it was loaded.
type versionStats struct {
	name           string
	version        uint64
	model          *loadedModel
	series         atomic.Pointer[series]
	recentRequests atomic.Uint64 // requests since the last ranking

	mu sync.Mutex // guards the fields below
	counters
}

// counters holds the values that the statistics endpoint reports for a version.
type counters struct {
	success, failure duration // latency of whole requests
	// Phases of successful requests. Requests in one batch share its prediction time equally.
	queue, decode, predict, encode duration
	records                        uint64
	last                           time.Time
	codes                          map[int]uint64
	// minute is the current Unix minute. thisMinute and lastMinute count the requests in it and in the one before.
	minute                 int64
	thisMinute, lastMinute uint64
	scores                 [len(scoreEdges) + 1]uint64
	// Counts of missing values per numeric input and of unknown values per category; nil until the first occurs.
	missing, unknown           []uint64
	numNumeric, numCategorical uint64
	drift                      driftMonitor
	custom                     customMetrics
}

// duration is a count and a total time, in the form of Triton's statistics.
type duration struct {
	Count       uint64 `json:"count"`
	Nanoseconds uint64 `json:"ns"`
}

func (d *duration) add(t time.Duration) {
	d.Count++
	d.Nanoseconds += uint64(t)
}

// record counts a request that completed or was rejected with the given HTTP status.
func (s *versionStats) record(j *job, code int, elapsed time.Duration) {
	s.recentRequests.Add(1)
	series := s.series.Load()
	series.recentRequests.Add(1)
	series.count(code)
	series.seconds.Observe(elapsed.Seconds())
	waited := j.times.startedAt.Sub(j.times.arrivedAt)
	if code == 200 {
		series.waitSeconds.Observe(waited.Seconds())
		series.records.Add(float64(j.query.Records.Count))
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	now := j.times.arrivedAt.Add(elapsed)
	if minute := now.Unix() / 60; minute != s.minute {
		s.lastMinute = 0
		if minute == s.minute+1 {
			s.lastMinute = s.thisMinute
		}
		s.minute, s.thisMinute = minute, 0
	}
	s.thisMinute++
	if s.codes == nil {
		s.codes = make(map[int]uint64)
	}
	s.codes[code]++
	if code != 200 {
		s.failure.add(elapsed)
		return
	}
	s.success.add(elapsed)
	s.last = now
	s.records += uint64(j.query.Records.Count)
	s.queue.add(waited)
	s.decode.add(j.times.decodeTime)
	s.predict.add(j.times.predictTime)
	s.encode.add(j.times.encodeTime)
	s.recordValues(j, series)
}

// recordValues updates the input, score and drift statistics from a successful request. The caller holds s.mu.
func (s *versionStats) recordValues(j *job, series *series) {
	schema := j.model.schema
	records := &j.observed.records
	values := j.observed.values
	if records.Count == 0 {
		return
	}
	if n := len(records.Features); n > 0 {
		s.numNumeric += uint64(n)
		series.numericValues.Add(float64(n))
		if !kernel.Finite(records.Features) { // Infinite values are rejected earlier, so this finds NaNs.
			width, missing := n/records.Count, 0
			if len(s.missing) != width {
				s.missing = make([]uint64, width)
			}
			for i, value := range records.Features {
				if value != value {
					s.missing[i%width]++
					missing++
				}
			}
			series.missing.Add(float64(missing))
		}
	}
	if u := &j.result.Unknown; u.Total > 0 {
		s.numCategorical += uint64(u.Total)
		series.categories.Add(float64(u.Total))
		if n := u.Count(); n > 0 {
			if len(s.unknown) != len(u.ByCategory) {
				s.unknown = make([]uint64, len(u.ByCategory))
			}
			for i, n := range u.ByCategory {
				s.unknown[i] += uint64(n)
			}
			series.unknown.Add(float64(n))
		}
	}
	if j.query.Top().Count == 0 { // The best items always differ from the training data.
		s.drift.addRequest(j.model.loadedModel, j.times.arrivedAt, records, values)
		s.drift.addUnknown(records.Count, &j.result.Unknown)
	}
	s.custom.sync(j.model.loadedModel, s.name, series)
	for i := 0; i < records.Count; i += 1 + records.Count/maxScores {
		record := recordOf(records, values, i)
		score := scoreOf(schema, record.Outputs)
		s.scores[scoreBin(score)]++
		series.scores.Observe(score)
		if schema.IsNumber() {
			score = float64(record.Outputs[0])
		}
		s.custom.add(record, score)
	}
}

// maxScores is about how many evenly spaced scores are sampled from a large request.
const maxScores = 64

// scoreEdges are the upper bounds of the score histogram's bins. They cover both probabilities and standardized
// predictions.
var scoreEdges = [...]float64{-3, -2, -1, -.5, 0, .1, .2, .3, .4, .5, .6, .7, .8, .9, 1, 2, 3}

// scoreOf reduces a prediction to one number: the probability of the second class for binary classification, the
// highest probability for multiclass, and the distance from the training mean in standard deviations for regression.
func scoreOf(schema *model.Schema, values []float32) float64 {
	switch {
	case schema.Target != nil:
		return float64(schema.Target.Normalize(values[0]))
	case len(values) == 2:
		return float64(values[1])
	}
	return float64(values[model.Class(values)])
}

// scoreBin returns the histogram bin of a score. Upper bounds are inclusive, as in Prometheus.
func scoreBin(score float64) int {
	for i, edge := range scoreEdges {
		if score <= edge {
			return i
		}
	}
	return len(scoreEdges)
}

// details holds the statistics that Weir adds to the protocol's standard statistics.
type details struct {
	// Rate is the number of requests per second in the last full minute.
	Rate  float64        `json:"requests_per_second"`
	Codes map[int]uint64 `json:"answers"`
	// Scores lists the non-empty bins of the score histogram.
	Scores []scoreCount `json:"scores,omitempty"`
	// MissingValues and UnknownValues map input names to the fraction of their values that were missing or unknown.
	// Inputs with none are omitted.
	MissingValues map[string]float64 `json:"missing_values,omitempty"`
	UnknownValues map[string]float64 `json:"unknown_values,omitempty"`
	driftReport
	MemoryBytes int64 `json:"memory_bytes,omitempty"`
	// Report has the deployment's custom metrics and slices.
	measure.Report
}

type scoreCount struct {
	UpTo  float64 `json:"up_to"`
	Count uint64  `json:"count"`
}

// details returns the extended statistics. The caller holds s.mu. s.model is nil if the version is not loaded.
func (s *versionStats) details(now time.Time) details {
	l := s.model
	d := details{Codes: make(map[int]uint64, len(s.codes))}
	switch now.Unix()/60 - s.minute {
	case 0:
		d.Rate = float64(s.lastMinute) / 60
	case 1:
		d.Rate = float64(s.thisMinute) / 60
	}
	maps.Copy(d.Codes, s.codes)
	if l == nil || l.schema == nil {
		return d
	}
	for i, n := range s.scores {
		if n == 0 {
			continue
		}
		edge := math.MaxFloat32
		if i < len(scoreEdges) {
			edge = scoreEdges[i]
			if target := l.schema.Target; target != nil {
				edge = edge/float64(target.Scale) + float64(target.Offset)
			}
		}
		d.Scores = append(d.Scores, scoreCount{edge, n})
	}
	d.driftReport = s.driftReport(now)
	if s.custom.measures != nil {
		d.Report = s.custom.measures.Report()
	}
	signature := l.columns()
	d.MissingValues = shares(s.missing, s.numNumeric, func(i int) string { return signature.Inputs[i].Name })
	d.UnknownValues = shares(s.unknown, s.numCategorical, func(i int) string { return l.schema.Categories[i] })
	return d
}

// driftReport returns the drift report under the deployment's current settings. The caller holds s.mu.
func (s *versionStats) driftReport(now time.Time) driftReport {
	return s.drift.report(s.model, now, s.series.Load().metrics.configs.get(s.name).GetDrift())
}

// shares returns the nonzero counts by input name, each as a fraction of that input's values. total is the number of
// values of all inputs together.
func shares(counts []uint64, total uint64, name func(int) string) map[string]float64 {
	var result map[string]float64
	for i, n := range counts {
		if n > 0 {
			if result == nil {
				result = make(map[string]float64)
			}
			result[name(i)] = float64(n) * float64(len(counts)) / float64(total)
		}
	}
	return result
}
