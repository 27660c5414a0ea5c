package mlflow

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/history"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/state/runs/summary"
)

// Limits of one batch.
const (
	maxMetrics, maxParams, maxTags = 1000, 100, 100
	maxItems                       = 1000
	// maxKeyBytes limits a metric name, and maxSourceBytes the model id, dataset name and digest of a metric.
	maxKeyBytes, maxSourceBytes = 250, 500
)

type wireMetric struct {
	Key    string    `json:"key"`
	Value  jsonFloat `json:"value"`
	Time   jsonInt   `json:"timestamp"`
	Step   jsonInt   `json:"step"`
	Model  string    `json:"model_id,omitempty"`
	Data   string    `json:"dataset_name,omitempty"`
	Digest string    `json:"dataset_digest,omitempty"`
	Run    string    `json:"run_id,omitempty"`
}

func (m wireMetric) toSample() history.Sample {
	return history.Sample{
		Key:   history.Key{Metric: m.Key, Model: m.Model, Data: m.Data, Digest: m.Digest},
		Value: history.Value{Step: int64(m.Step), Time: int64(m.Time), Value: float64(m.Value)},
	}
}

func metricsToWire(metrics map[string]*weirv1.LoggedMetric) []wireMetric {
	var list []wireMetric
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		m := metrics[name]
		list = append(list, wireMetric{Key: name, Value: jsonFloat(m.GetValue()), Time: jsonInt(m.GetTime()), Step: jsonInt(m.GetStep())})
	}
	return list
}

func checkMetrics(metrics []wireMetric) error {
	for _, m := range metrics {
		if m.Key == "" || len(m.Key) > maxKeyBytes {
			return failf(codeInvalidValue, "metric %.50q: the name must have 1 to %d bytes", m.Key, maxKeyBytes)
		}
		if max(len(m.Model), len(m.Data), len(m.Digest)) > maxSourceBytes {
			return failf(codeInvalidValue, "metric %q: the model id, dataset name or digest exceeds %d bytes", m.Key, maxSourceBytes)
		}
	}
	return nil
}

// logMetrics adds metric values to a run, and to the logged models that they refer to.
func (s *Service) logMetrics(ctx context.Context, run *weirv1.Run, metrics []wireMetric) error {
	samples := make([]history.Sample, len(metrics))
	byModel := make(map[string][]wireMetric)
	for i, m := range metrics {
		samples[i] = m.toSample()
		if m.Model != "" {
			if ownRun(ctx) != "" {
				if _, err := s.model(ctx, m.Model); err != nil {
					return err
				}
			}
			m.Run = summary.MLflowID(run.Id)
			byModel[m.Model] = append(byModel[m.Model], m)
		}
	}
	if len(samples) == 0 {
		return nil
	}
	if err := s.cluster.LogMetrics(ctx, run, samples); err != nil {
		return err
	}
	for id, modelMetrics := range byModel {
		if err := s.updateModelMetrics(ctx, id, modelMetrics); err != nil {
			return err
		}
	}
	return nil
}

type logMetric struct {
	UUID string `json:"run_uuid"`
	wireMetric
}

func (s *Service) logMetric(ctx context.Context, req *logMetric) (any, error) {
	if err := checkMetrics([]wireMetric{req.wireMetric}); err != nil {
		return nil, err
	}
	run, err := s.activeRun(ctx, runRef{req.Run, req.UUID})
	if err != nil {
		return nil, err
	}
	return emptyResponse{}, s.logMetrics(ctx, run, []wireMetric{req.wireMetric})
}

type logBatch struct {
	runRef
	Metrics []wireMetric `json:"metrics"`
	Params  []pair       `json:"params"`
	Tags    []pair       `json:"tags"`
}

func (s *Service) logBatch(ctx context.Context, req *logBatch) (any, error) {
	for _, limit := range []struct {
		name         string
		count, limit int
	}{
		{"metrics", len(req.Metrics), maxMetrics},
		{"params", len(req.Params), maxParams},
		{"tags", len(req.Tags), maxTags},
		{"metrics, params and tags", len(req.Metrics) + len(req.Params) + len(req.Tags), maxItems},
	} {
		if limit.count > limit.limit {
			return nil, failf(codeInvalidValue, "batch too large: the limit is %d %s, got %d", limit.limit, limit.name, limit.count)
		}
	}
	if err := checkMetrics(req.Metrics); err != nil {
		return nil, err
	}
	var run *weirv1.Run
	var err error
	if len(req.Params)+len(req.Tags) > 0 { // These can be rejected, so they go first.
		log := &weirv1.RunLog{Settings: make(map[string]string)}
		addTags(log, req.Tags)
		for _, param := range req.Params {
			value := paramToSetting(param.Value)
			if old, ok := log.Settings[param.Key]; ok && old != value {
				return nil, failf(codeInvalidValue, "param %q has two different values in this batch", param.Key)
			}
			log.Settings[param.Key] = value
		}
		run, err = s.changeRun(ctx, req.runRef, log)
	} else {
		run, err = s.activeRun(ctx, req.runRef)
	}
	if err != nil {
		return nil, err
	}
	return emptyResponse{}, s.logMetrics(ctx, run, req.Metrics)
}

type getHistory struct {
	runRef
	Key        string  `json:"metric_key"`
	Token      string  `json:"page_token"`
	MaxResults jsonInt `json:"max_results"`
}

// maxHistory is the maximum page size of a metric history.
const maxHistory = 25_000

