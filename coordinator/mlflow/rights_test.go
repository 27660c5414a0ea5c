package mlflow

import (
	"net/http"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/rbac"
)

func TestEveryEndpointSaysWhatItTakes(t *testing.T) {
	s := New(nil, blob.Store(nil), rbac.DefaultTeam)
	for pattern := range s.endpoints() {
		need, known := needs[pattern]
		if !known || need.Right < rbac.Viewer {
			t.Errorf("%s is in no line of the table: nobody may call it", pattern)
		}
		method, path, _ := strings.Cut(pattern, " ")
		if method == http.MethodGet && need != looks {
			t.Errorf("%s takes %+v to look", pattern, need)
		}
		path = strings.NewReplacer("{path...}", "a/b", "{model_id}", "m", "{tag_key}", "k", "{trace_id}", "t").Replace(path)
		if endpoint, found := s.Needs(method, path); endpoint != pattern || found != need {
			t.Errorf("%s %s takes %+v by %q, the table says %+v", method, path, found, endpoint, need)
		}
	}
	for pattern := range needs {
		if s.endpoints()[pattern] == nil {
			t.Errorf("nothing answers %s", pattern)
		}
	}
	for _, path := range []string{"2.0/mlflow/users/create", "", "%zz"} {
		if _, need := s.Needs(http.MethodPost, path); need.Right != rbac.None {
			t.Errorf("%q takes %+v", path, need)
		}
	}
}
