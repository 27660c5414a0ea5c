package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
)

// A deploy either replaces the current version or starts a rollout of a candidate beside it. In both cases processes
// load the new version before it gets any request, and the current version keeps serving until then. The API calls a
// rollout a trial.

const (
	// maxPreviousVersions limits how far a deployment can be rolled back, and maxNotes limits its history.
	maxPreviousVersions = 10
	maxNotes            = 20
)

// deployRequest describes a version to deploy, and who requested it.
type deployRequest struct {
	config workflow.DeployConfig
	// resources is the per-process reservation that a step specifies, or nil.
	resources *weirv1.Resources
	// selector is the node selector for the processes.
	selector []*weirv1.Where
	alias    string
	user     string
	// reason is recorded in the deployment's history.
	reason string
	// run and step wait for the deploy. They are nil for a request without a run.
	run  *weirv1.Run
	step *weirv1.Step
	// revised has the step's settings as JSON if the leader has changed which of them are kept; otherwise it is empty.
	revised string
	// id and secret are used if the deploy starts a rollout.
	id     string
	secret []byte
	// layout is the order of columns and classes in which the version must serve the deployment's clients, or nil for the
	// version's own order.
	layout *weirv1.Layout
	// warning is recorded with the changed settings.
	warning string
}

func (req *deployRequest) name() string { return cmp.Or(req.config.Name, req.config.Model.Name) }

func (req *deployRequest) version() *weirv1.ServedVersion {
	m := req.config.Model
	return &weirv1.ServedVersion{
		Model: m.Name, Version: m.Version, Prefix: m.Prefix, Digest: m.Digest, Runtime: m.Runtime, Point: m.Point, Layout: proto.CloneOf(req.layout),
		Image: req.config.Image,
	}
}

// note returns a history note for this request.
func (req *deployRequest) note(kind, text string) *weirv1.DeploymentNote {
	return &weirv1.DeploymentNote{
		What: kind, Text: text, Model: req.config.Model.Name, Version: req.config.Model.Version,
		RunId: req.run.GetId(), Run: req.run.GetNumber(), User: req.user,
	}
}

// applyDeploy starts an exchange or a rollout for a request, and creates the deployment if needed.
func (c change) applyDeploy(req deployRequest) (*weirv1.Deployment, error) {
	if req.config.Model.Version == 0 && req.config.Training == "" {
		return nil, fmt.Errorf("%w: the model has no version, which answers would name: let a step export it first", rules.ErrInvalid)
	}
	if err := req.config.Plan().Validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", rules.ErrInvalid, err)
	}
	if req.run != nil && c.Has(rules.Scopes) { // The leader checks requests, but does not see every step.
		if err := c.CheckDeployedModel(req.run.Id, &req.config); err != nil {
			return nil, fmt.Errorf("%w: %w", rules.ErrInvalid, err)
		}
	}
	team, err := c.teamForNewObject(access.KindDeployment, req.name(), req.run)
	if err != nil {
		return nil, err
	}
	c.beginIsolation()
	if err := c.settleImage(&req); err != nil {
		return nil, err
	}
	version := req.version()
	d := c.deploymentFor(req.name(), team)
	c.keepSettings(d, &req)
	if c.advanceCandidate(d, &req) {
		return d, nil
	}
	if continued, err := c.continueRollout(d, &req); continued || err != nil {
		return d, err
	}
	if test := deploy.PlanOf(d.Trial).Test; test != nil && d.Trial.Ready {
		return nil, fmt.Errorf("%w: %s is in a test of version %d, which another version would spoil: "+
			"promote it or take it back first ('weir deployment show %s' says how it goes)",
			rules.ErrInvalid, d.Name, d.Trial.Version.Version, d.Name)
	}
	c.recordDeploy(d, &req)
	// Otherwise afterSwap concludes the rollout.
	if isDecided := d.Trial.GetReady() && deploy.SameVersion(d.Trial.Version, version) && !req.config.Tried(); !isDecided {
		if err := c.abortRollout(d, c.phrase(wording.Replaced, version.Version), req.user, req.run); err != nil {
			return nil, err
		}
	}
	current := deploy.CurrentVersion(d)
	if current != nil && deploy.SameVersion(current, version) && !req.config.ChangeInputs { // The leader has compared nothing.
		version.Layout = current.Layout
	}
	if d.Settings == nil {
		d.Settings = new(weirv1.DeploymentSettings)
	}
	replaces := current == nil || !req.config.Tried() || (deploy.SameVersion(current, version) && req.config.Test == nil)
	if err := c.configure(d, &req, replaces && version.Version != 0); err != nil {
		return nil, err
	}
	if version.Version == 0 {
		return d, nil // The job's first checkpoint will be deployed.
	}
	if replaces {
		d.Settings.Alias = req.alias
		c.addNote(d, req.note(deploy.NoteDeploying, req.reason))
		next := &weirv1.Exchange{
			Version: version, Replicas: uint32(req.config.Replicas.Least), Resources: req.processes(), Isolated: req.config.Isolated,
			Where: req.selector, RunId: req.run.GetId(), Step: req.step.GetName(),
		}
		if c.Has(rules.Shards) {
			next.Shards = uint32(req.config.Shards)
		}
		if r := req.config.Replicas; r.Most > r.Least {
			next.LeastReplicas = uint32(r.Least)
			next.MostReplicas = uint32(r.Most)
		}
		return d, c.startExchange(d, next)
	}
	rollout, err := req.rollout()
	if err != nil {
		return nil, err
	}
	d.Trial, rollout.Change = rollout, c.index
	c.addNote(d, req.note(deploy.NoteDeploying, c.phrase(wording.Candidate, current.Version)))
	return d, nil
}

