package mlflow

import (
	"net/http"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/rbac"
)

func TestEveryEndpointHasPermission(t *testing.T) {
	s := New(nil, blob.Store(nil), rbac.DefaultTeam)
	for pattern, route := range s.endpoints() {
		permission := route.permission
		if permission.Right < rbac.Viewer {
			t.Errorf("%s requires no role", pattern)
		}
		if route.serve == nil {
			t.Errorf("%s has no handler", pattern)
		}
		method, path, _ := strings.Cut(pattern, " ")
		if method == http.MethodGet && permission != permRead {
			t.Errorf("%s is read-only but requires %+v", pattern, permission)
		}
		path = strings.NewReplacer("{path...}", "a/b", "{model_id}", "m", "{tag_key}", "k", "{trace_id}", "t").Replace(path)
		if endpoint, found := s.PermissionFor(method, path); endpoint != pattern || found != permission {
			t.Errorf("%s %s requires %+v via %q, want %+v", method, path, found, endpoint, permission)
		}
	}
	for _, path := range []string{"2.0/mlflow/users/create", "", "%zz"} {
		if _, permission := s.PermissionFor(http.MethodPost, path); permission.Right != rbac.None {
			t.Errorf("%q requires %+v, want none", path, permission)
		}
	}
}
