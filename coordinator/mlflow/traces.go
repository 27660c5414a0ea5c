package mlflow

import (
	"cmp"
	"context"
	"encoding/json"
)

// tracePrefix is the prefix of trace ids.
const tracePrefix = "tr-"

// trace holds the metadata of an MLflow trace of LLM calls, as the client sent it. It is stored only so that programs
// that use tracing work.
type trace struct {
	Info json.RawMessage `json:"info"`
}

type traceInfo struct {
	ID       string `json:"trace_id"`
	Time     string `json:"request_time"`
	State    string `json:"state"`
	Location struct {
		Experiment struct {
			ID string `json:"experiment_id"`
		} `json:"mlflow_experiment"`
	} `json:"trace_location"`
}

// traceFilesTag is the tag from which clients read where to upload a trace's data.
const traceFilesTag = "mlflow.artifactLocation"

type wireTrace struct {
	Info json.RawMessage `json:"trace_info"`
}

type traceRequest struct {
	Trace wireTrace `json:"trace"`
	ID    string    `json:"trace_id"`
}

func (s *Service) startTrace(ctx context.Context, req *traceRequest) (any, error) {
	var info traceInfo
	if err := json.Unmarshal(req.Trace.Info, &info); err != nil || info.ID == "" {
		return nil, failf(codeInvalidValue, "the trace has no id")
	}
	var fields map[string]any
	if err := json.Unmarshal(req.Trace.Info, &fields); err != nil {
		return nil, failf(codeInvalidValue, "invalid trace: %v", err)
	}
	tags, _ := fields["tags"].(map[string]any)
	if tags == nil {
		tags = make(map[string]any)
		fields["tags"] = tags
	}
	tags[traceFilesTag] = filesRoot + cmp.Or(info.Location.Experiment.ID, defaultID) + "/traces/" + info.ID + "/artifacts"
	text, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	_, err = s.traces.update(ctx, info.ID, func(*trace) (*trace, error) { return &trace{text}, nil })
	return map[string]wireTrace{"trace": {text}}, err
}

func (s *Service) getTrace(ctx context.Context, req *traceRequest) (any, error) {
	t, err := s.traces.get(ctx, req.ID)
	if err == nil && t == nil {
		err = failf(codeNotFound, "trace %q not found", req.ID)
	}
	if err != nil {
		return nil, err
	}
	return map[string]wireTrace{"trace": {t.Info}}, nil
}

type searchTraces struct {
	searchRequest
	Locations []struct {
		Experiment struct {
			ID string `json:"experiment_id"`
		} `json:"mlflow_experiment"`
	} `json:"locations"`
}

var traceSearch = searchSpec{
	attributes: []string{"status", "timestamp", "timestamp_ms", "trace_id"},
	order:      "timestamp DESC", tieBreakers: "timestamp DESC, trace_id", defaultLimit: 100,
}

func (s *Service) searchTraces(ctx context.Context, req *searchTraces) (any, error) {
	all, err := s.traces.all(ctx)
	if err != nil {
		return nil, err
	}
	var found []searchItem[json.RawMessage]
	for id, t := range all {
		var info traceInfo
		matches := false
		if json.Unmarshal(t.Info, &info) == nil {
			for _, location := range req.Locations {
				matches = matches || location.Experiment.ID == info.Location.Experiment.ID
			}
		}
		if matches || len(req.Locations) == 0 {
			found = append(found, searchItem[json.RawMessage]{wire: t.Info, attributes: map[string]any{
				"trace_id": id, "timestamp": info.Time, "timestamp_ms": info.Time, "status": info.State,
			}})
		}
	}
	if len(found) == 0 { // Clients look for the traces of a run with filters that are not supported.
		req.Filter, req.Order = "", nil
	}
	page, next, err := paginate(found, req.searchRequest, traceSearch)
	return struct {
		Traces []json.RawMessage `json:"traces"`
		Next   string            `json:"next_page_token,omitempty"`
	}{page, next}, err
}

// linkTraces accepts links from traces to a run, but does not store them.
func (s *Service) linkTraces(context.Context, *emptyResponse) (any, error) {
	return emptyResponse{}, nil
}
