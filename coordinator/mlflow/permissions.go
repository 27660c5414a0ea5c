package mlflow

import (
	"net/http"
	"strings"

	"github.com/weir-ml/weir/internal/security/rbac"
)

// Permission is what an endpoint requires of the caller.
type Permission struct {
	Right rbac.Role
	// Creates is set if the endpoint creates a resource, which requires the role in the caller's current team.
	Creates bool
}

var (
	permRead   = Permission{Right: rbac.Viewer}
	permCreate = Permission{Right: rbac.Submitter, Creates: true}
	permWrite  = Permission{Right: rbac.Submitter}
	permManage = Permission{Right: rbac.Operator} // affects what other users see or use
)

// permissions lists every endpoint. Any other is denied.
var permissions = map[string]Permission{
	"POST 2.0/mlflow/experiments/create":                permCreate,
	"GET 2.0/mlflow/experiments/get":                    permRead,
	"GET 2.0/mlflow/experiments/get-by-name":            permRead,
	"POST 2.0/mlflow/experiments/search":                permRead,
	"GET 2.0/mlflow/experiments/search":                 permRead,
	"POST 2.0/mlflow/experiments/update":                permManage,
	"POST 2.0/mlflow/experiments/delete":                permManage,
	"POST 2.0/mlflow/experiments/restore":               permManage,
	"POST 2.0/mlflow/experiments/set-experiment-tag":    permWrite,
	"POST 2.0/mlflow/experiments/delete-experiment-tag": permWrite,
	"POST 2.0/mlflow/experiments/search-datasets":       permRead,

	"POST 2.0/mlflow/runs/create":        permCreate,
	"GET 2.0/mlflow/runs/get":            permRead,
	"POST 2.0/mlflow/runs/update":        permWrite,
	"POST 2.0/mlflow/runs/delete":        permWrite,
	"POST 2.0/mlflow/runs/restore":       permWrite,
	"POST 2.0/mlflow/runs/search":        permRead,
	"POST 2.0/mlflow/runs/log-metric":    permWrite,
	"POST 2.0/mlflow/runs/log-parameter": permWrite,
	"POST 2.0/mlflow/runs/log-batch":     permWrite,
	"POST 2.0/mlflow/runs/set-tag":       permWrite,
	"POST 2.0/mlflow/runs/delete-tag":    permWrite,
	"POST 2.0/mlflow/runs/log-inputs":    permWrite,
	"POST 2.0/mlflow/runs/outputs":       permWrite,
	"POST 2.0/mlflow/runs/log-model":     permWrite,

	"GET 2.0/mlflow/metrics/get-history":               permRead,
	"GET 2.0/mlflow/metrics/get-history-bulk-interval": permRead,
	"GET 2.0/mlflow/metrics/get-history-bulk":          permRead,

	"GET 2.0/mlflow/artifacts/list":                   permRead,
	"GET 2.0/mlflow-artifacts/artifacts":              permRead,
	"PUT 2.0/mlflow-artifacts/artifacts/{path...}":    permWrite,
	"DELETE 2.0/mlflow-artifacts/artifacts/{path...}": permWrite,
	"GET 3.0/mlflow/server-info":                      permRead,

	"POST 2.0/mlflow/logged-models":                                 permCreate,
	"POST 2.0/mlflow/logged-models/search":                          permRead,
	"GET 2.0/mlflow/logged-models/{model_id}":                       permRead,
	"PATCH 2.0/mlflow/logged-models/{model_id}":                     permWrite,
	"DELETE 2.0/mlflow/logged-models/{model_id}":                    permWrite,
	"POST 2.0/mlflow/logged-models/{model_id}/params":               permWrite,
	"PATCH 2.0/mlflow/logged-models/{model_id}/tags":                permWrite,
	"DELETE 2.0/mlflow/logged-models/{model_id}/tags/{tag_key}":     permWrite,
	"GET 2.0/mlflow/logged-models/{model_id}/artifacts/directories": permRead,

	"POST 2.0/mlflow/registered-models/create":              permCreate,
	"POST 2.0/mlflow/registered-models/rename":              permManage,
	"PATCH 2.0/mlflow/registered-models/update":             permWrite,
	"DELETE 2.0/mlflow/registered-models/delete":            permManage,
	"GET 2.0/mlflow/registered-models/get":                  permRead,
	"GET 2.0/mlflow/registered-models/search":               permRead,
	"POST 2.0/mlflow/registered-models/get-latest-versions": permRead,
	"GET 2.0/mlflow/registered-models/get-latest-versions":  permRead,
	"POST 2.0/mlflow/registered-models/set-tag":             permWrite,
	"DELETE 2.0/mlflow/registered-models/delete-tag":        permWrite,
	"POST 2.0/mlflow/registered-models/alias":               permManage,
	"DELETE 2.0/mlflow/registered-models/alias":             permManage,
	"GET 2.0/mlflow/registered-models/alias":                permRead,
	"POST 2.0/mlflow/model-versions/create":                 permCreate,
	"PATCH 2.0/mlflow/model-versions/update":                permWrite,
	"POST 2.0/mlflow/model-versions/transition-stage":       permManage,
	"DELETE 2.0/mlflow/model-versions/delete":               permManage,
	"GET 2.0/mlflow/model-versions/get":                     permRead,
	"GET 2.0/mlflow/model-versions/search":                  permRead,
	"GET 2.0/mlflow/model-versions/get-download-uri":        permRead,
	"POST 2.0/mlflow/model-versions/set-tag":                permWrite,
	"DELETE 2.0/mlflow/model-versions/delete-tag":           permWrite,

	"POST 3.0/mlflow/traces":             permWrite,
	"GET 3.0/mlflow/traces/{trace_id}":   permRead,
	"POST 3.0/mlflow/traces/search":      permRead,
	"POST 2.0/mlflow/traces/link-to-run": permWrite,
}

// PermissionFor returns the endpoint of a request and what it requires. path is the part after "/api/". The role is
// None for an unknown endpoint.
func (s *Service) PermissionFor(method, path string) (endpoint string, permission Permission) {
	request, err := http.NewRequest(method, "/api/"+path, nil)
	if err != nil {
		return "", Permission{}
	}
	_, pattern := s.mux.Handler(request)
	endpoint = strings.Replace(pattern, " /api/", " ", 1)
	return endpoint, permissions[endpoint]
}
