package serve

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/measure"
)

// measureConfigs holds the custom metrics, slices and drift settings of each deployment. The map is copy-on-write, with
// one writer and many readers.
type measureConfigs struct {
	byDeployment atomic.Pointer[map[string]*weirv1.Measures]
}

func (c *measureConfigs) get(deployment string) *weirv1.Measures {
	if all := c.byDeployment.Load(); all != nil {
		return (*all)[deployment]
	}
	return nil
}

// update applies a full or incremental update from the coordinators.
func (c *measureConfigs) update(held *weirv1.HeldModels) {
	next := make(map[string]*weirv1.Measures)
	if old := c.byDeployment.Load(); old != nil && held.GetOnlyChanges() {
		next = maps.Clone(*old)
	}
	for _, name := range held.GetGone() {
		delete(next, name)
	}
	for _, m := range held.GetModels() {
		delete(next, m.GetDeployment())
		if m.GetMeasures() != nil {
			next[m.GetDeployment()] = m.GetMeasures()
		}
	}
	c.byDeployment.Store(&next)
}

// customMetrics holds the custom metrics of one version and their Prometheus series.
type customMetrics struct {
	config    *weirv1.Measures
	measures  *measure.Measures // nil if none are configured
	series    *series
	observers []prometheus.Observer // in the order of the metrics; empty if the version uses the shared series
}

// sync resets the metrics if their configuration has changed, and looks up the observers again if the version's series
// has changed.
func (m *customMetrics) sync(l *loadedModel, name string, s *series) {
	if now := s.metrics.configs.get(name); now != m.config {
		if !maps.Equal(now.GetMetrics(), m.config.GetMetrics()) || !slices.Equal(now.GetSlices(), m.config.GetSlices()) {
			s.metrics.measures.DeletePartialMatch(prometheus.Labels{"model": s.model, "version": s.version})
			m.measures, m.series = nil, nil
			if len(now.GetMetrics())+len(now.GetSlices()) > 0 {
				m.measures = measure.New(now.GetMetrics(), now.GetSlices(), l.columns())
			}
		}
		m.config = now
	}
	if m.measures == nil || m.series == s {
		return
	}
	m.series, m.observers = s, nil
	if s.model == otherModels && s.version == "" {
		return
	}
	for _, metric := range m.measures.Names() {
		m.observers = append(m.observers, s.metrics.measures.WithLabelValues(s.model, s.version, metric))
	}
}

// add counts a record and its score.
func (m *customMetrics) add(r measure.Record, score float64) {
	if m.measures == nil {
		return
	}
	for i, v := range m.measures.Add(&r, score) {
		if v.Is && m.observers != nil {
			m.observers[i].Observe(v.Number)
		}
	}
}
