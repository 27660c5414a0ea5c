package state

import (
	"encoding/json"
	"math"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// A deployment can follow a training job. Each new checkpoint then replaces the previous one through the same entries
// as a new model version. When the job finishes, the deployment keeps the checkpoint that the job outputs: the last or
// the best.

// LatestCheckpoint returns, as a model with the given name, the checkpoint that a deployment following a training job
// should serve. Its version is 0 if there is no checkpoint yet. ok is false if the job is no longer in the state.
func (m *Machine) LatestCheckpoint(trainingID, name string) (found model.Exported, ok bool) {
	return m.checkpointUpTo(trainingID, name, math.MaxUint64)
}

// checkpointUpTo is LatestCheckpoint for the checkpoints up to a version.
func (m *Machine) checkpointUpTo(trainingID, name string, limit uint64) (found model.Exported, ok bool) {
	found.Name = name
	run, step, err := m.findTraining(trainingID)
	if err != nil {
		return found, false
	}
	var newest *weirv1.Checkpoint
	for _, c := range m.state.Checkpoints {
		if c.Training == trainingID && c.Version <= limit {
			newest = c
		}
	}
	if manifest := outputManifest(step); manifest != "" {
		for _, c := range m.state.Checkpoints {
			if c.Manifest == manifest && c.Version <= limit {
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

// outputManifest returns the manifest of the model that a succeeded training job outputs, or "".
func outputManifest(step *weirv1.Step) string {
	var trained model.Trained
	if step.State != weirv1.StepState_STEP_STATE_SUCCEEDED || json.Unmarshal([]byte(step.Outputs["model"]), &trained) != nil {
		return ""
	}
	return trained.Checkpoint
}

// checkpointUpdate returns the check for the next checkpoint that a following deployment should serve, or nil. Only one
// checkpoint loads at a time, so some are skipped if the job produces them faster.
func (m *Machine) checkpointUpdate(d *weirv1.Deployment) *DeployCheck {
	isBusy := d.Trial != nil && !(m.candidateFollows(d) && d.Trial.Ready && d.Trial.Next == nil)
	if d.Next != nil || isBusy {
		return nil
	}
	config, ok := followedConfig(d)
	if !ok {
		return nil
	}
	check := DeployCheck{Config: config}
	limit, _ := m.holdLimit(&config)
	found, ok := m.checkpointUpTo(d.Settings.Training, config.Model.Name, limit)
	if !ok || found.Version == 0 || found.Point == d.Settings.Point || m.keepsNewer(d, found) {
		return nil
	}
	check.Config.Model = found
	check.Current = m.ReplacedVersion(&check.Config)
	return &check
}

// followedConfig returns the settings with which a deployment loads the next version of what it follows.
func followedConfig(d *weirv1.Deployment) (config workflow.DeployConfig, ok bool) {
	ok = json.Unmarshal([]byte(d.Settings.GetConfig()), &config) == nil
	return config, ok
}

// keepsNewer reports whether a deployment should keep serving a checkpoint that its job has rolled back from. In sync
// mode the job recomputes identical parameters, so the checkpoint stays until the job passes it.
func (m *Machine) keepsNewer(d *weirv1.Deployment, found model.Exported) bool {
	_, step, err := m.findTraining(d.Settings.Training)
	var config struct{ Mode string }
	if err != nil || workflow.StepEnded(step.State) || json.Unmarshal([]byte(step.Config), &config) != nil || config.Mode != "" && config.Mode != workflow.ModeSync {
		return false
	}
	current, isPoint := model.ParsePoint(d.Point)
	if m.candidateFollows(d) {
		current, isPoint = model.ParsePoint(d.Trial.Version.Point)
	}
	now, _ := model.ParsePoint(found.Point)
	return isPoint && current.Run == now.Run && current.Step == now.Step && found.Version <= current.Version &&
		!mayHaveRemovedSegments(step, current)
}

// checkpointsOf returns the checkpoints that a deployment needs: current, pending, candidate and previous.
func checkpointsOf(d *weirv1.Deployment) (found []*weirv1.ServedVersion) {
	versions := []*weirv1.ServedVersion{servingVersion(d), d.Next.GetVersion(), d.Trial.GetVersion(), d.Trial.GetNext(), d.Trial.GetPrevious()}
	for _, v := range append(versions, d.Earlier...) {
		if v.GetPoint() != "" {
			found = append(found, v)
		}
	}
	return found
}

// servedCheckpoints returns the versions of a training job whose checkpoints are needed by deployments.
func (m *Machine) servedCheckpoints(trainingID string) map[uint64]bool {
	found := make(map[uint64]bool)
	for o := range m.currentIndex().followers {
		for _, v := range checkpointsOf(o.deployment) {
			for _, c := range m.state.Checkpoints {
				if c.Training == trainingID && c.Version == v.Version && c.ModelDigest == v.Digest {
					found[c.Version] = true
				}
			}
		}
	}
	return found
}

// concernsFollowers reports whether an entry touched a deployment that follows a training job, or the run of that job.
func (m *Machine) concernsFollowers(changes Changes) bool {
	for o := range m.lookup.followers {
		run, _, _ := strings.Cut(o.deployment.Settings.GetTraining(), "/")
		if run != "" && (changes.Runs[run] || changes.Deployments[o.deployment.Name]) {
			return true
		}
	}
	return false
}
