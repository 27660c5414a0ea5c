package mlflow

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
)

// loggedModel is the record of an MLflow logged model: artifacts with their own id, which can later be registered under
// a name.
type loggedModel struct {
	Name       string            `json:"name"`
	Experiment string            `json:"experiment"`
	Run        string            `json:"run,omitempty"`
	Type       string            `json:"type,omitempty"`
	Status     string            `json:"status"`
	Created    int64             `json:"created"`
	Updated    int64             `json:"updated"`
	Params     map[string]string `json:"params,omitempty"`
	Tags       map[string]string `json:"tags,omitempty"`
	// Metrics holds the last value for each metric name and dataset.
	Metrics []wireMetric `json:"metrics,omitempty"`
	Deleted bool         `json:"deleted,omitempty"`
}

// modelPrefix is the prefix by which clients recognize the id of a logged model.
const modelPrefix = "m-"

// States of a logged model.
const (
	modelPending = "LOGGED_MODEL_PENDING"
	modelReady   = "LOGGED_MODEL_READY"
)

type wireModel struct {
	Info struct {
		ID            string             `json:"model_id"`
		Experiment    string             `json:"experiment_id"`
		Name          string             `json:"name"`
		Created       int64              `json:"creation_timestamp_ms"`
		Updated       int64              `json:"last_updated_timestamp_ms"`
		Files         string             `json:"artifact_uri"`
		Status        string             `json:"status"`
		Type          string             `json:"model_type,omitempty"`
		Run           string             `json:"source_run_id,omitempty"`
		Tags          []pair             `json:"tags,omitempty"`
		Registrations []wireRegistration `json:"registrations,omitempty"`
	} `json:"info"`
	Data struct {
		Params  []pair       `json:"params,omitempty"`
		Metrics []wireMetric `json:"metrics,omitempty"`
	} `json:"data"`
}

type wireRegistration struct {
	Name    string `json:"name"`
	Version string `json:"version"`
}

func (m *loggedModel) toWire(id string) wireModel {
	var w wireModel
	i := &w.Info
	i.ID = id
	i.Experiment = m.Experiment
	i.Name = m.Name
	i.Created = m.Created
	i.Updated = m.Updated
	i.Files, i.Status, i.Type, i.Run, i.Tags = filesOfModel(m.Experiment, id), m.Status, m.Type, m.Run, sortedPairs(m.Tags)
	w.Data.Params, w.Data.Metrics = sortedPairs(m.Params), m.Metrics
	return w
}

type modelResponse struct {
	Model wireModel `json:"model"`
}

type modelRequest struct {
	ID         string      `json:"model_id"`
	Experiment string      `json:"experiment_id"`
	Name       string      `json:"name"`
	Type       string      `json:"model_type"`
	Run        string      `json:"source_run_id"`
	Params     []pair      `json:"params"`
	Tags       []pair      `json:"tags"`
	Tag        string      `json:"tag_key"`
	Status     modelStatus `json:"status"`
	Deleted    jsonBool    `json:"allow_deleted"`
	Path       string      `json:"artifact_directory_path"`
}

// modelStatus is a status name, which clients may also send as its enum number.
type modelStatus string

func (m *modelStatus) UnmarshalJSON(text []byte) error {
	word := strings.Trim(string(text), `"`)
	names := []string{"", modelPending, modelReady, "LOGGED_MODEL_UPLOAD_FAILED"}
	if len(word) == 1 && word[0] >= '0' && word[0] <= '3' {
		word = names[word[0]-'0']
	}
	*m = modelStatus(word)
	return nil
}

func addPairs(to map[string]string, list []pair) map[string]string {
	if to == nil {
		to = make(map[string]string)
	}
	for _, p := range list {
		to[p.Key] = p.Value
	}
	return to
}

