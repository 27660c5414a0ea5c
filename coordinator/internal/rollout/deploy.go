package rollout

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"path"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/internal/routesync"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/serve/measure"
	"github.com/weir-ml/weir/workflow"
)

// finishDeploySteps ends each deploy step when the gateways use its routes or its wait has timed out, until ctx ends.
func (ctl *Controller) finishDeploySteps(ctx context.Context) {
	var waits routesync.Steps
	for ctx.Err() == nil {
		var steps []*weirv1.Deploying
		var index uint64
		changed := ctl.term.Watch(fsm.TopicDeploySteps, func(m *state.Machine) { steps, index = m.Switching(), m.Index() })
		if len(steps) == 0 {
			wait.Until(ctx, changed, time.Time{})
			continue
		}
		steps = waits.Await(ctx, steps, func(ctx context.Context) []string { return ctl.routing.AwaitGateways(ctx, index) })
		if len(steps) == 0 || ctx.Err() != nil {
			continue
		}
		if _, err := ctl.term.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Deploys{Deploys: &weirv1.Deploys{Deployments: steps}}}); err != nil {
			ctl.term.Logger().Debug("cannot finish deploy steps", "error", err)
			wait.Until(ctx, nil, time.Now().Add(wait.RetryInterval))
		}
	}
}

// releaseIdleCPU takes the CPU from deployments that keep it only because the first release gave it to all, until ctx ends. What a spec states
// stays. It looks after every change, since a run of then may deploy now.
func (ctl *Controller) releaseIdleCPU(ctx context.Context) {
	stated := make(map[string]bool) // deployments whose specs say it, by run and name
	known := func(runID, deployment string) bool { return stated[runID+"/"+deployment] }
	for ctx.Err() == nil {
		var candidates []state.Deployer
		changed := ctl.term.Watch(fsm.TopicDeployments, func(m *state.Machine) {
			if m.Has(state.RuleReservation) {
				candidates = m.PossiblyIdle(known)
			}
		})
		again := time.Time{}
		for _, d := range candidates {
			if statesCPU(d) {
				stated[d.Run.Id+"/"+d.Deployment] = true
				continue
			}
			d.Resources.CpuMillis = 0
			entry := &weirv1.Entry{Command: &weirv1.Entry_Reservation{Reservation: &weirv1.Reservation{
				Deployment: d.Deployment, RunId: d.Run.Id, Resources: d.Resources,
			}}}
			if _, err := ctl.term.Execute(ctx, entry); err != nil {
				again = time.Now().Add(time.Second)
			}
		}
		wait.Until(ctx, changed, again)
		wait.Until(ctx, nil, time.Now().Add(time.Second)) // nothing hurries here
	}
}

// statesCPU reports whether the spec of a deployment says how much CPU it keeps. One that cannot be read any more is left as it is.
func statesCPU(d state.Deployer) bool {
	compiled, err := workflow.Compile("", d.Run.Spec, workflow.Options{Inputs: d.Run.Inputs})
	if err != nil {
		return true
	}
	for _, step := range compiled.Steps() {
		if step.Name == d.Step && len(step.Groups) > 0 {
			return step.Groups[0].GetResources().GetCpuMillis() != 0
		}
	}
	return true
}

// Package state lets versions take the place of others. Here is what it cannot see: whether a new version takes the inputs that callers
// send to the one in place.

// maxComparisons bounds the descriptions of models that are read at once.
const maxComparisons = 16

// followInterval is the time between two looks whether a deployment can follow its alias that could not before.
const followInterval = 10 * time.Second

// startDeploySteps lets deploy steps begin that wait for the leader, until ctx ends.
func (ctl *Controller) startDeploySteps(ctx context.Context) {
	for ctx.Err() == nil {
		var questions, followers []state.Question
		var later bool
		changed := ctl.term.Watch(fsm.TopicDeploySteps, func(m *state.Machine) {
			questions = m.Questions()
			followers, later = m.Followers()
		})
		if len(questions)+len(followers) == 0 {
			var again time.Time
			if later {
				again = time.Now().Add(followInterval)
			}
			wait.Until(ctx, changed, again)
			continue
		}
		deploys := new(weirv1.Deploys)
		for _, q := range questions {
			deploys.Deployments = append(deploys.Deployments, &weirv1.Deploying{RunId: q.RunID, Step: q.Step, Attempt: q.Attempt})
		}
		for _, q := range followers {
			questions = append(questions, q)
			deploys.Deployments = append(deploys.Deployments, &weirv1.Deploying{Config: EncodeConfig(q.Config), Alias: q.Alias})
		}
		CheckDeployments(ctx, ctl.term, questions, deploys.Deployments)
		if _, err := ctl.term.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Deploys{Deploys: deploys}}); err != nil {
			ctl.term.Logger().Debug("deployments from deploy steps rejected", "error", err)
			wait.Until(ctx, nil, time.Now().Add(wait.RetryInterval))
		}
	}
}

