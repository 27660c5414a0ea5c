package stateview

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// FollowerUpdates returns a check for each deployment whose followed alias has moved, or whose followed training job
// has a new checkpoint. Deployments in an A/B test are skipped until it ends; hasMore reports whether any were.
func FollowerUpdates(m *state.Machine) (checks []deploy.Check, hasMore bool) {
	for _, d := range m.VisibleDeployments() {
		if d.Settings.GetTraining() != "" {
			if check := checkpointUpdate(m, d); check != nil {
				followerSettings(m, &check.Config)
				checks = append(checks, *check)
			}
			continue
		}
		if d.Settings.GetFollow() == "" {
			continue
		}
		check := deploy.Check{Alias: d.Settings.Follow}
		if json.Unmarshal([]byte(d.Settings.Config), &check.Config) != nil {
			continue
		}
		use, err := m.Find(access.KindModel, workflow.Name{Base: check.Config.Model.Name, Version: check.Alias})
		if err != nil || use.Version == d.Settings.Followed || json.Unmarshal([]byte(use.Value), &check.Config.Model) != nil {
			continue
		}
		if d.Trial.GetReady() && deploy.PlanOf(d.Trial).Test != nil {
			hasMore = true
			continue
		}
		followerSettings(m, &check.Config)
		check.Current = m.ReplacedVersion(&check.Config)
		checks = append(checks, check)
	}
	return checks, hasMore
}

// followerSettings makes an automatic deploy keep all settings, so that it does not undo a later `deployment scale`.
func followerSettings(m *state.Machine, config *workflow.DeployConfig) {
	config.Keep, config.Drift = workflow.UnnamedSettings("{}"), nil
	m.KeepSettings(config)
	if d := m.DeploymentByName(cmp.Or(config.Name, config.Model.Name)); d.GetShards() > 0 {
		config.Shards = max(config.Shards, int(d.Shards)) // The table may have outgrown the setting.
	}
}

// checkpointUpdate returns the check for the next checkpoint that a following deployment should serve, or nil. Only one
// checkpoint loads at a time, so some are skipped if the job produces them faster.
func checkpointUpdate(m *state.Machine, d *weirv1.Deployment) *deploy.Check {
	isBusy := d.Trial != nil && !(m.CandidateFollows(d) && d.Trial.Ready && d.Trial.Next == nil)
	if d.Next != nil || isBusy {
		return nil
	}
	config, ok := followedConfig(d)
	if !ok {
		return nil
	}
	check := deploy.Check{Config: config}
	limit, _ := holdLimit(m, &config)
	found, ok := m.CheckpointUpTo(d.Settings.Training, config.Model.Name, limit)
	if !ok || found.Version == 0 || found.Point == d.Settings.Point || keepsNewer(m, d, found) {
		return nil
	}
	check.Config.Model = found
	check.Current = m.ReplacedVersion(&check.Config)
	return &check
}

// followedConfig returns the settings with which a deployment loads the next version from the training job that it
// follows.
func followedConfig(d *weirv1.Deployment) (config workflow.DeployConfig, ok bool) {
	ok = json.Unmarshal([]byte(d.Settings.GetConfig()), &config) == nil
	return config, ok
}

// keepsNewer reports whether a deployment should keep serving a checkpoint that its job has rolled back from. In sync
// mode the job recomputes identical parameters, so the checkpoint stays until the job passes it.
func keepsNewer(m *state.Machine, d *weirv1.Deployment, found model.Exported) bool {
	_, step, err := m.FindTraining(d.Settings.Training)
	var config struct{ Mode string }
	isUnfinished := err == nil && !workflow.StepEnded(step.State)
	if !isUnfinished || json.Unmarshal([]byte(step.Config), &config) != nil || cmp.Or(config.Mode, workflow.ModeSync) != workflow.ModeSync {
		return false
	}
	current, isPoint := model.ParsePoint(d.Point)
	if m.CandidateFollows(d) {
		current, isPoint = model.ParsePoint(d.Trial.Version.Point)
	}
	now, _ := model.ParsePoint(found.Point)
	return isPoint && current.Run == now.Run && current.Step == now.Step && found.Version <= current.Version &&
		!mayHaveRemovedSegments(step, current)
}

// mayHaveRemovedSegments reports whether a checkpoint of a step predates the last removal of a segment.
func mayHaveRemovedSegments(step *weirv1.Step, p model.Point) bool {
	return p.Lineage < step.Stream.GetCleanLineage()
}

// AcceptSpikes returns DeployConfig.AcceptedSegment for a deployment that starts to follow a training job now.
func AcceptSpikes(m *state.Machine, trainingID string) (uint64, error) {
	run, step, err := m.FindTraining(trainingID)
	if err != nil || !workflow.MayReadStream(run, step) {
		return 0, errors.New("hold_on_spike: it applies only to a training job that reads a stream; remove the setting")
	}
	return rules.Last(step.Stream.GetSpikes()).GetLastSegment(), nil
}

// StreamOf returns the stream of a training job, or nil. The caller must not modify it.
func StreamOf(m *state.Machine, trainingID string) *weirv1.Stream {
	_, step, _ := m.FindTraining(trainingID) // A missing step has no stream.
	return step.GetStream()
}

// holdLimit returns the newest version that a deployment with these settings may load from the job that it follows, and
// the loss spike that blocks newer versions, if any.
func holdLimit(m *state.Machine, config *workflow.DeployConfig) (version uint64, spike *weirv1.SegmentLoss) {
	s := StreamOf(m, config.Training)
	if !config.HoldOnSpike || s == nil {
		return math.MaxUint64, nil
	}
	if i := slices.IndexFunc(s.Spikes, func(spike *weirv1.SegmentLoss) bool { return spike.LastSegment > config.AcceptedSegment }); i >= 0 {
		return s.Spikes[i].Version, s.Spikes[i]
	}
	return s.ScoredVersion, nil
}

// HoldReason explains why a deployment loads no further checkpoints of the job that it follows, or returns "".
func HoldReason(m *state.Machine, d *weirv1.Deployment) string {
	config, ok := followedConfig(d)
	if _, spike := holdLimit(m, &config); ok && spike != nil {
		run, _, _ := m.FindTraining(config.Training) // Cannot fail: holdLimit found the stream of this job.
		command := fmt.Sprint("weir run retry ", run.Number)
		spikes := StreamOf(m, config.Training).Spikes
		for _, later := range spikes[slices.Index(spikes, spike):] {
			command += fmt.Sprint(" --without ", later.FirstSegment)
		}
		return fmt.Sprintf("It holds this checkpoint because of a loss spike in segment %d; remove the data with '%s', or deploy again to accept it.",
			spike.FirstSegment, command)
	}
	return ""
}
