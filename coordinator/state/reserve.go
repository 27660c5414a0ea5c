package state

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
)

// releasedReservation is what the first release kept for a replica, in thousandths of a core, if the step did not say.
const releasedReservation = 250

// Deployer is the step that made a deployment what it is.
type Deployer struct {
	Deployment string
	Resources  *weirv1.Resources
	Run        *weirv1.Run
	Step       string
}

// PossiblyIdle returns the deployments that keep as much CPU from others as the first release gave to those whose steps do not say. A spec
// may state the same amount, so whoever asks has to read it; stated says of which deployments of which runs that is known.
func (m *Machine) PossiblyIdle(stated func(runID, deployment string) bool) []Deployer {
	var found []Deployer
	for _, o := range m.fresh().servers {
		deployment := o.deployment
		if deployment.Resources.GetCpuMillis() != releasedReservation || stated(deployment.RunId, deployment.Name) {
			continue
		}
		run := m.run(deployment.RunId)
		for _, step := range run.GetSteps() {
			if !deploys(step) {
				continue
			}
			if config, err := deployConfig(step); err == nil && config.Name == deployment.Name {
				found = append(found, Deployer{deployment.Name, proto.CloneOf(deployment.Resources), proto.CloneOf(run), step.Name})
			}
		}
	}
	return found
}

// reserve changes what the replicas of a deployment keep from others, now and from now on.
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
		if err := c.roomToGrow(deployment, r.Resources); err != nil {
			return err
		}
	}
	deployment.Resources = r.Resources
	for _, task := range deployment.Tasks {
		task.Resources = proto.CloneOf(r.Resources)
	}
	return nil
}
