// Package mlflow implements the MLflow server API, so that MLflow clients can log to and read from a cluster. Start
// with NewProxy and Service.
//
// The proxy runs on every coordinator. It transfers artifact content, and forwards all other requests to the Service on
// the leader.
//
// MLflow's entities are views of the cluster's own, not copies, so each side sees what the other creates:
//
//	MLflow                    Weir
//	run id                    run id, in hexadecimal
//	experiment                all runs of a workflow; the id derives from the original name
//	params, tags, metrics     Run.inputs, Run.tags, and a history in the blob store
//	artifacts                 objects, with keys that encode path and digest (artifacts.go)
//	registered model, alias   model versions and their aliases
//	everything else           records in the blob store (records.go)
package mlflow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/history"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runs/filter"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Cluster is the part of the leader that a Service uses.
type Cluster interface {
	// Run returns a run by its id, with the last value of each metric.
	Run(ctx context.Context, id string) (*weirv1.Run, error)
	// RunForLogging is a faster Run that omits the metric values.
	RunForLogging(ctx context.Context, id string) (*weirv1.Run, error)
	// Runs returns the runs that match a query, without their specs, and the total number of matches.
	Runs(ctx context.Context, req Query) (found []*weirv1.Run, total int, err error)
	// Workflows returns the workflow names of all runs.
	Workflows(ctx context.Context) ([]string, error)
	// CreateRun creates a run without a workflow. A retry with the same request key returns the same run.
	CreateRun(ctx context.Context, run *weirv1.Run, request string) (*weirv1.Run, error)
	// Log updates a run.
	Log(ctx context.Context, log *weirv1.RunLog) error
	// LogMetrics adds metric values to a run.
	LogMetrics(ctx context.Context, run *weirv1.Run, values []history.Sample) error
	// ReadHistory calls f with all logged values of a run.
	ReadHistory(ctx context.Context, run string, f func(*history.History) error) error
	// ReadSteps calls f with the metrics of each workflow step of a run.
	ReadSteps(ctx context.Context, run *weirv1.Run, f func(step string, metrics *series.Series)) error
	Registry
}

// Query selects a page of runs.
type Query struct {
	Filter filter.Filter
	// Deleted selects only deleted runs, and All both active and deleted ones.
	Deleted, All bool
	Skip, Limit  int
	// DeletedWorkflows are the names of deleted experiments, all of whose runs count as deleted.
	DeletedWorkflows []string
}

// Service serves the MLflow API on the leader.
type Service struct {
	cluster     Cluster
	store       blob.Store
	routes      map[string]route
	mux         *http.ServeMux
	experiments *records[experiment]
	models      *records[loggedModel]
	registered  *records[registeredModel]
	traces      *records[trace]
	misses      missTracker
}

// New returns the service for a team. Each team has separate experiments, logged models and traces.
func New(cluster Cluster, store blob.Store, team string) *Service {
	prefix := "mlflow/"
	if team != rbac.DefaultTeam {
		prefix += "teams/" + team + "/"
	}
	s := &Service{
		cluster: cluster, store: store, mux: http.NewServeMux(),
		experiments: newRecords[experiment](store, prefix+"experiments/"), models: newRecords[loggedModel](store, prefix+"models/"),
		registered: newRecords[registeredModel](store, prefix+"registered/"), traces: newRecords[trace](store, prefix+"traces/"),
	}
	s.routes = s.endpoints()
	for pattern, route := range s.routes {
		method, path, _ := strings.Cut(pattern, " ")
		s.mux.Handle(method+" /api/"+path, route.serve)
	}
	s.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		writeError(w, failf(codeEndpointNotFound, "%s %s: Weir does not implement this MLflow endpoint", r.Method, r.URL.Path))
	})
	return s
}

// ServeHTTP implements http.Handler.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.mux.ServeHTTP(w, r) }

// endpoint handles a request and returns the value to send as JSON.
type endpoint func(w http.ResponseWriter, r *http.Request) (any, error)

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	response, err := e(w, r)
	if err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, http.StatusOK, response)
}

func writeJSON(w http.ResponseWriter, status int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false) // never rendered as HTML
	_ = encoder.Encode(value)    // fails only if the client disconnected
}

// handler converts f, which takes a decoded request, to an endpoint.
func handler[Q any](f func(ctx context.Context, req *Q) (any, error)) endpoint {
	return func(_ http.ResponseWriter, r *http.Request) (any, error) {
		req := new(Q)
		if err := readRequest(r, req); err != nil {
			return nil, err
		}
		return f(context.WithValue(r.Context(), callerKey{}, caller{r.Header.Get(RequestHeader), r.Header.Get(UserHeader)}), req)
	}
}

