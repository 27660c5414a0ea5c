package state

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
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

// The state machine cannot read the blob store, so the leader checks whether a new model version takes the same inputs
// as the current one. A deploy step that replaces a version or starts a rollout therefore waits for an entry from the
// leader. A deploy request without a run gets the same check synchronously.

// needsCheck reports whether a queued deploy step must wait for the leader to compare versions, validate the columns of
// metrics, or generate the secret of a rollout.
func (m *Machine) needsCheck(run *weirv1.Run, step *weirv1.Step) bool {
	config, err := m.stepSettings(run, step)
	return err == nil && (config.Tried() || config.Measures() != nil || config.Drift != nil || (!config.ChangeInputs && m.ReplacedVersion(&config) != nil))
}

// ReplacedVersion returns the current version of the deployment that config targets. It returns nil if there is none,
// or if config deploys the same version without an A/B test.
func (m *Machine) ReplacedVersion(config *workflow.DeployConfig) *weirv1.ServedVersion {
	req := deployRequest{config: *config}
	o := m.deploymentRecord(req.name())
	if o == nil {
		return nil
	}
	current := deploy.CurrentVersion(o.deployment)
	if current.GetDigest() == config.Model.Digest && current.GetModel() == config.Model.Name && config.Test == nil {
		return nil
	}
	return current
}

// DeployChecks returns the deploy steps that wait for the leader. These are all queued deploy steps that await no
// evaluation, because a step that needs no check starts immediately.
func (m *Machine) DeployChecks() (checks []deploy.Check) {
	for _, id := range slices.Sorted(maps.Keys(m.awaitingLeader)) {
		for _, step := range m.lookup.runs[id].run.Steps {
			if !deploy.IsQueued(step) || m.awaitsEvaluation(m.lookup.runs[id].run, step) {
				continue
			}
			config, _ := m.stepSettings(m.lookup.runs[id].run, step) // needsCheck has parsed the settings.
			checks = append(checks, deploy.Check{RunID: id, Step: step.Name, Attempt: step.Attempt, Config: config, Current: m.ReplacedVersion(&config)})
		}
	}
	return checks
}

// deployAll applies the deploys that the leader has checked.
func (c change) deployAll(deploys *weirv1.Deploys) error {
	var problems []error
	for i, d := range deploys.GetDeployments() {
		id := strconv.FormatUint(c.index, 10)
		if i > 0 {
			id += "-" + strconv.Itoa(i)
		}
		if d.GetRunId() != "" {
			problems = append(problems, c.deployStep(d, id))
			continue
		}
		req := deployRequest{alias: d.GetAlias(), user: deploys.User, id: id, secret: d.GetSecret(), layout: d.GetLayout(), warning: d.GetWarning()}
		if deploys.User == "" && d.GetAlias() != "" {
			req.reason = c.phrase(wording.AliasMoved, d.Alias)
		}
		err := json.Unmarshal([]byte(d.GetConfig()), &req.config)
		if req.config.Model.Point != "" {
			req.reason = c.phrase(wording.FollowedStep, req.config.Model.Point)
		}
		if err == nil {
			err = c.checkCompared(&req.config, d)
		}
		problem := d.GetProblem()
		if deploys.User == "" && d.GetAlias() != "" {
			problem = cmp.Or(problem, c.checkFollowed(&req))
		}
		if err == nil && problem != "" { // A follower has no caller to receive the error.
			c.skipVersion(req, problem)
			continue
		}
		if err == nil {
			_, err = c.applyDeploy(req)
		}
		if err != nil && len(deploys.Deployments) > 1 {
			err = fmt.Errorf("%s: %w", req.name(), err)
		}
		problems = append(problems, err)
	}
	return errors.Join(problems...)
}

// skipVersion records that a following deployment rejected a version, so that it is not proposed again.
func (c change) skipVersion(req deployRequest, problem string) {
	d := c.deployment(req.name())
	if d == nil || d.Settings.GetFollow()+d.Settings.GetTraining() == "" {
		return
	}
	d.Settings.Point = req.config.Model.Point
	d.Settings.Followed = req.config.Model.Version
	c.addNote(d, req.note(deploy.NoteFailed, problem))
}

