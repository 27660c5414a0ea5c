package admin

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/alarm"
	"github.com/weir-ml/weir/internal/health"
)

// alarmFindings returns the current alarms for the overview of the cluster.
func (c *call) alarmFindings() (findings []*weirv1.Finding) {
	for _, a := range c.Alarms().All {
		findings = append(findings, &weirv1.Finding{About: "alarm", State: severityOf(a), Text: c.textOf(a)})
	}
	return findings
}

// examineAlarms returns the current alarms for the diagnostics of all machines.
func (c *call) examineAlarms() (findings []*weirv1.Examined) {
	for kind, a := range c.Alarms().All {
		finding := &weirv1.Examined{About: "cluster", Check: string(kind), State: severityOf(a), Text: c.textOf(a)}
		if a.Coordinator != "" {
			finding.About = "coordinator " + a.Coordinator
		}
		findings = append(findings, finding)
	}
	return findings
}

func severityOf(a alarm.Alarm) string {
	if a.IsWarning {
		return health.Warning
	}
	return health.Error
}

func (c *call) textOf(a alarm.Alarm) string {
	if a.Detail == "" || c.Teams() != nil {
		return a.Text
	}
	return a.Text + " (" + a.Detail + ")"
}
