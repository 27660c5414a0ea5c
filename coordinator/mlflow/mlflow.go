// Package mlflow implements the MLflow server API, so that MLflow clients can log to and read from a cluster. Start
// with Door and Service.
//
// A Door is on every coordinator. It takes HTTP requests, passes those about runs and models to the leader, and moves content of files
// itself. The Service of the leader answers them.
//
// There is no second list of anything. A run that a client logs is a run of the cluster, an experiment is the name of a workflow, and a
// registered model is one of the cluster's own. So each side sees what the other one makes:
//
//	MLflow                      here
//	run id                      id of the run, in hexadecimal digits
//	experiment                  all runs of a workflow. Its id follows from the name it was made with
//	params, tags, metrics       Run.inputs, Run.tags, and a history in the blob store
//	artifacts                   objects, under keys that name path and digest (files.go)
//	registered model, alias     versions of models and their aliases
//	all else                    records in the blob store (records.go)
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
	"github.com/weir-ml/weir/coordinator/runs/filter"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/series/history"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Cluster is what a Service needs of the leader.
type Cluster interface {
	// Run returns a run by its id, with the last value of each metric.
	Run(ctx context.Context, id string) (*weirv1.Run, error)
	// Known does so for those who log to it: quickly, and without these values.
	Known(ctx context.Context, id string) (*weirv1.Run, error)
	// Runs returns whole runs that fit a query, without their specs, and how many there are in all.
	Runs(ctx context.Context, q Query) (found []*weirv1.Run, total int, err error)
	// Workflows returns the names that runs have.
	Workflows(ctx context.Context) ([]string, error)
	// Begin makes a run that no workflow drives. A repeated request finds the run that the first one has made.
	Begin(ctx context.Context, run *weirv1.Run, request string) (*weirv1.Run, error)
	// Log changes a run.
	Log(ctx context.Context, log *weirv1.RunLog) error
	// Tell adds values of metrics to a run.
	Tell(ctx context.Context, run *weirv1.Run, told []history.Told) error
	// ReadHistory calls f with all values of a run.
	ReadHistory(ctx context.Context, run string, f func(*history.History) error) error
	// ReadSteps calls f with what each step of a workflow has told.
	ReadSteps(ctx context.Context, run *weirv1.Run, f func(step string, told *series.Series)) error
	Registry
}

// Query asks for a part of all runs.
type Query struct {
	Filter filter.Filter
	// Deleted wants only runs that were deleted, All these too.
	Deleted, All bool
	Skip, Limit  int
	// DeletedWorkflows are those of deleted experiments: all their runs count as deleted.
	DeletedWorkflows []string
}

// Service answers on the leader.
type Service struct {
	cluster     Cluster
	store       blob.Store
	mux         *http.ServeMux
	experiments *records[experiment]
	models      *records[loggedModel]
	registered  *records[registeredModel]
	traces      *records[trace]
	absences    absences
}

// New returns the service of a leader for a team. Each has its own experiments, logged models and traces.
func New(cluster Cluster, store blob.Store, team string) *Service {
	folder := "mlflow/"
	if team != rbac.DefaultTeam {
		folder += "teams/" + team + "/"
	}
	s := &Service{
		cluster: cluster, store: store, mux: http.NewServeMux(),
		experiments: newRecords[experiment](store, folder+"experiments/"), models: newRecords[loggedModel](store, folder+"models/"),
		registered: newRecords[registeredModel](store, folder+"registered/"), traces: newRecords[trace](store, folder+"traces/"),
	}
	for pattern, answer := range s.endpoints() {
		method, path, _ := strings.Cut(pattern, " ")
		s.mux.Handle(method+" /api/"+path, answer)
	}
	s.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		refuse(w, failf(endpointNotFound, "%s %s: Weir does not implement this MLflow endpoint", r.Method, r.URL.Path))
	})
	return s
}

// ServeHTTP answers a request with JSON.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.mux.ServeHTTP(w, r) }

// endpoint answers requests of one kind.
type endpoint func(w http.ResponseWriter, r *http.Request) (any, error)

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	answer, err := e(w, r)
	if err != nil {
		refuse(w, err)
		return
	}
	writeJSON(w, http.StatusOK, answer)
}

func writeJSON(w http.ResponseWriter, status int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false) // No browser shows it.
	_ = encoder.Encode(value)    // whoever has gone needs no answer
}