// checkCompared returns ErrStale if the current version is no longer the one that the leader compared with.
func (c change) checkCompared(config *workflow.DeployConfig, d *weirv1.Deploying) error {
	if before := c.ReplacedVersion(config); before != nil && d.GetCompared() != before.Digest {
		return fmt.Errorf("%w: version %d was deployed concurrently", rules.ErrStale, before.Version)
	}
	return nil
}

// deployStep starts or fails a deploy step that waited for the leader's check, or finishes one that waited for the
// gateways.
func (c change) deployStep(d *weirv1.Deploying, id string) error {
	run := c.run(d.RunId)
	step := proc.FindStep(run, d.Step)
	if step != nil && step.Attempt == d.Attempt && c.Has(rules.GatewayWait) && deploy.IsSwitching(step) {
		return c.finishSwitch(run, step, d.Problem, d.Gateway)
	}
	if step == nil || step.Attempt != d.Attempt || !deploy.IsQueued(step) {
		return nil // The step has finished in the meantime.
	}
	req := stepRequest(run, step)
	if c.checkCompared(&req.config, d) != nil {
		return nil // The leader will check again.
	}
	req.id = id
	req.secret = d.Secret
	req.revised = d.Config
	req.layout = d.Layout
	req.warning = d.Warning
	return c.update(run, func() error {
		if c.refuseDeploy(run, step) {
			return nil
		}
		if d.Problem != "" {
			c.failDeploy(run, step, d.Problem)
			return nil
		}
		c.startDeploy(run, step, req)
		return nil
	})
}

// startDeploy starts a deploy step, and fails it if the deploy is rejected.
func (c change) startDeploy(run *weirv1.Run, step *weirv1.Step, req deployRequest) {
	if c.Has(rules.GatewayWait) {
		step.Outputs = nil // Drop the outputs of an earlier attempt.
	}
	err := workflow.StartStep(run, step.Name, c.now)
	if err == nil {
		_, err = c.applyDeploy(req)
	}
	if err != nil {
		c.failDeploy(run, step, strings.TrimPrefix(err.Error(), rules.ErrInvalid.Error()+": "))
	}
}

// settleRollout aborts the rollout that a deploy step was waiting for when the step ended.
func (c change) settleRollout(run *weirv1.Run, step *weirv1.Step) {
	config, err := deploy.ConfigOf(step)
	if err != nil {
		return
	}
	if d := c.deployment(config.Name); d != nil && d.Trial != nil && d.Trial.Waiting == run.Id+"/"+step.Name {
		rollout := d.Trial
		d.Trial = nil
		if rollout.Ready {
			c.noteRollback(d, rollout, c.phrase.Step(step), "")
			return
		}
		c.concludeDeploy(d, rollout.Version, deploy.NoteFailed, c.phrase.Step(step))
	}
}

// stepRequest returns the request of a deploy step, whose settings must be valid.
func stepRequest(run *weirv1.Run, step *weirv1.Step) deployRequest {
	req := deployRequest{run: run, step: step, user: run.User, selector: step.Where}
	req.config, _ = deploy.ConfigOf(step) // The caller has parsed the settings.
	if len(step.Groups) > 0 && !proto.Equal(step.Groups[0].Resources, deploy.UnstatedResources) {
		req.resources = step.Groups[0].Resources
	}
	for _, use := range run.Names {
		name, _ := workflow.ParseName(use.Written)
		if use.Kind == access.KindModel && use.Name == req.config.Model.Name && use.Version == req.config.Model.Version && name.Number() == 0 {
			req.alias = name.Version
		}
	}
	return req
}

// changeDeployments applies traffic changes, promotions and rollbacks from users or the leader. A stale change fails
// without affecting the others.
func (c change) changeDeployments(changes *weirv1.DeploymentChanges) error {
	var problems []error
	for _, request := range changes.GetChanges() {
		problems = append(problems, c.changeDeployment(request, changes.User))
	}
	return errors.Join(problems...)
}

