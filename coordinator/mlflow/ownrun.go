package mlflow

import (
	"cmp"
	"context"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// With a command's token, the server appears to have one experiment and one run. Whichever of them a script selects or
// creates, it gets those of its step.

// ownRunEndpoints are the only endpoints that accept a command's token. Each of them checks its object with checkOwnRun or
// checkOwnModel, or substitutes the step's own.
var ownRunEndpoints = []string{
	"GET 2.0/mlflow/runs/get", "POST 2.0/mlflow/runs/update", "POST 2.0/mlflow/runs/log-metric", "POST 2.0/mlflow/runs/log-parameter",
	"POST 2.0/mlflow/runs/log-batch", "POST 2.0/mlflow/runs/set-tag", "POST 2.0/mlflow/runs/delete-tag", "POST 2.0/mlflow/runs/log-inputs",
	"GET 2.0/mlflow/metrics/get-history", "GET 2.0/mlflow/artifacts/list", "GET 2.0/mlflow-artifacts/artifacts",
	"PUT 2.0/mlflow-artifacts/artifacts/{path...}", "DELETE 2.0/mlflow-artifacts/artifacts/{path...}", "GET 3.0/mlflow/server-info",
	"GET 2.0/mlflow/experiments/get", "GET 2.0/mlflow/experiments/get-by-name", "POST 2.0/mlflow/experiments/create", "POST 2.0/mlflow/runs/create",
	"POST 2.0/mlflow/runs/outputs", "POST 2.0/mlflow/runs/log-model", "POST 2.0/mlflow/logged-models", "POST 2.0/mlflow/logged-models/search",
	"GET 2.0/mlflow/logged-models/{model_id}", "PATCH 2.0/mlflow/logged-models/{model_id}", "POST 2.0/mlflow/logged-models/{model_id}/params",
	"PATCH 2.0/mlflow/logged-models/{model_id}/tags", "GET 2.0/mlflow/logged-models/{model_id}/artifacts/directories",
}

// OwnRunOnly is the reason given for denying a request that uses a command's token for anything but the command's own
// run.
const OwnRunOnly = "a step's MLflow token is valid only for the metrics, params, tags, artifacts and logged models of the step's run; " +
	"for nested runs, the registry or anything else, pass a user's token as a secret"

type ownRunKey struct{}

// LimitToRun returns a context in which a request can use only the run with this id, and whether the endpoint supports
// that limit.
func LimitToRun(ctx context.Context, endpoint, run string) (_ context.Context, ok bool) {
	return context.WithValue(ctx, ownRunKey{}, run), slices.Contains(ownRunEndpoints, endpoint)
}

// checkOwnRun denies access to a run or trace if the request is limited to another run.
func checkOwnRun(ctx context.Context, id string) error {
	if own := ownRun(ctx); own != "" && id != own {
		return failf(codeDenied, "%s", OwnRunOnly)
	}
	return nil
}

// ownRun returns the id of the run to which a request is limited, or "".
func ownRun(ctx context.Context) string {
	id, _ := ctx.Value(ownRunKey{}).(string)
	return id
}

// checkOwnModel is checkOwnRun for a logged model, which is nil if it does not exist.
func checkOwnModel(ctx context.Context, m *loggedModel) error {
	if m == nil {
		return checkOwnRun(ctx, "")
	}
	return checkOwnRun(ctx, ParseID(m.Run))
}

// ownExperiment returns the experiment of the step's run, under the name that the script expects.
func (s *Service) ownExperiment(ctx context.Context, name string) (wireExperiment, error) {
	run, err := s.run(ctx, runRef{ID: ownRun(ctx)})
	if err != nil {
		return wireExperiment{}, err
	}
	all, err := s.experiments.all(ctx)
	e := experiment{Names: []string{cmp.Or(name, run.Workflow)}}
	return e.toWire(experimentOf(run.Workflow, all)), err
}

// reopenOwnRun responds to a request for a new run with the step's run. Nested runs would mix their metrics, and are denied.
func (s *Service) reopenOwnRun(ctx context.Context, req *createRun) (any, error) {
	log := new(weirv1.RunLog)
	addTags(log, req.Tags)
	if log.Tags[parentTag] != "" {
		return nil, failf(codeDenied, "%s", OwnRunOnly)
	}
	if req.Name != "" {
		log.Name = &req.Name
	}
	own := runRef{ID: ownRun(ctx)}
	if _, err := s.changeRun(ctx, own, log); err != nil {
		return nil, err
	}
	return s.getRun(ctx, &own)
}
