package mlflow

import (
	"context"
	"slices"
)

// ownRunEndpoints are the only endpoints that accept a command's token. Each of them finds its run with Service.run or
// Service.checkOwner, which call checkOwnRun.
var ownRunEndpoints = []string{
	"GET 2.0/mlflow/runs/get", "POST 2.0/mlflow/runs/update", "POST 2.0/mlflow/runs/log-metric", "POST 2.0/mlflow/runs/log-parameter",
	"POST 2.0/mlflow/runs/log-batch", "POST 2.0/mlflow/runs/set-tag", "POST 2.0/mlflow/runs/delete-tag", "POST 2.0/mlflow/runs/log-inputs",
	"GET 2.0/mlflow/metrics/get-history", "GET 2.0/mlflow/artifacts/list", "GET 2.0/mlflow-artifacts/artifacts",
	"PUT 2.0/mlflow-artifacts/artifacts/{path...}", "DELETE 2.0/mlflow-artifacts/artifacts/{path...}", "GET 3.0/mlflow/server-info",
}

// OwnRunOnly is the reason given for denying a request that uses a command's token for anything but the command's own
// run.
const OwnRunOnly = "a step's MLflow token is valid only for the metrics, params, tags and artifacts of the step's run; " +
	"for anything else, pass a user's token as a secret"

type ownRunKey struct{}

// LimitToRun returns a context in which a request can use only the run with this id, and whether the endpoint supports
// that limit.
func LimitToRun(ctx context.Context, endpoint, run string) (_ context.Context, ok bool) {
	return context.WithValue(ctx, ownRunKey{}, run), slices.Contains(ownRunEndpoints, endpoint)
}

// checkOwnRun denies access to a run, logged model or trace if the request is limited to another run.
func checkOwnRun(ctx context.Context, id string) error {
	if own, isLimited := ctx.Value(ownRunKey{}).(string); isLimited && id != own {
		return failf(codeDenied, "%s", OwnRunOnly)
	}
	return nil
}