// processes returns the requested per-process reservation, or nil if none is specified.
func (req *deployRequest) processes() *weirv1.Resources {
	if req.config.Memory == 0 {
		return req.resources
	}
	resources := proto.CloneOf(cmp.Or(req.resources, new(weirv1.Resources)))
	resources.MemoryBytes = uint64(req.config.Memory)
	return resources
}

// rollout returns the rollout that the request would start.
func (req *deployRequest) rollout() (*weirv1.Trial, error) {
	plan, err := json.Marshal(req.config.Plan())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", rules.ErrInvalid, err)
	}
	rollout := &weirv1.Trial{
		Id: req.id, Version: req.version(), Share: traffic.Share(req.config.Share()),
		Shadow: req.config.Shadow > 0, By: req.config.By, Secret: req.secret, Plan: string(plan),
	}
	if req.step != nil {
		rollout.Waiting = req.run.Id + "/" + req.step.Name
		rollout.UntilDecided = req.config.AwaitDecision
	}
	return rollout, nil
}

// continueRollout reports whether the deployment already has the requested rollout. If so, the rollout continues with
// the statistics collected so far, and the request's step waits for it.
func (c change) continueRollout(d *weirv1.Deployment, req *deployRequest) (bool, error) {
	current := d.Trial
	if current == nil || current.Waiting != "" || !req.config.Tried() || !deploy.SameVersion(current.Version, req.version()) {
		return false, nil
	}
	desired, err := req.rollout()
	if err != nil {
		return false, err
	}
	isPlanned := req.config.Canary != nil || req.config.Test != nil // The plan changes the traffic share over time.
	sameShare := isPlanned || current.Share == desired.Share
	if current.Plan != desired.Plan || current.Shadow != desired.Shadow || current.By != desired.By || !sameShare {
		return false, nil
	}
	if err := c.configure(d, req, false); err != nil {
		return false, err
	}
	d.UpdatedAt = c.timestamp()
	current.Waiting = desired.Waiting
	current.UntilDecided = desired.UntilDecided
	if current.Ready && !current.UntilDecided {
		current.Waiting = ""
		return true, c.finishWaitingStep(d, current, desired.Waiting, "", req.run)
	}
	return true, nil
}

// recordFollowed records the alias or training job that a deployment follows, with the settings for later deploys, or
// clears them.
func (c change) recordFollowed(d *weirv1.Deployment, req *deployRequest) error {
	d.Settings.Follow = ""
	d.Settings.Followed = 0
	d.Settings.Config = ""
	d.Settings.Training = ""
	d.Settings.Point = ""
	if req.config.Training == "" && (!req.config.Follow || req.alias == "") {
		return nil
	}
	// The encoded settings are part of the state, and their Keep list did not include notify when format 6 began.
	// followerSettings keeps that setting anyway.
	stored := req.config
	if d.Version != 0 && stored.Model.Version != 0 {
		stored.Image = "" // Later versions get the image that serves then, even if this deploy fails or is rolled back.
	}
	stored.Keep = slices.DeleteFunc(slices.Clone(stored.Keep), func(name string) bool { return name == "notify" })
	config, err := json.Marshal(stored)
	if err != nil {
		return fmt.Errorf("%w: %w", rules.ErrInvalid, err)
	}
	d.Settings.Config = string(config)
	if req.config.Training != "" {
		d.Settings.Training = req.config.Training
		d.Settings.Point = req.config.Model.Point
		return nil
	}
	d.Settings.Follow = req.alias
	d.Settings.Followed = req.config.Model.Version
	return nil
}

// addNote appends a note to the history of a deployment.
func (c change) addNote(d *weirv1.Deployment, note *weirv1.DeploymentNote) {
	note.Time, note.Change = c.timestamp(), cmp.Or(note.Change, c.index)
	d.Notes = rules.KeepLast(append(d.Notes, note), maxNotes)
	d.UpdatedAt = note.Time
}

// concludeDeploy records the outcome of deploying a version. It updates the pending "deploying" notes in place, so that
// each change has one note. Concurrent deploys of the same version may have left several.
func (c change) concludeDeploy(d *weirv1.Deployment, version *weirv1.ServedVersion, what, text string) {
	waited := false
	for _, note := range d.Notes {
		if note.What == deploy.NoteDeploying && note.Model == version.GetModel() && note.Version == version.GetVersion() {
			note.What = what
			note.Text = cmp.Or(text, note.Text)
			note.Time = c.timestamp()
			d.UpdatedAt = c.timestamp()
			waited = true
		}
	}
	if !waited {
		c.addNote(d, &weirv1.DeploymentNote{What: what, Text: text, Model: version.GetModel(), Version: version.GetVersion()})
	}
}