func (c change) changeDeployment(request *weirv1.ChangeDeploymentRequest, user string) error {
	d := c.deployment(request.GetName())
	if d == nil {
		return fmt.Errorf("%w: deployment %q", rules.ErrNotFound, request.GetName())
	}
	rollout := d.Trial
	if request.Trial != "" && (rollout.GetId() != request.Trial || rollout.GetShare() != request.TrialShare) {
		return fmt.Errorf("%w: the rollout of %s has changed", rules.ErrStale, d.Name)
	}
	if request.Action == weirv1.DeploymentAction_DEPLOYMENT_ACTION_CHOOSE_DATA && c.Has(rules.Chains) {
		return c.chooseData(d, request.Data)
	}
	if rollout == nil && request.Action != weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK {
		return fmt.Errorf("%w: deployment %s has no rollout in progress", rules.ErrInvalid, d.Name)
	}
	note := &weirv1.DeploymentNote{
		Text: request.Reason, Model: rollout.GetVersion().GetModel(), Version: rollout.GetVersion().GetVersion(), User: user, Change: rollout.GetChange(),
	}
	switch request.Action {
	case weirv1.DeploymentAction_DEPLOYMENT_ACTION_TRAFFIC:
		share := traffic.Share(request.Share)
		if share == 0 || share > traffic.FullShare || (share == traffic.FullShare && !rollout.Shadow) {
			return fmt.Errorf("%w: traffic fraction %v must be greater than 0 and less than 1; "+
				"to send all requests to the candidate, promote it; to send none, roll back", rules.ErrInvalid, request.Share)
		}
		rollout.Share, rollout.ShareAt = share, c.timestamp()
		note.What, note.Text = deploy.NoteShare, cmp.Or(request.Reason, c.sharePhrase(rollout, wording.Share, wording.ShadowShare))
		c.addNote(d, note)
		return nil
	case weirv1.DeploymentAction_DEPLOYMENT_ACTION_PROMOTE:
		if !rollout.Ready {
			return fmt.Errorf("%w: version %d is still loading; wait until it is ready", rules.ErrInvalid, rollout.Version.Version)
		}
		note.What, note.Text, note.Change = deploy.NoteDeploying, c.phrase(wording.Promoted, request.Reason), 0
		c.addNote(d, note)
		c.notifyDecision(d, outcomePromoted, request.Reason, user)
		c.concludeFollowedTest(d, true)
		return c.switchVersion(d, rollout.Version, false)
	case weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK:
		if rollout != nil {
			c.notifyDecision(d, outcomeRolledBack, request.Reason, user)
			return c.rollBackVersion(d, rollout.Version, request.Data, func() error { return c.abortRollout(d, request.Reason, user, nil) })
		}
		if len(d.Earlier) == 0 {
			return fmt.Errorf("%w: deployment %s has no previous version to roll back to", rules.ErrInvalid, d.Name)
		}
		before := d.Earlier[len(d.Earlier)-1]
		text := c.phrase(wording.Rollback, d.Version, request.Reason)
		c.addNote(d, &weirv1.DeploymentNote{What: deploy.NoteDeploying, Text: text, Model: before.Model, Version: before.Version, User: user})
		return c.rollBackVersion(d, deploy.CurrentVersion(d), request.Data, func() error { return c.switchVersion(d, before, true) })
	}
	return fmt.Errorf("%w: unknown deployment action %v", rules.ErrInvalid, request.Action)
}

// switchVersion makes a deployment serve another version with its existing replicas. If the current version was
// deployed through an alias, the alias moves too.
func (c change) switchVersion(d *weirv1.Deployment, version *weirv1.ServedVersion, isRollback bool) error {
	if alias := d.Settings.GetAlias(); alias != "" && d.Model == version.Model && c.hasVersion(access.KindModel, version.Model, version.Version) &&
		c.NameRecord(access.KindModel, d.Model).GetAliases()[alias] == d.Version {
		c.moveAlias(access.KindModel, d.Model, alias, version.Version, nil)
	}
	return c.startExchange(d, &weirv1.Exchange{
		Version: version, Replicas: d.Replicas, LeastReplicas: d.LeastReplicas, MostReplicas: d.MostReplicas, Back: isRollback,
	})
}
