package mlflow

import (
	"context"
	"net/http"
)

// endpoints returns all handlers, keyed by method and path after "/api/".
func (s *Service) endpoints() map[string]endpoint {
	e := map[string]endpoint{
		"POST 2.0/mlflow/experiments/create":                handler(s.createExperiment),
		"GET 2.0/mlflow/experiments/get":                    handler(s.getExperiment),
		"GET 2.0/mlflow/experiments/get-by-name":            handler(s.getExperimentByName),
		"POST 2.0/mlflow/experiments/search":                handler(s.searchExperiments),
		"GET 2.0/mlflow/experiments/search":                 handler(s.searchExperiments),
		"POST 2.0/mlflow/experiments/update":                handler(s.renameExperiment),
		"POST 2.0/mlflow/experiments/delete":                handler(s.deleteExperiment),
		"POST 2.0/mlflow/experiments/restore":               handler(s.restoreExperiment),
		"POST 2.0/mlflow/experiments/set-experiment-tag":    handler(s.setExperimentTag),
		"POST 2.0/mlflow/experiments/delete-experiment-tag": handler(s.deleteExperimentTag),
		"POST 2.0/mlflow/experiments/search-datasets":       handler(s.searchData),

		"POST 2.0/mlflow/runs/create":        handler(s.createRun),
		"GET 2.0/mlflow/runs/get":            handler(s.getRun),
		"POST 2.0/mlflow/runs/update":        handler(s.updateRun),
		"POST 2.0/mlflow/runs/delete":        handler(s.deleteRun),
		"POST 2.0/mlflow/runs/restore":       handler(s.restoreRun),
		"POST 2.0/mlflow/runs/search":        handler(s.searchRuns),
		"POST 2.0/mlflow/runs/log-metric":    handler(s.logMetric),
		"POST 2.0/mlflow/runs/log-parameter": handler(s.logParam),
		"POST 2.0/mlflow/runs/log-batch":     handler(s.logBatch),
		"POST 2.0/mlflow/runs/set-tag":       handler(s.setTag),
		"POST 2.0/mlflow/runs/delete-tag":    handler(s.deleteTag),
		"POST 2.0/mlflow/runs/log-inputs":    handler(s.logInputs),
		"POST 2.0/mlflow/runs/outputs":       handler(s.logOutputs),
		"POST 2.0/mlflow/runs/log-model":     handler(s.logModel),

		"GET 2.0/mlflow/metrics/get-history":               handler(s.getHistory),
		"GET 2.0/mlflow/metrics/get-history-bulk-interval": handler(s.getHistories),
		"GET 2.0/mlflow/metrics/get-history-bulk":          handler(s.getHistories),

		"GET 2.0/mlflow/artifacts/list": handler(s.listRunFiles),
		// These manage artifact paths. The proxy transfers the content.
		"GET 2.0/mlflow-artifacts/artifacts":           handler(s.listFiles),
		"PUT 2.0/mlflow-artifacts/artifacts/{path...}": s.putFile,
		"DELETE 2.0/mlflow-artifacts/artifacts/{path...}": func(_ http.ResponseWriter, r *http.Request) (any, error) {
			return emptyResponse{}, s.deleteFiles(r.Context(), r.PathValue("path"))
		},
		"GET 3.0/mlflow/server-info": handler(s.serverInfo),
	}
	s.modelEndpoints(e)
	s.registryEndpoints(e)
	s.traceEndpoints(e)
	return e
}

// serverInfo reports the capabilities of the server.
func (s *Service) serverInfo(context.Context, *emptyResponse) (any, error) {
	return map[string]any{"store_type": "WeirStore", "artifact_serving_enabled": true, "workspaces_enabled": false}, nil
}