func (s *Service) createModel(ctx context.Context, req *modelRequest) (any, error) {
	if run := ownRun(ctx); run != "" {
		own, err := s.ownExperiment(ctx, "")
		if err = cmp.Or(err, checkOwnRun(ctx, ParseID(cmp.Or(req.Run, run)))); err != nil {
			return nil, err
		}
		req.Experiment = own.ID
		req.Run = summary.MLflowID(run)
	}
	experiment := cmp.Or(req.Experiment, defaultID)
	e, err := s.experiment(ctx, experiment)
	if err == nil {
		err = e.checkActive(codeInvalidValue)
	}
	if err != nil {
		return nil, err
	}
	var random [16]byte
	_, _ = rand.Read(random[:]) // never fails
	id := modelPrefix + hex.EncodeToString(random[:])
	m, err := s.models.update(ctx, id, func(*loggedModel) (*loggedModel, error) {
		now := time.Now().UnixMilli()
		return &loggedModel{
			Name: cmp.Or(req.Name, "model-"+id[len(modelPrefix):][:8]), Experiment: experiment,
			Run: req.Run, Type: req.Type, Status: modelPending, Created: now, Updated: now,
			Params: addPairs(nil, req.Params), Tags: addPairs(nil, req.Tags),
		}, nil
	})
	if err != nil {
		return nil, err
	}
	return modelResponse{m.toWire(id)}, nil
}

// model returns a logged model, or an error if it does not exist.
func (s *Service) model(ctx context.Context, id string) (*loggedModel, error) {
	m, err := s.models.get(ctx, id)
	err = cmp.Or(err, checkOwnModel(ctx, m))
	if err == nil && m == nil {
		err = failf(codeNotFound, "logged model %q not found", id)
	}
	return m, err
}

func (s *Service) getModel(ctx context.Context, req *modelRequest) (any, error) {
	m, err := s.model(ctx, req.ID)
	if err == nil && m.Deleted && !bool(req.Deleted) {
		err = failf(codeNotFound, "the logged model %q was deleted", req.ID)
	}
	if err != nil {
		return nil, err
	}
	w := m.toWire(req.ID)
	w.Info.Registrations, err = s.registrations(ctx, req.ID)
	return modelResponse{w}, err
}

func (s *Service) changeModel(ctx context.Context, id string, f func(m *loggedModel) error) (any, error) {
	m, err := s.models.update(ctx, id, func(m *loggedModel) (*loggedModel, error) {
		if err := checkOwnModel(ctx, m); err != nil {
			return nil, err
		}
		if m == nil {
			return nil, failf(codeNotFound, "logged model %q not found", id)
		}
		return m, f(m)
	})
	if err != nil {
		return nil, err
	}
	return modelResponse{m.toWire(id)}, nil
}

func (s *Service) finalizeModel(ctx context.Context, req *modelRequest) (any, error) {
	return s.changeModel(ctx, req.ID, func(m *loggedModel) error {
		m.Status, m.Updated = string(req.Status), time.Now().UnixMilli()
		return nil
	})
}

func (s *Service) deleteModel(ctx context.Context, req *modelRequest) (any, error) {
	_, err := s.changeModel(ctx, req.ID, func(m *loggedModel) error {
		m.Deleted, m.Updated = true, time.Now().UnixMilli()
		return nil
	})
	return emptyResponse{}, err
}

func (s *Service) addModelParams(ctx context.Context, req *modelRequest) (any, error) {
	_, err := s.changeModel(ctx, req.ID, func(m *loggedModel) error {
		for _, p := range req.Params {
			if old, ok := m.Params[p.Key]; ok && old != p.Value {
				return failf(codeInvalidValue, "param %q: already set to %.200q; params of a logged model cannot change", p.Key, old)
			}
		}
		m.Params = addPairs(m.Params, req.Params)
		return nil
	})
	return emptyResponse{}, err
}

func (s *Service) tagModel(ctx context.Context, req *modelRequest) (any, error) {
	return s.changeModel(ctx, req.ID, func(m *loggedModel) error { m.Tags = addPairs(m.Tags, req.Tags); return nil })
}

func (s *Service) untagModel(ctx context.Context, req *modelRequest) (any, error) {
	_, err := s.changeModel(ctx, req.ID, func(m *loggedModel) error {
		if _, ok := m.Tags[req.Tag]; !ok {
			return failf(codeNotFound, "the logged model %q has no tag %q", req.ID, req.Tag)
		}
		delete(m.Tags, req.Tag)
		return nil
	})
	return emptyResponse{}, err
}

// updateModelMetrics records the latest metric values of a logged model.
func (s *Service) updateModelMetrics(ctx context.Context, id string, metrics []wireMetric) error {
	_, err := s.changeModel(ctx, id, func(m *loggedModel) error {
		for _, metric := range metrics {
			metric.Model = id
			i := slices.IndexFunc(m.Metrics, func(other wireMetric) bool {
				return other.Key == metric.Key && other.Data == metric.Data && other.Digest == metric.Digest
			})
			switch {
			case i < 0:
				m.Metrics = append(m.Metrics, metric)
			case cmp.Or(cmp.Compare(m.Metrics[i].Step, metric.Step), cmp.Compare(m.Metrics[i].Time, metric.Time)) <= 0:
				m.Metrics[i] = metric
			}
		}
		return nil
	})
	if err != nil && toAPIError(err).Code == codeNotFound { // The model is deleted or unknown. The run still has the values.
		return nil
	}
	return err
}

