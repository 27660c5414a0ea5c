package agent

import (
	"errors"
	"strings"
	"testing"

	"github.com/weir-ml/weir/agent/internal/nodehealth"
	"github.com/weir-ml/weir/internal/security/enroll"
)

func TestDoctorReportsFailedProbes(t *testing.T) {
	a := new(Agent)
	a.health = nodehealth.NewMonitor(func(*nodehealth.Fault) {})
	if finding := a.diagnoseHealth(); finding.State != enroll.OK {
		t.Errorf("a healthy node: %v", finding)
	}
	a.health.SetProbes(nodehealth.Probe{Name: diskProbe, Run: func(bool) error { return errors.New("the disk is read-only") }})
	if finding := a.diagnoseHealth(); finding.State != enroll.Error || !strings.Contains(finding.Text, "read-only") {
		t.Errorf("a node with a read-only disk: %v", finding)
	}
}
