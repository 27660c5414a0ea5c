package state

import (
	"encoding/json"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// A deployment can follow a training: each checkpoint takes the place of the one before, like a new version and by the same entries. The
// last one stays when the training has ended, or the best one if it hands on that.

// Freshest returns the checkpoint with which a deployment shall answer that follows a training, under the name of a model. Its version is 0
// if there is none yet. ok is false if the state does not know the training any more.
func (m *Machine) Freshest(training, name string) (found model.Exported, ok bool) {
	found.Name = name
	run, step, err := m.training(training)
	if err != nil {
		return found, false
	}
	var newest *weirv1.Checkpoint
	for _, c := range m.state.Checkpoints {
		if c.Training == training {
			newest = c
		}
	}
	if given := handedOn(step); given != "" {
		for _, c := range m.state.Checkpoints {
			if c.Manifest == given {
				newest = c
			}
		}
	}
	if newest == nil {
		return found, true
	}
	p := model.Point{Run: run.Number, Lineage: newest.Lineage, Version: newest.Version}
	for _, other := range run.Steps {
		if workflow.TraitsOf(other.Operator).BuiltInLoop() && other.Name != step.Name {
			p.Step = step.Name
		}
	}
	found.Version, found.Digest, found.Point = newest.Version, newest.ModelDigest, p.String()
	found.Prefix = model.TrainingFolder(run.Number, step.Name, newest.Lineage)
	return found, true
}

// handedOn returns the manifest of the model that a training has ended with, or "".
func handedOn(step *weirv1.Step) string {
	var trained model.Trained
	if step.State != weirv1.StepState_STEP_STATE_SUCCEEDED || json.Unmarshal([]byte(step.Outputs["model"]), &trained) != nil {
		return ""
	}
	return trained.Checkpoint
}

// fresher returns what a deployment that follows a training shall answer with next, or nil. One checkpoint comes after the other: if a
// training is quicker than those who load them, some are left out.
func (m *Machine) fresher(d *weirv1.Deployment) *Question {
	var q Question
	if d.Next != nil || d.Trial != nil || json.Unmarshal([]byte(d.Settings.Config), &q.Config) != nil {
		return nil
	}
	found, ok := m.Freshest(d.Settings.Training, q.Config.Model.Name)
	if !ok || found.Version == 0 || found.Point == d.Settings.Point || m.keepsNewer(d, found) {
		return nil
	}
	q.Config.Model = found
	q.Before = m.Replaces(&q.Config)
	return &q
}

// keepsNewer reports whether a deployment has newer values than a training that went back. In the mode sync it computes the same ones again,
// so they stay until it has passed them.
func (m *Machine) keepsNewer(d *weirv1.Deployment, found model.Exported) bool {
	_, step, err := m.training(d.Settings.Training)
	var config struct{ Mode string }
	if err != nil || workflow.StepEnded(step.State) || json.Unmarshal([]byte(step.Config), &config) != nil || config.Mode != "" && config.Mode != workflow.ModeSync {
		return false
	}
	before, isPoint := model.ParsePoint(d.Point)
	now, _ := model.ParsePoint(found.Point)
	return isPoint && before.Run == now.Run && before.Step == now.Step && found.Version <= before.Version
}

// checkpointsOf returns the checkpoints that a deployment needs: what answers or will, and the one before.
func checkpointsOf(d *weirv1.Deployment) (found []*weirv1.ServedVersion) {
	versions := []*weirv1.ServedVersion{answering(d), d.Next.GetVersion(), d.Trial.GetVersion()}
	for _, v := range append(versions, d.Earlier...) {
		if v.GetPoint() != "" {
			found = append(found, v)
		}
	}
	return found
}

// answeringCheckpoints returns the versions of a training whose checkpoints deployments need.
func (m *Machine) answeringCheckpoints(training string) map[uint64]bool {
	found := make(map[uint64]bool)
	for o := range m.fresh().followers {
		for _, v := range checkpointsOf(o.deployment) {
			for _, c := range m.state.Checkpoints {
				if c.Training == training && c.Version == v.Version && c.ModelDigest == v.Digest {
					found[c.Version] = true
				}
			}
		}
	}
	return found
}

// concernsFollowers reports whether a deployment may have to follow its training after an entry.
func (m *Machine) concernsFollowers(changes Changes) bool {
	for o := range m.lookup.followers {
		run, _, _ := strings.Cut(o.deployment.Settings.GetTraining(), "/")
		if run != "" && (changes.Runs[run] || changes.Deployments[o.deployment.Name]) {
			return true
		}
	}
	return false
}