// caller holds the idempotency key and user name of a request.
type caller struct{ request, user string }

type callerKey struct{}

func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

type emptyResponse struct{}

// maxRequestBytes keeps a forwarded request below the gRPC message limit.
const maxRequestBytes = 15 << 20

// readRequest decodes the JSON body, query parameters and path parameters of r into req.
func readRequest(r *http.Request, req any) error {
	if r.Body != nil && r.Method != http.MethodGet {
		body, err := io.ReadAll(io.LimitReader(r.Body, maxRequestBytes+1))
		if err != nil {
			return err
		}
		if len(strings.TrimSpace(string(body))) > 0 {
			if err := json.Unmarshal(body, req); err != nil {
				return failf(codeInvalidValue, "invalid request: %v", err)
			}
		}
	}
	fields := make(map[string]any)
	for name, values := range r.URL.Query() {
		fields[name] = values[0]
		if repeatedParams[name] {
			fields[name] = values
		}
	}
	for _, name := range []string{"model_id", "tag_key", "trace_id"} {
		if value := r.PathValue(name); value != "" {
			fields[name] = value
		}
	}
	if len(fields) == 0 {
		return nil
	}
	text, err := json.Marshal(fields)
	if err == nil {
		err = json.Unmarshal(text, req)
	}
	if err != nil {
		return failf(codeInvalidValue, "invalid request: %v", err)
	}
	return nil
}

// repeatedParams are the query parameters that may occur more than once.
var repeatedParams = map[string]bool{"order_by": true, "stages": true, "run_ids": true, "experiment_ids": true, "trace_ids": true}

// MLflow's error codes.
const (
	codeNotFound         = "RESOURCE_DOES_NOT_EXIST"
	codeAlreadyExists    = "RESOURCE_ALREADY_EXISTS"
	codeInvalidValue     = "INVALID_PARAMETER_VALUE"
	codeInvalidState     = "INVALID_STATE"
	codeEndpointNotFound = "ENDPOINT_NOT_FOUND"
	codeNotImplemented   = "NOT_IMPLEMENTED"
	codeUnauthenticated  = "UNAUTHENTICATED"
	codeDenied           = "PERMISSION_DENIED"
	codeUnavailable      = "TEMPORARILY_UNAVAILABLE"
	codeInternal         = "INTERNAL_ERROR"
)

var statusOf = map[string]int{
	codeNotFound: http.StatusNotFound, codeAlreadyExists: http.StatusBadRequest,
	codeInvalidValue: http.StatusBadRequest, codeEndpointNotFound: http.StatusNotFound,
	codeNotImplemented: http.StatusNotImplemented, codeUnauthenticated: http.StatusUnauthorized, codeDenied: http.StatusForbidden,
	codeUnavailable: http.StatusServiceUnavailable, codeInternal: http.StatusInternalServerError, codeInvalidState: http.StatusBadRequest,
}

// apiError is an MLflow error response.
type apiError struct {
	Code    string `json:"error_code"`
	Message string `json:"message"`
}

func (e *apiError) Error() string { return e.Message }

func failf(code, format string, args ...any) error {
	return &apiError{code, fmt.Sprintf(format, args...)}
}

// toAPIError converts an error to an MLflow error.
func toAPIError(err error) *apiError {
	if f, ok := errors.AsType[*apiError](err); ok {
		return f
	}
	message := err.Error()
	if s, ok := status.FromError(err); ok {
		message = s.Message()
		switch s.Code() {
		case codes.NotFound:
			return &apiError{codeNotFound, message}
		case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange:
			return &apiError{codeInvalidValue, message}
		case codes.AlreadyExists:
			return &apiError{codeAlreadyExists, message}
		case codes.Unauthenticated:
			return &apiError{codeUnauthenticated, message}
		case codes.PermissionDenied:
			return &apiError{codeDenied, message}
		case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Canceled:
			return &apiError{codeUnavailable, message}
		}
	}
	switch {
	case errors.Is(err, rules.ErrNotFound):
		return &apiError{codeNotFound, message}
	case errors.Is(err, rules.ErrInvalid):
		return &apiError{codeInvalidValue, strings.TrimPrefix(message, rules.ErrInvalid.Error()+": ")}
	case errors.Is(err, rules.ErrStale), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return &apiError{codeUnavailable, message}
	}
	return &apiError{codeInternal, message}
}

func writeError(w http.ResponseWriter, err error) {
	apiErr := toAPIError(err)
	writeJSON(w, statusOf[apiErr.Code], apiErr)
}