func (s *Service) listModelFiles(ctx context.Context, req *modelRequest) (any, error) {
	m, err := s.model(ctx, req.ID)
	if err != nil {
		return nil, err
	}
	return s.listSubdir(ctx, filesOfModel(m.Experiment, req.ID), req.ID, req.Path)
}

// datasetName selects the metrics that were measured on a dataset. An empty field matches all.
type datasetName struct {
	Name   string `json:"dataset_name"`
	Digest string `json:"dataset_digest"`
}

func (d datasetName) matches(m wireMetric) bool {
	return cmp.Or(d.Name, m.Data) == m.Data && cmp.Or(d.Digest, m.Digest) == m.Digest
}

type searchModels struct {
	Experiments []string      `json:"experiment_ids"`
	Filter      string        `json:"filter"`
	Datasets    []datasetName `json:"datasets"`
	MaxResults  *jsonInt      `json:"max_results"`
	Token       string        `json:"page_token"`
	Order       []struct {
		datasetName
		Field     string `json:"field_name"`
		Ascending *bool  `json:"ascending"`
	} `json:"order_by"`
}

var modelSearch = searchSpec{
	attributes: []string{"creation_time", "creation_timestamp", "last_updated_timestamp", "model_id", "model_type", "name", "source_run_id", "status"},
	order:      "creation_timestamp DESC", tieBreakers: "creation_timestamp DESC, model_id", defaultLimit: 100,
}

// orderKey returns a synthetic metric name for sort key i, which may select a different dataset than the filter.
func orderKey(i int) string { return "order by " + strconv.Itoa(i) }

// metricsOf returns the newest value of each metric of a model on the datasets that a search selects.
func (req *searchModels) metricsOf(m *loggedModel) map[string]float64 {
	values := make(map[string]float64)
	oldestFirst := func(a, b wireMetric) int { return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Step, b.Step)) }
	for _, metric := range slices.SortedStableFunc(slices.Values(m.Metrics), oldestFirst) {
		if len(req.Datasets) > 0 && !slices.ContainsFunc(req.Datasets, func(d datasetName) bool { return d.matches(metric) }) {
			continue
		}
		values[metric.Key] = float64(metric.Value)
		for i, o := range req.Order {
			if o.Field == "metrics."+metric.Key && o.matches(metric) {
				values[orderKey(i)] = float64(metric.Value)
			}
		}
	}
	return values
}

func (s *Service) searchModels(ctx context.Context, req *searchModels) (any, error) {
	all, err := s.models.all(ctx)
	if err != nil {
		return nil, err
	}
	var found []searchItem[wireModel]
	for id, m := range all {
		if m.Deleted || !slices.Contains(req.Experiments, m.Experiment) || checkOwnModel(ctx, m) != nil {
			continue
		}
		metrics := req.metricsOf(m)
		if len(req.Datasets) > 0 && len(metrics) == 0 {
			continue
		}
		found = append(found, searchItem[wireModel]{wire: m.toWire(id), tags: m.Tags, params: m.Params, metrics: metrics, attributes: map[string]any{
			"name": m.Name, "model_id": id, "model_type": nilIfEmpty(m.Type),
			"status": strings.TrimPrefix(m.Status, "LOGGED_MODEL_"), "source_run_id": nilIfEmpty(m.Run),
			"creation_timestamp": m.Created, "creation_time": m.Created, "last_updated_timestamp": m.Updated,
		}})
	}
	var order []string
	for i, o := range req.Order {
		if strings.HasPrefix(o.Field, "metrics.") {
			o.Field = filter.Field{Kind: filter.Metric, Name: orderKey(i)}.String()
		}
		if o.Ascending != nil && !*o.Ascending {
			o.Field += " DESC"
		}
		order = append(order, o.Field)
	}
	page, next, err := paginate(found, searchRequest{Filter: req.Filter, MaxResults: req.MaxResults, Order: order, Token: req.Token}, modelSearch)
	return struct {
		Models []wireModel `json:"models"`
		Next   string      `json:"next_page_token,omitempty"`
	}{page, next}, err
}
