package admin

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/coordinator"
)

func TestRestorePrintsAQuotedCommand(t *testing.T) {
	for id, want := range map[string]string{"c1": "--storage 's3://b?a=1&b=2' --dir '/my dir'", "c2": "--dir '/my dir'"} {
		var out strings.Builder
		err := printRestoreReport(&out, coordinator.Restoring{Directory: "/my dir"}, "s3://b?a=1&b=2", &coordinator.Restored{ID: id, FromStore: true})
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("no %q in %q: %v", want, &out, err)
		}
	}
}
