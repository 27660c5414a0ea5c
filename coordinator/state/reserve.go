package state

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
)

// legacyCPUMillis is the CPU that the first release reserved for a replica by default, in millicores.
const legacyCPUMillis = 250

// Deployer identifies the step that last configured a deployment.
type Deployer struct {
	Deployment string
	Resources  *weirv1.Resources
	Run        *weirv1.Run
	Step       string
}

// PossiblyIdle returns the deployments that reserve exactly legacyCPUMillis, and so may hold CPU that was never
// requested. A spec can also request that amount explicitly, so the caller must check it. isExplicit reports the
// deployments for which that is already known.
func (m *Machine) PossiblyIdle(isExplicit func(runID, deployment string) bool) []Deployer {
	var found []Deployer
	for _, o := range m.currentIndex().servers {
		deployment := o.deployment
		if deployment.Resources.GetCpuMillis() != legacyCPUMillis || isExplicit(deployment.RunId, deployment.Name) {
			continue
		}
		run := m.run(deployment.RunId)
		for _, step := range run.GetSteps() {
			if !isDeploy(step) {
				continue
			}
			if config, err := deployConfig(step); err == nil && config.Name == deployment.Name {
				found = append(found, Deployer{deployment.Name, proto.CloneOf(deployment.Resources), proto.CloneOf(run), step.Name})
			}
		}
	}
	return found
}

// reserve changes the resources reserved for the existing and future replicas of a deployment.
func (c change) reserve(r *weirv1.Reservation) error {
	deployment := c.deployment(r.GetDeployment())
	switch {
	case deployment == nil:
		return fmt.Errorf("%w: deployment %q", ErrNotFound, r.GetDeployment())
	case deployment.RunId != r.RunId:
		return fmt.Errorf("%w: another run deployed %s concurrently", ErrStale, deployment.Name)
	case r.Resources == nil:
		return fmt.Errorf("%w: no resources for deployment %s", ErrInvalid, deployment.Name)
	}
	if c.Has(RulePools) {
		if err := c.checkResize(deployment, r.Resources); err != nil {
			return err
		}
	}
	deployment.Resources = r.Resources
	for _, task := range deployment.Tasks {
		task.Resources = proto.CloneOf(r.Resources)
	}
	return nil
}
