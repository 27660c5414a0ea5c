package state

import (
	"encoding/json"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// The candidate of an A/B test can follow a training job (RuleLabels). The test then compares continuous training with
// the current version: it keeps its id, and therefore its arms and statistics, while checkpoints replace each other.

// candidateFollows reports whether a deployment is in an A/B test whose candidate follows a training job.
func (m *Machine) candidateFollows(d *weirv1.Deployment) bool {
	return m.Has(RuleLabels) && d.Settings.GetTraining() != "" && d.Trial.GetVersion().GetPoint() != "" && planOf(d.Trial).Test != nil
}

// advanceCandidate starts loading the next checkpoint of a following candidate. It reports whether req is one.
func (c change) advanceCandidate(d *weirv1.Deployment, req *deployRequest) bool {
	if !c.candidateFollows(d) || !d.Trial.Ready || req.config.Training != d.Settings.Training || req.config.Model.Point == d.Settings.Point {
		return false
	}
	if desired, err := req.rollout(); err != nil || desired.Plan != d.Trial.Plan || desired.By != d.Trial.By {
		return false
	}
	d.Trial.Next, d.Settings.Point = req.version(), req.config.Model.Point
	return true
}

// nextCandidateLoaded switches the candidate to its next checkpoint, or skips that if problem is not empty.
func (c change) nextCandidateLoaded(d *weirv1.Deployment, problem string) {
	t := d.Trial
	if problem == "" {
		t.Previous, t.Version = t.Version, t.Next
	} else {
		c.concludeDeploy(d, t.Next, noteFailed, problem)
	}
	t.Next, d.UpdatedAt = nil, c.timestamp()
}

// concludeFollowedTest prevents the next checkpoint from starting another test. A promoted candidate keeps following
// its job, and one that is rolled back stops.
func (c change) concludeFollowedTest(d *weirv1.Deployment, isPromoted bool) {
	var config workflow.DeployConfig
	if !c.candidateFollows(d) || json.Unmarshal([]byte(d.Settings.Config), &config) != nil {
		return
	}
	if !isPromoted {
		d.Settings.Training, d.Settings.Point, d.Settings.Config = "", "", ""
		return
	}
	config.Test, config.By = nil, ""
	encoded, _ := json.Marshal(config) // It was decoded from JSON.
	d.Settings.Config, d.Settings.Point, d.Trial.Next = string(encoded), d.Trial.Version.Point, nil
}
