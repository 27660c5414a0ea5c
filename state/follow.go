package state

import (
	"encoding/json"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// A deployment can follow a training job. Each new checkpoint then replaces the previous one through the same entries
// as a new model version. When the job finishes, the deployment keeps the checkpoint that the job outputs: the last or
// the best.

// CheckpointUpTo returns the checkpoint that a deployment should serve when it follows a training job, considering only
// versions up to limit. The checkpoint is returned as a model with the given name, whose version is 0 if there is no
// checkpoint yet. ok is false if the job is no longer in the state.
func (m *Machine) CheckpointUpTo(trainingID, name string, limit uint64) (found model.Exported, ok bool) {
	found.Name = name
	run, step, err := m.FindTraining(trainingID)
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

// servedCheckpoints returns the versions of a training job whose checkpoints are needed by deployments.
func (m *Machine) servedCheckpoints(trainingID string) map[uint64]bool {
	found := make(map[uint64]bool)
	for o := range m.currentIndex().followers {
		for _, v := range deploy.CheckpointsOf(o.deployment) {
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

// The candidate of an A/B test can follow a training job (rules.Labels). The test then compares continuous training with
// the current version: it keeps its id, and therefore its arms and statistics, while checkpoints replace each other.

// CandidateFollows reports whether a deployment is in an A/B test whose candidate follows a training job.
func (m *Machine) CandidateFollows(d *weirv1.Deployment) bool {
	return m.Has(rules.Labels) && d.Settings.GetTraining() != "" && d.Trial.GetVersion().GetPoint() != "" && deploy.PlanOf(d.Trial).Test != nil
}

// advanceCandidate starts loading the next checkpoint of a candidate that follows a training job. It reports whether req
// is a request for that checkpoint.
func (c change) advanceCandidate(d *weirv1.Deployment, req *deployRequest) bool {
	if !c.CandidateFollows(d) || !d.Trial.Ready || req.config.Training != d.Settings.Training || req.config.Model.Point == d.Settings.Point {
		return false
	}
	if desired, err := req.rollout(); err != nil || desired.Plan != d.Trial.Plan || desired.By != d.Trial.By {
		return false
	}
	d.Trial.Next, d.Settings.Point = req.version(), req.config.Model.Point
	return true
}

// nextCandidateLoaded switches the candidate to its next checkpoint, or skips that checkpoint if problem is not empty.
func (c change) nextCandidateLoaded(d *weirv1.Deployment, problem string) {
	t := d.Trial
	if problem == "" {
		t.Previous, t.Version = t.Version, t.Next
	} else {
		c.concludeDeploy(d, t.Next, deploy.NoteFailed, problem)
	}
	t.Next, d.UpdatedAt = nil, c.timestamp()
}

// concludeFollowedTest prevents the next checkpoint from starting another test. A promoted candidate keeps following its
// training job. A candidate that is rolled back stops following it.
func (c change) concludeFollowedTest(d *weirv1.Deployment, isPromoted bool) {
	var config workflow.DeployConfig
	if !c.CandidateFollows(d) || json.Unmarshal([]byte(d.Settings.Config), &config) != nil {
		return
	}
	if !isPromoted {
		d.Settings.Training, d.Settings.Point, d.Settings.Config = "", "", ""
		return
	}
	config.Test, config.By = nil, ""
	encoded, _ := json.Marshal(config) // It was decoded from JSON.
	d.Settings.Config = string(encoded)
	d.Settings.Point = d.Trial.Version.Point
	d.Trial.Next = nil
}
