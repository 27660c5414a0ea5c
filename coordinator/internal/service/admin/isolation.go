package admin

import (
	"fmt"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/schedule"
)

// maxNamedDeployments limits the deployments that a finding lists.
const maxNamedDeployments = 10

// checkDecisions fails for each node that cannot isolate the cluster's teams, until its operator has accepted that or closed it.
func (c *call) checkDecisions(nodes []*weirv1.Node) (findings []*weirv1.Examined) {
	if !ownership.HasSeveralTeams(c.Term) {
		return nil
	}
	for _, node := range nodes {
		if !schedule.NeedsDecision(node) {
			continue
		}
		text := "user code can read the data of all teams; "
		if schedule.RefusesUserCode(node) {
			text = "the node runs no user code, because it cannot isolate teams; "
		}
		text += schedule.DecisionAdvice(node.Name) + "; user-code=refuse limits it to serving"
		findings = append(findings, withSubject("node", node.Name, &weirv1.Examined{Check: "teams", State: enroll.Error, Text: text})...)
	}
	return findings
}

// checkIsolation reports whether the code of deployed models is isolated from the data of other teams. It reports nothing
// if the cluster relies on its agents' user ids for isolation, because each node reports on those itself.
func (c *call) checkIsolation() []*weirv1.Examined {
	var isolates, awaits bool
	var unconfined []string
	c.View(func(m *state.Machine) {
		isolates, awaits = m.IsolatesDeployments(), m.AwaitsIsolation()
		unconfined = m.UnconfinedDeployments()
	})
	finding := &weirv1.Examined{About: "deployments", Check: "sandbox", State: enroll.Warning}
	switch {
	case awaits:
		finding.Text = "the code of a deployed model can read the data of all teams; finish the upgrade of the coordinators and agents, " +
			"and remove retired nodes with 'weir node rm'"
	case !isolates:
		return nil
	case len(unconfined) > 0:
		names := strings.Join(unconfined[:min(len(unconfined), maxNamedDeployments)], ", ")
		if more := len(unconfined) - maxNamedDeployments; more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		finding.Text = names + ": deployed by an earlier release and not moved yet, so code in these models can read the data of all teams; " +
			"if 'weir queue' shows no wait for capacity, deploy each again"
	default:
		finding.State = enroll.OK
		finding.Text = "the code of a model in a pod reaches only the data of its team"
	}
	return []*weirv1.Examined{finding}
}
