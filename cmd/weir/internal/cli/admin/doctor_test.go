package admin

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestDoctorWarnsOfVersionMismatch(t *testing.T) {
	cluster := &weirv1.ShowClusterResponse{Version: "v2", Findings: []*weirv1.Finding{
		{About: "work", State: "warning", Text: "run 7 train waits: needs 8 CPU\nrun 8 train waits: needs 8 CPU"}, {About: "coordinators", State: "ok", Text: "3 coordinators"},
	}}
	if f := clusterFindings(cluster, "v2"); f[0] != (finding{"cluster", "ok", "3 coordinators"}) || f[1].Check != "work" || !strings.Contains(f[1].Detail, "\n             run 8") {
		t.Errorf("same version: got %v", f)
	}
	if f := clusterFindings(cluster, "v3")[0]; f.State != "warning" || !strings.Contains(f.Detail, "this client is v3") {
		t.Errorf("different version: got %v", f)
	}
}