func (s *Service) getHistory(ctx context.Context, req *getHistory) (any, error) {
	run, err := s.run(ctx, req.runRef)
	if err != nil {
		return nil, err
	}
	skip, err := parsePageToken(req.Token)
	if err != nil {
		return nil, err
	}
	limit := maxHistory
	if req.MaxResults > 0 {
		limit = min(int(req.MaxResults), limit)
	}
	found, more, err := s.history(ctx, run, req.Key, skip, limit)
	next := ""
	if more {
		next = strconv.Itoa(skip + len(found))
	}
	return struct {
		Metrics []wireMetric `json:"metrics"`
		Next    string       `json:"next_page_token,omitempty"`
	}{found, next}, err
}

// history returns up to limit values of a metric in logging order, starting at offset skip, and reports whether there are
// more.
func (s *Service) history(ctx context.Context, run *weirv1.Run, metric string, skip, limit int) (found []wireMetric, more bool, err error) {
	found = []wireMetric{}
	page := func(total int) (first, end int) {
		first = min(skip, total)
		end = min(first+limit, total)
		more = end < total
		return first, end
	}
	if !run.GetLogged().GetAlone() {
		err := s.cluster.ReadSteps(ctx, run, func(step string, metrics *series.Series) {
			name, ofStep := strings.CutPrefix(metric, step+".")
			if !ofStep {
				return
			}
			first, end := page(metrics.Count(name))
			c := metrics.ColumnPart(name, first, end)
			for i, value := range c.Values {
				found = append(found, wireMetric{Key: metric, Value: jsonFloat(value), Time: jsonInt(c.Times[i]), Step: jsonInt(c.Steps[i])})
			}
		})
		if err != nil || len(found) > 0 {
			return found, more, err
		}
	}
	return found, more, s.cluster.ReadHistory(ctx, run.Id, func(h *history.History) error {
		keys := slices.DeleteFunc(h.Keys(), func(key history.Key) bool { return key.Metric != metric })
		if len(keys) == 1 { // the common case
			values := h.Values(keys[0])
			first, end := page(len(values))
			for _, v := range values[first:end] {
				found = append(found, sampleToWire(history.Sample{Key: keys[0], Value: v}))
			}
			return nil
		}
		for _, key := range keys {
			for _, v := range h.Values(key) {
				found = append(found, sampleToWire(history.Sample{Key: key, Value: v}))
			}
		}
		slices.SortStableFunc(found, func(a, b wireMetric) int { return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Step, b.Step)) })
		first, end := page(len(found))
		found = found[first:end]
		return nil
	})
}

func sampleToWire(sample history.Sample) wireMetric {
	return wireMetric{
		Key: sample.Metric, Model: sample.Model, Data: sample.Data, Digest: sample.Digest,
		Value: jsonFloat(sample.Value.Value), Time: jsonInt(sample.Time), Step: jsonInt(sample.Step),
	}
}

type getHistories struct {
	Runs []string `json:"run_ids"`
	// RunID is the alternative field name that some clients use.
	RunID      []string `json:"run_id"`
	Key        string   `json:"metric_key"`
	Start      *jsonInt `json:"start_step"`
	End        *jsonInt `json:"end_step"`
	MaxResults jsonInt  `json:"max_results"`
}

// getHistories returns the values of a metric for several runs, evenly downsampled.
func (s *Service) getHistories(ctx context.Context, req *getHistories) (any, error) {
	all := []wireMetric{}
	runs := slices.Concat(req.Runs, req.RunID)
	limit := cmp.Or(int(req.MaxResults), 2500)
	for _, id := range runs {
		run, err := s.run(ctx, runRef{ID: id})
		if err != nil {
			return nil, err
		}
		found, err := s.outline(ctx, run, req, limit)
		if err == nil && found == nil {
			found, _, err = s.history(ctx, run, req.Key, 0, math.MaxInt32)
		}
		if err != nil {
			return nil, err
		}
		found = slices.DeleteFunc(found, func(m wireMetric) bool {
			return (req.Start != nil && m.Step < *req.Start) || (req.End != nil && m.Step > *req.End)
		})
		stride := max(1, (len(found)+limit-1)/limit)
		for i, m := range found {
			if i%stride == 0 || i == len(found)-1 {
				m.Run = id
				all = append(all, m)
			}
		}
	}
	return map[string][]wireMetric{"metrics": all}, nil
}

// outline returns about limit values of a workflow step's metric, including its extremes. It returns nil unless the
// metric has more than limit values.
func (s *Service) outline(ctx context.Context, run *weirv1.Run, req *getHistories, limit int) (found []wireMetric, err error) {
	if run.GetLogged().GetAlone() {
		return nil, nil
	}
	first, last := uint64(0), uint64(series.MaxStep)
	if req.Start != nil {
		first = uint64(max(*req.Start, 0))
	}
	if req.End != nil {
		last = uint64(max(*req.End, 0))
	}
	err = s.cluster.ReadSteps(ctx, run, func(step string, metrics *series.Series) {
		name, ofStep := strings.CutPrefix(req.Key, step+".")
		if !ofStep || metrics.Count(name) <= limit {
			return
		}
		c := metrics.ColumnOutline(name, first, last, (limit-2)/3) // A range has up to three values.
		found = make([]wireMetric, len(c.Values))
		for i, value := range c.Values {
			found[i] = wireMetric{Key: req.Key, Value: jsonFloat(value), Time: jsonInt(c.Times[i]), Step: jsonInt(c.Steps[i])}
		}
	})
	return found, err
}
