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

// PermissionFor returns the endpoint of a request and what it requires. path is the part after "/api/". The role is
// None for an unknown endpoint.
func (s *Service) PermissionFor(method, path string) (endpoint string, permission Permission) {
	request, err := http.NewRequest(method, "/api/"+path, nil)
	if err != nil {
		return "", Permission{}
	}
	_, pattern := s.mux.Handler(request)
	endpoint = strings.Replace(pattern, " /api/", " ", 1)
	return endpoint, s.routes[endpoint].permission
}