// CheckDeployments fills in what the state machine cannot see.
func CheckDeployments(ctx context.Context, t *leader.Term, questions []state.Question, deploys []*weirv1.Deploying) {
	var readers errgroup.Group
	readers.SetLimit(maxComparisons)
	for i, q := range questions {
		d := deploys[i]
		var refused error
		t.View(func(m *state.Machine) { refused = m.CheckDeployedModel(q.RunID, &q.Config) })
		if refused != nil {
			d.Problem, d.Compared = refused.Error(), q.Before.GetDigest()
			continue
		}
		if q.Config.Model.Runtime == foreign.Kept {
			d.Problem = unservableReason(ctx, t, q.Config.Model)
			continue
		}
		if q.Config.Tried() {
			d.Secret = make([]byte, 16)
			_, _ = rand.Read(d.Secret) // It never fails.
		}
		d.Compared = q.Before.GetDigest()
		compares := q.Before != nil && !q.Config.ChangeInputs && q.Before.Digest != q.Config.Model.Digest
		if !compares && q.Config.Measures() == nil {
			continue
		}
		readers.Go(func() error {
			if compares {
				d.Problem = compareSignatures(ctx, t, q)
			}
			if d.Problem == "" {
				d.Problem = checkMeasures(ctx, t, &q.Config)
				// Metrics and slices that the deploy did not name must not prevent it. Their removal is reported.
				if config := &questions[i].Config; d.Problem != "" && q.Alias == "" && config.DropKeptMeasures() {
					d.Problem, d.Config = checkMeasures(ctx, t, config), EncodeConfig(*config)
				}
			}
			return nil
		})
	}
	_ = readers.Wait() // None returns an error.
}

// unservableReason says why a model that is kept for other programs cannot be deployed.
func unservableReason(ctx context.Context, t *leader.Term, exported model.Exported) string {
	d, err := foreign.Read(ctx, t.Blobs(), exported.Prefix)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%s@%d: %s", exported.Name, exported.Version, d.Unserved())
}

// compareSignatures says why callers of the version in place must not get answers from another one, or "". What cannot be read cannot be compared;
// whether the new version can be loaded is found out later.
func compareSignatures(ctx context.Context, t *leader.Term, q state.Question) string {
	before, err := readSignature(ctx, t, q.Before.Prefix)
	if err != nil {
		t.Logger().Warn("cannot compare model versions", "deployment", q.Config.Name, "error", err)
		return ""
	}
	after, err := readSignature(ctx, t, q.Config.Model.Prefix)
	if err != nil {
		return ""
	}
	difference := before.Difference(after)
	if difference == "" {
		return ""
	}
	return fmt.Sprintf("clients of version %d would get wrong predictions from version %d: %s; if this is intended, "+"set 'change_inputs: true' (--change-inputs); otherwise deploy under another name",
		q.Before.Version, q.Config.Model.Version, difference)
}

// checkMeasures says which column of metrics or slices a version does not have, or "".
func checkMeasures(ctx context.Context, t *leader.Term, config *workflow.DeployConfig) string {
	if config.Measures() == nil {
		return ""
	}
	if config.Model.Runtime != "" {
		return "the 'metrics' and 'slices' settings require a model trained by Weir; this model runs on " + config.Model.Runtime
	}
	signature, err := readSignature(ctx, t, config.Model.Prefix)
	if err != nil {
		t.Logger().Warn("cannot validate deployment metrics", "deployment", config.Name, "error", err)
		return ""
	}
	var names []string
	for _, column := range measure.Columns(signature) {
		names = append(names, column.Name)
	}
	return config.CheckMeasures(names)
}

// readSignature reads what a registered version takes and gives.
func readSignature(ctx context.Context, t *leader.Term, prefix string) (*model.Signature, error) {
	ctx, cancel := context.WithTimeout(ctx, wait.RPCTimeout)
	defer cancel()
	description, err := t.Blobs().Get(ctx, path.Join(prefix, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, err
	}
	return model.ReadSignature(description)
}

// EncodeConfig writes settings that were JSON before.
func EncodeConfig(config workflow.DeployConfig) string {
	content, err := json.Marshal(config)
	if err != nil {
		panic(fmt.Sprintf("coordinator: encode settings: %v", err))
	}
	return string(content)
}
