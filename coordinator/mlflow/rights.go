package mlflow

import (
	"net/http"
	"strings"

	"github.com/weir-ml/weir/internal/security/rbac"
)

// Need is what an endpoint takes.
type Need struct {
	Right rbac.Right
	// Makes is set where something new comes of it, which belongs to the team for which the caller works.
	Makes bool
}

var (
	looks   = Need{Right: rbac.Viewer}
	makes   = Need{Right: rbac.Submitter, Makes: true}
	changes = Need{Right: rbac.Submitter}
	decides = Need{Right: rbac.Operator} // which model others use
)

// needs has every endpoint. What is not here is denied.
var needs = map[string]Need{
	"POST 2.0/mlflow/experiments/create":                makes,
	"GET 2.0/mlflow/experiments/get":                    looks,
	"GET 2.0/mlflow/experiments/get-by-name":            looks,
	"POST 2.0/mlflow/experiments/search":                looks,
	"GET 2.0/mlflow/experiments/search":                 looks,
	"POST 2.0/mlflow/experiments/update":                decides,
	"POST 2.0/mlflow/experiments/delete":                decides,
	"POST 2.0/mlflow/experiments/restore":               decides,
	"POST 2.0/mlflow/experiments/set-experiment-tag":    changes,
	"POST 2.0/mlflow/experiments/delete-experiment-tag": changes,
	"POST 2.0/mlflow/experiments/search-datasets":       looks,

	"POST 2.0/mlflow/runs/create":        makes,
	"GET 2.0/mlflow/runs/get":            looks,
	"POST 2.0/mlflow/runs/update":        changes,
	"POST 2.0/mlflow/runs/delete":        changes,
	"POST 2.0/mlflow/runs/restore":       changes,
	"POST 2.0/mlflow/runs/search":        looks,
	"POST 2.0/mlflow/runs/log-metric":    changes,
	"POST 2.0/mlflow/runs/log-parameter": changes,
	"POST 2.0/mlflow/runs/log-batch":     changes,
	"POST 2.0/mlflow/runs/set-tag":       changes,
	"POST 2.0/mlflow/runs/delete-tag":    changes,
	"POST 2.0/mlflow/runs/log-inputs":    changes,
	"POST 2.0/mlflow/runs/outputs":       changes,
	"POST 2.0/mlflow/runs/log-model":     changes,

	"GET 2.0/mlflow/metrics/get-history":               looks,
	"GET 2.0/mlflow/metrics/get-history-bulk-interval": looks,
	"GET 2.0/mlflow/metrics/get-history-bulk":          looks,

	"GET 2.0/mlflow/artifacts/list":                   looks,
	"GET 2.0/mlflow-artifacts/artifacts":              looks,
	"PUT 2.0/mlflow-artifacts/artifacts/{path...}":    changes,
	"DELETE 2.0/mlflow-artifacts/artifacts/{path...}": changes,
	"GET 3.0/mlflow/server-info":                      looks,

	"POST 2.0/mlflow/logged-models":                                 makes,
	"POST 2.0/mlflow/logged-models/search":                          looks,
	"GET 2.0/mlflow/logged-models/{model_id}":                       looks,
	"PATCH 2.0/mlflow/logged-models/{model_id}":                     changes,
	"DELETE 2.0/mlflow/logged-models/{model_id}":                    changes,
	"POST 2.0/mlflow/logged-models/{model_id}/params":               changes,
	"PATCH 2.0/mlflow/logged-models/{model_id}/tags":                changes,
	"DELETE 2.0/mlflow/logged-models/{model_id}/tags/{tag_key}":     changes,
	"GET 2.0/mlflow/logged-models/{model_id}/artifacts/directories": looks,

	"POST 2.0/mlflow/registered-models/create":              makes,
	"POST 2.0/mlflow/registered-models/rename":              decides,
	"PATCH 2.0/mlflow/registered-models/update":             changes,
	"DELETE 2.0/mlflow/registered-models/delete":            decides,
	"GET 2.0/mlflow/registered-models/get":                  looks,
	"GET 2.0/mlflow/registered-models/search":               looks,
	"POST 2.0/mlflow/registered-models/get-latest-versions": looks,
	"GET 2.0/mlflow/registered-models/get-latest-versions":  looks,
	"POST 2.0/mlflow/registered-models/set-tag":             changes,
	"DELETE 2.0/mlflow/registered-models/delete-tag":        changes,
	"POST 2.0/mlflow/registered-models/alias":               decides,
	"DELETE 2.0/mlflow/registered-models/alias":             decides,
	"GET 2.0/mlflow/registered-models/alias":                looks,
	"POST 2.0/mlflow/model-versions/create":                 makes,
	"PATCH 2.0/mlflow/model-versions/update":                changes,
	"POST 2.0/mlflow/model-versions/transition-stage":       decides,
	"DELETE 2.0/mlflow/model-versions/delete":               decides,
	"GET 2.0/mlflow/model-versions/get":                     looks,
	"GET 2.0/mlflow/model-versions/search":                  looks,
	"GET 2.0/mlflow/model-versions/get-download-uri":        looks,
	"POST 2.0/mlflow/model-versions/set-tag":                changes,
	"DELETE 2.0/mlflow/model-versions/delete-tag":           changes,

	"POST 3.0/mlflow/traces":             changes,
	"GET 3.0/mlflow/traces/{trace_id}":   looks,
	"POST 3.0/mlflow/traces/search":      looks,
	"POST 2.0/mlflow/traces/link-to-run": changes,
}

// Needs says what a request takes; path is that behind "/api/". The right is None for one that no endpoint answers.
func (s *Service) Needs(method, path string) (endpoint string, need Need) {
	request, err := http.NewRequest(method, "/api/"+path, nil)
	if err != nil {
		return "", Need{}
	}
	_, pattern := s.mux.Handler(request)
	endpoint = strings.Replace(pattern, " /api/", " ", 1)
	return endpoint, needs[endpoint]
}