// candidateLoaded starts the rollout once enough processes have loaded its candidate, or fails it if problem is not
// empty.
func (c change) candidateLoaded(d *weirv1.Deployment, problem string) error {
	rollout := d.Trial
	if rollout == nil || rollout.Ready {
		return nil
	}
	waiting := rollout.Waiting
	if problem != "" {
		d.Trial = nil
		c.concludeDeploy(d, rollout.Version, deploy.NoteFailed, problem)
	} else {
		rollout.Ready = true
		rollout.StartedAt = c.timestamp()
		rollout.ShareAt = c.timestamp()
		c.concludeDeploy(d, rollout.Version, deploy.NoteRollout, c.sharePhrase(rollout, wording.Receives, wording.Shadows))
		if rollout.UntilDecided {
			return nil
		}
		rollout.Waiting = ""
	}
	return c.finishWaitingStep(d, rollout, waiting, problem, nil)
}

// finishWaitingStep finishes the step that waited for a rollout to start or be decided. The argument waiting identifies
// the step as "<run>/<step>". The step fails if problem is not empty. within is the run that the caller is already
// updating, or nil.
func (c change) finishWaitingStep(d *weirv1.Deployment, rollout *weirv1.Trial, waiting, problem string, within *weirv1.Run) error {
	runID, name, _ := strings.Cut(waiting, "/")
	run := c.run(runID)
	step := proc.FindStep(run, name)
	if step == nil || step.State != weirv1.StepState_STEP_STATE_RUNNING {
		return nil
	}
	end := func() error {
		if problem != "" {
			c.failDeploy(run, step, problem)
		} else {
			c.succeedDeploy(run, step, d, rollout.Version)
		}
		return nil
	}
	if run == within {
		return end()
	}
	return c.update(run, end)
}

// sharePhrase reports the percentage of the traffic that a candidate receives or shadows.
func (c change) sharePhrase(rollout *weirv1.Trial, receives, shadows *wording.Code) string {
	percent := float64(rollout.Share) * 100 / traffic.FullShare
	if rollout.Shadow {
		return c.phrase(shadows, percent)
	}
	return c.phrase(receives, percent)
}

// abortRollout ends the rollout of a deployment, if any, and returns all traffic to the current version. user is
// empty unless a user asked for that. within is as for finishWaitingStep.
func (c change) abortRollout(d *weirv1.Deployment, reason, user string, within *weirv1.Run) error {
	rollout := d.Trial
	if rollout == nil {
		return nil
	}
	c.concludeFollowedTest(d, false)
	d.Trial = nil
	if rollout.Ready {
		c.noteRollback(d, rollout, reason, user)
		failure := fmt.Sprintf("version %d was taken back%s", rollout.Version.Version, deploy.ReasonSuffix(c.plain(reason)))
		return c.finishWaitingStep(d, rollout, rollout.Waiting, failure, within)
	}
	c.concludeDeploy(d, rollout.Version, deploy.NoteFailed, reason)
	return c.finishWaitingStep(d, rollout, rollout.Waiting, c.plain(reason), within)
}

// noteRollback records that a rollout has ended without a promotion.
func (c change) noteRollback(d *weirv1.Deployment, rollout *weirv1.Trial, reason, user string) {
	version := rollout.Version
	note := &weirv1.DeploymentNote{What: deploy.NoteRolledBack, Text: reason, Model: version.Model, Version: version.Version, Change: rollout.Change}
	if c.Has(rules.RollbackUsers) {
		note.User = user
	}
	c.addNote(d, note)
}

// afterSwap updates the history after a version has replaced previous, which is nil for the first version. isRollback
// is set for a rollback. It returns the rollout that the swap concludes, or nil.
func (c change) afterSwap(d *weirv1.Deployment, previous *weirv1.ServedVersion, isRollback bool) (concluded *weirv1.Trial) {
	current := deploy.CurrentVersion(d)
	if d.Trial != nil && deploy.SameVersion(d.Trial.Version, current) {
		concluded, d.Trial = d.Trial, nil
	}
	if last := len(d.Earlier) - 1; isRollback && last >= 0 {
		d.Earlier = d.Earlier[:last]
	} else if previous != nil && !deploy.SameVersion(previous, current) {
		if previous.Point != "" { // Only the most recent checkpoint is kept for rollback.
			d.Earlier = slices.DeleteFunc(d.Earlier, func(v *weirv1.ServedVersion) bool { return v.Point != "" })
		}
		d.Earlier = rules.KeepLast(append(d.Earlier, previous), maxPreviousVersions)
	}
	if previous.GetPoint() != "" && current.Point != "" { // Otherwise checkpoints would flood the history.
		d.Notes = slices.DeleteFunc(d.Notes, func(n *weirv1.DeploymentNote) bool {
			return n.What == deploy.NoteServing && n.Model == previous.Model && n.Version == previous.Version
		})
	}
	c.concludeDeploy(d, current, deploy.NoteServing, "")
	return concluded
}
