// Package deploy interprets the record of a deployment: its versions, its settings, and the processes that it needs.
package deploy

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/notify"
)

// CurrentVersion returns the current version of a deployment, or nil.
func CurrentVersion(d *weirv1.Deployment) *weirv1.ServedVersion {
	if d.GetVersion() == 0 {
		return nil
	}
	return &weirv1.ServedVersion{
		Model: d.Model, Version: d.Version, Prefix: d.Prefix, Digest: d.Digest, Runtime: d.Runtime, Point: d.Point, Layout: proto.CloneOf(d.Layout),
		Image: d.Image,
	}
}

// DesiredVersion returns the version that a deployment's processes should load: the pending one, or else the current
// one.
func DesiredVersion(d *weirv1.Deployment) *weirv1.ServedVersion {
	if next := d.Next.GetVersion(); next != nil {
		return next
	}
	return CurrentVersion(d)
}

// SameVersion reports whether two versions have the same model, number and digest.
func SameVersion(a, b *weirv1.ServedVersion) bool {
	return a.GetModel() == b.GetModel() && a.GetVersion() == b.GetVersion() && a.GetDigest() == b.GetDigest()
}

// MatchesOutcome reports whether a load result is about a version, which may be nil.
func MatchesOutcome(version *weirv1.ServedVersion, outcome *weirv1.Serving) bool {
	return version != nil && version.Version == outcome.Version && version.Digest == outcome.Digest
}

// VersionsOf returns the versions that a deployment needs: current, pending, candidate and previous. Some may be nil.
func VersionsOf(d *weirv1.Deployment) []*weirv1.ServedVersion {
	versions := []*weirv1.ServedVersion{CurrentVersion(d), d.Next.GetVersion(), d.Trial.GetVersion(), d.Trial.GetNext(), d.Trial.GetPrevious()}
	return append(versions, d.Earlier...)
}

// CheckpointsOf returns the checkpoints among the versions that a deployment needs.
func CheckpointsOf(d *weirv1.Deployment) (found []*weirv1.ServedVersion) {
	for _, v := range VersionsOf(d) {
		if v.GetPoint() != "" {
			found = append(found, v)
		}
	}
	return found
}

// RequiredLoads returns how many processes must load a version before it is served. A deployment with zero replicas needs
// no process to load its first version. It needs one process to load a replacement, so that a working version is never
// replaced by a version that fails to load.
func RequiredLoads(d *weirv1.Deployment, next *weirv1.Exchange) uint32 {
	if next == nil {
		return 0
	}
	if d.Version != 0 {
		return ProcessesFor(max(next.Replicas, 1), next.Shards)
	}
	return ProcessesFor(next.Replicas, next.Shards)
}

// IsLoading reports whether an exchange or rollout of a deployment is waiting for processes to load a version.
func IsLoading(d *weirv1.Deployment) bool {
	return RequiredLoads(d, d.Next) > 0 || (d.Trial != nil && (!d.Trial.Ready || d.Trial.Next != nil))
}

// PlanOf returns the plan that decides a rollout. An unparsable plan yields the zero plan, which decides nothing.
func PlanOf(rollout *weirv1.Trial) traffic.Plan {
	plan, err := traffic.ParsePlan(rollout.GetPlan())
	if err != nil {
		return traffic.Plan{}
	}
	return plan
}

// Autoscaled describes a deployment whose replica count is autoscaled.
type Autoscaled struct {
	Name                  string
	Least, Most, Replicas uint32
}

// Kinds of history notes; see weirv1.DeploymentNote.
const (
	NoteDeploying  = "deploying"
	NoteServing    = "serving"
	NoteFailed     = "failed"
	NoteRollout    = "trying"
	NoteShare      = "share"
	NoteRolledBack = "taken back"
	NoteSettings   = "settings"
	NoteLost       = "process lost"
)

// ReasonSuffix returns a reason as the end of a message, or "" if there is none.
func ReasonSuffix(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// Check asks the leader to validate a version before it is deployed.
type Check struct {
	RunID, Step string
	Attempt     uint32
	Config      workflow.DeployConfig
	// Current is the version that would be replaced, or nil if there is nothing to compare with.
	Current *weirv1.ServedVersion
	// Alias is set, instead of a run, for a deployment that follows an alias.
	Alias string
}

// ConfigOf parses the settings of a deploy step.
func ConfigOf(step *weirv1.Step) (workflow.DeployConfig, error) {
	config := workflow.DeployConfig{Replicas: workflow.Replicas{Least: 1, Most: 1}}
	if err := json.Unmarshal([]byte(step.Config), &config); err != nil {
		return config, err
	}
	config.Name = cmp.Or(config.Name, config.Model.Name)
	config.Image = step.Image
	if config.Name == "" || config.Model.Version == 0 {
		return config, errors.New("it needs a registered model version and a number of replicas")
	}
	return config, nil
}

// IsQueued reports whether a step is a deploy step that has not started.
func IsQueued(step *weirv1.Step) bool {
	return proc.IsDeploy(step) && step.State == weirv1.StepState_STEP_STATE_QUEUED
}

// IsSwitching reports whether a deploy step has committed its change and waits for the gateways. Such a step is running
// and already has its outputs. See rules.GatewayWait.
func IsSwitching(step *weirv1.Step) bool {
	return proc.IsDeploy(step) && step.State == weirv1.StepState_STEP_STATE_RUNNING && len(step.Outputs) > 0
}

// Verdicts maps the verdicts of an A/B test to the outcome and the predicate of their notifications.
var Verdicts = map[traffic.Outcome]struct{ Outcome, Predicate string }{
	traffic.Better:     {"better", "won its A/B test"},
	traffic.Worse:      {"worse", "lost its A/B test"},
	traffic.Equal:      {"equal", "is equivalent to the current version in its A/B test"},
	traffic.WrongSplit: {"sample_ratio_mismatch", "has a sample ratio mismatch in its A/B test"},
}

// alertInterval is the minimum time between two drift notifications for one version, and between notifications of
// different verdicts for one A/B test. Both drift and verdicts can change with every request.
const alertInterval = 24 * time.Hour

// IsNewAlert reports whether an alert about a deployment would be sent now. The leader proposes an alert only in that
// case (NT5).
func IsNewAlert(d *weirv1.Deployment, alert *weirv1.DeploymentCondition, now time.Time) bool {
	_, isVerdict := Verdicts[traffic.Outcome(alert.GetOutcome())]
	isCurrent := (alert.GetEvent() == notify.Drift && d.Version != 0 && alert.Subject == d.Digest) ||
		(alert.GetEvent() == notify.Rollout && isVerdict && d.Trial != nil && alert.Subject == d.Trial.Id)
	repeats := func(last *weirv1.DeploymentCondition) bool {
		return last.Event == alert.Event && last.Subject == alert.Subject &&
			(now.Sub(last.Time.AsTime()) < alertInterval || (isVerdict && last.Outcome == alert.Outcome))
	}
	return isCurrent && len(notify.Matches(d.Settings.GetNotify(), alert.Event)) > 0 && !slices.ContainsFunc(d.Settings.Alerts, repeats)
}