// on makes an endpoint of a function that takes what a request says.
func on[Q any](f func(ctx context.Context, q *Q) (any, error)) endpoint {
	return func(_ http.ResponseWriter, r *http.Request) (any, error) {
		q := new(Q)
		if err := readRequest(r, q); err != nil {
			return nil, err
		}
		return f(context.WithValue(r.Context(), callerKey{}, caller{r.Header.Get(RequestHeader), r.Header.Get(UserHeader)}), q)
	}
}

// caller is what a request says beside its body.
type caller struct{ request, user string }

type callerKey struct{}

func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

type nothing struct{}

// maxRequestBytes is what a message to the leader may have.
const maxRequestBytes = 15 << 20

// readRequest reads the body, what the query says, and what the path names.
func readRequest(r *http.Request, q any) error {
	if r.Body != nil && r.Method != http.MethodGet {
		body, err := io.ReadAll(io.LimitReader(r.Body, maxRequestBytes+1))
		if err != nil {
			return err
		}
		if len(strings.TrimSpace(string(body))) > 0 {
			if err := json.Unmarshal(body, q); err != nil {
				return failf(invalidValue, "invalid request: %v", err)
			}
		}
	}
	fields := make(map[string]any)
	for name, values := range r.URL.Query() {
		if fields[name] = values[0]; lists[name] {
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
		err = json.Unmarshal(text, q)
	}
	if err != nil {
		return failf(invalidValue, "invalid request: %v", err)
	}
	return nil
}

// lists are the fields of which a query may have several.
var lists = map[string]bool{"order_by": true, "stages": true, "run_ids": true, "experiment_ids": true, "trace_ids": true}

// Codes of errors, as MLflow's client knows them.
const (
	notThere         = "RESOURCE_DOES_NOT_EXIST"
	alreadyThere     = "RESOURCE_ALREADY_EXISTS"
	invalidValue     = "INVALID_PARAMETER_VALUE"
	invalidState     = "INVALID_STATE"
	endpointNotFound = "ENDPOINT_NOT_FOUND"
	notImplemented   = "NOT_IMPLEMENTED"
	unauthenticated  = "UNAUTHENTICATED"
	denied           = "PERMISSION_DENIED"
	unavailable      = "TEMPORARILY_UNAVAILABLE"
	internalError    = "INTERNAL_ERROR"
)

var statusOf = map[string]int{
	notThere: http.StatusNotFound, alreadyThere: http.StatusBadRequest, invalidValue: http.StatusBadRequest, endpointNotFound: http.StatusNotFound,
	notImplemented: http.StatusNotImplemented, unauthenticated: http.StatusUnauthorized, denied: http.StatusForbidden,
	unavailable: http.StatusServiceUnavailable, internalError: http.StatusInternalServerError, invalidState: http.StatusBadRequest,
}

// failure is an answer that is no success.
type failure struct {
	Code    string `json:"error_code"`
	Message string `json:"message"`
}

func (f *failure) Error() string { return f.Message }

func failf(code, format string, args ...any) error {
	return &failure{code, fmt.Sprintf(format, args...)}
}

// failureOf says in MLflow's words what went wrong.
func failureOf(err error) *failure {
	var f *failure
	if errors.As(err, &f) {
		return f
	}
	message := err.Error()
	if s, ok := status.FromError(err); ok {
		message = s.Message()
		switch s.Code() {
		case codes.NotFound:
			return &failure{notThere, message}
		case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange:
			return &failure{invalidValue, message}
		case codes.AlreadyExists:
			return &failure{alreadyThere, message}
		case codes.Unauthenticated:
			return &failure{unauthenticated, message}
		case codes.PermissionDenied:
			return &failure{denied, message}
		case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Canceled:
			return &failure{unavailable, message}
		}
	}
	switch {
	case errors.Is(err, state.ErrNotFound):
		return &failure{notThere, message}
	case errors.Is(err, state.ErrInvalid):
		return &failure{invalidValue, strings.TrimPrefix(message, state.ErrInvalid.Error()+": ")}
	case errors.Is(err, state.ErrStale), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return &failure{unavailable, message}
	}
	return &failure{internalError, message}
}

func refuse(w http.ResponseWriter, err error) {
	f := failureOf(err)
	writeJSON(w, statusOf[f.Code], f)
}
