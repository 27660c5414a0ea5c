package models

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/rollout"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// deployAttempts limits the retries of a deploy that races with others for the same names.
const deployAttempts = 5

// Deploy deploys registered versions directly, without a run.
func (h Handler) Deploy(ctx context.Context, request *weirv1.DeployRequest) (*weirv1.DeployResponse, error) {
	c := h.newCall(ctx)
	for attempt := 1; ; attempt++ {
		deploys, names, err := c.compileDeployments(ctx, request.GetDeployments())
		if err != nil {
			return nil, err
		}
		deploys.User = auth.CallOf(ctx).User
		result, err := c.Execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_Deploys{Deploys: deploys}})
		if errors.Is(err, rules.ErrStale) && attempt < deployAttempts {
			continue // The current version changed after the compatibility check.
		}
		if err != nil {
			return nil, leader.UserError(err)
		}
		return &weirv1.DeployResponse{Names: names, Change: changeOf(result), WorkingCopies: c.workingCopies(ctx, deploys)}, nil
	}
}

// checkSharing refuses a deployment that would give a team the predictions of a model that is not shared with it.
func checkSharing(m *state.Machine, callerTeam string, config workflow.DeployConfig) error {
	if config.Model.Point != "" {
		return nil // A checkpoint cannot be shared.
	}
	name := cmp.Or(config.Name, config.Model.Name)
	if team := m.UnsharedTeam(name, callerTeam, config.Model.Name); team != "" {
		return fmt.Errorf("deployment %s would serve team %s, with which the model %s is not shared; "+
			"share the model, or deploy it for its own team with --team", name, team, config.Model.Name)
	}
	return nil
}

// changeOf returns the number of a deployment change, which the state machine returns in result.RunID.
func changeOf(result state.Result) uint64 {
	number, _ := strconv.ParseUint(result.RunID, 10, 64) // always valid
	return number
}

// compileDeployments validates settings of the deploy operator, and checks each version against the one that it
// replaces.
func (c *call) compileDeployments(ctx context.Context, settings []string) (deploys *weirv1.Deploys, names []string, err error) {
	if len(settings) == 0 {
		return nil, nil, status.Error(codes.InvalidArgument, `deployments: specify what to deploy, such as {"deployments": [{"model": "digits@3"}]}`)
	}
	deploys = new(weirv1.Deploys)
	var problems []string
	var checks []deploy.Check
	known := make(map[string]int)
	followed := make([]followedJob, len(settings))
	settings = slices.Clone(settings)
	for i := range settings {
		if settings[i], followed[i], err = c.followedTraining(ctx, settings[i]); err != nil {
			return nil, nil, status.Error(codes.InvalidArgument, messagePrefix(i, len(settings), "")+err.Error())
		}
	}
	c.View(func(m *state.Machine) {
		for i, text := range settings {
			alias := ""
			config, _, err := workflow.CompileDeployment(text, func(_ workflow.Kind, name workflow.Name) (string, error) {
				if followed[i].training != "" {
					return latestCheckpoint(m, followed[i].training, name.Base)
				}
				if name.Number() == 0 {
					alias = name.Version
				}
				use, err := m.Find(access.KindModel, name)
				if err != nil {
					return "", errors.New(strings.TrimPrefix(strings.TrimPrefix(err.Error(), rules.ErrNotFound.Error()+": "), "model "))
				}
				return use.Value, nil
			})
			check := deploy.Check{Config: workflow.DeployConfig{Replicas: workflow.Replicas{Least: 1, Most: 1}}}
			if err == nil {
				err = json.Unmarshal([]byte(config), &check.Config)
			}
			if err == nil && check.Config.Canary != nil && check.Config.Canary.NeedsLabels() {
				err = m.CheckFeature("a canary with calibration or log_loss", rules.Chains, edition.CalibrationLimits)
			}
			check.Config.HoldOnSpike = followed[i].holds
			if err == nil && followed[i].holds {
				check.Config.AcceptedSegment, err = stateview.AcceptSpikes(m, followed[i].training)
			}
			if err == nil {
				err = cmp.Or(c.checkSubscriptions(m, check.Config.Notify), checkSharing(m, auth.CallerTeam(ctx), check.Config))
			}
			if err != nil {
				problems = append(problems, messagePrefix(i, len(settings), "")+err.Error())
				continue
			}
			check.Config.Training, check.Config.Keep = followed[i].training, workflow.UnnamedSettings(config)
			m.KeepSettings(&check.Config)
			name := cmp.Or(check.Config.Name, check.Config.Model.Name)
			if other, duplicate := known[name]; duplicate {
				problems = append(problems, fmt.Sprintf("%sdeployment %d has the same name; rename one of them",
					messagePrefix(i, len(settings), name), other+1))
				continue
			}
			known[name] = i
			check.Current = m.ReplacedVersion(&check.Config)
			checks, names = append(checks, check), append(names, name)
			deploys.Deployments = append(deploys.Deployments, &weirv1.Deploying{Alias: alias})
		}
	})
	if len(problems) == 0 {
		rollout.CheckDeployments(ctx, c.Term, checks, deploys.Deployments)
		for i, d := range deploys.Deployments {
			d.Config = rollout.EncodeConfig(checks[i].Config)
			if d.Problem != "" {
				problems = append(problems, messagePrefix(i, len(settings), names[i])+d.Problem)
			}
		}
	}
	if limit := 10; len(problems) > limit {
		problems = append(problems[:limit], fmt.Sprintf("and %d more", len(problems)-limit))
	}
	if len(problems) > 0 {
		return nil, nil, status.Error(codes.InvalidArgument, strings.Join(problems, "\n"))
	}
	return deploys, names, nil
}

// messagePrefix returns the prefix for an error about deployment i of total.
func messagePrefix(i, total int, name string) string {
	switch {
	case total == 1:
		return ""
	case name != "":
		return fmt.Sprintf("deployment %d, %s: ", i+1, name)
	}
	return fmt.Sprintf("deployment %d: ", i+1)
}

// ChangeDeployment scales a deployment, changes its traffic split, or promotes or rolls back a version.
func (h Handler) ChangeDeployment(ctx context.Context, request *weirv1.ChangeDeploymentRequest) (*weirv1.ChangeDeploymentResponse, error) {
	c := h.newCall(ctx)
	if request.GetData() != weirv1.DataChoice_DATA_CHOICE_UNSPECIFIED {
		if err := c.RequireRule(ctx, rules.Chains); err != nil {
			return nil, err
		}
	}
	entry, err := changeEntry(request, auth.CallOf(ctx).User)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	result, err := c.Execute(ctx, entry)
	if err != nil {
		return nil, leader.UserError(err)
	}
	response := &weirv1.ChangeDeploymentResponse{Change: changeOf(result)}
	c.View(func(m *state.Machine) {
		if found := stateview.Deployments(m, request.GetName()); len(found) > 0 {
			response.Deployment = found[0]
		}
	})
	if response.Deployment != nil {
		c.fillDeployments(response.Deployment)
	}
	return response, nil
}

func changeEntry(request *weirv1.ChangeDeploymentRequest, user string) (*weirv1.Entry, error) {
	entry := &weirv1.Entry{RequestId: request.GetRequestId()}
	if request.GetAction() != weirv1.DeploymentAction_DEPLOYMENT_ACTION_SCALE {
		request.RequestId = ""
		entry.Command = &weirv1.Entry_ChangeDeployments{
			ChangeDeployments: &weirv1.DeploymentChanges{Changes: []*weirv1.ChangeDeploymentRequest{request}, User: user},
		}
		return entry, nil
	}
	replicas, err := workflow.ParseReplicas(strings.Trim(request.GetReplicas(), `"`)) // It may be a JSON number or string.
	if err != nil {
		return nil, fmt.Errorf("replicas must be %w, got %q", err, request.GetReplicas())
	}
	scale := &weirv1.DeploymentScale{
		Deployment: request.GetName(), Replicas: uint32(replicas.Least),
		Range: &weirv1.ReplicaRange{Least: uint32(replicas.Least), Most: uint32(replicas.Most)},
	}
	entry.Command = &weirv1.Entry_ScaleDeployments{ScaleDeployments: &weirv1.DeploymentScales{Scales: []*weirv1.DeploymentScale{scale}}}
	return entry, nil
}

// settingFollowRun selects a run whose checkpoints a deployment serves: 17, "last", or "17/train" if the run has
// several training jobs.
const settingFollowRun = "follow_run"

// settingHold is workflow.DeployConfig.HoldOnSpike. Like follow_run, it is not a setting of a step.
const settingHold = "hold_on_spike"

// followedJob is a training job, "<run>/<step>", that a deployment follows.
type followedJob struct {
	training string
	holds    bool
}

// followedTraining resolves the follow_run setting to a training job, "<run>/<step>", and replaces it with a model
// setting. Settings without follow_run are returned unchanged.
func (c *call) followedTraining(ctx context.Context, text string) (settings string, job followedJob, err error) {
	var fields map[string]json.RawMessage
	switch {
	case json.Unmarshal([]byte(text), &fields) != nil, fields[settingFollowRun] == nil && fields[settingHold] == nil:
		return text, job, nil
	case fields[settingFollowRun] == nil:
		return "", job, errors.New("'hold_on_spike' applies only with 'follow_run'; remove it")
	case fields[settingHold] != nil && json.Unmarshal(fields[settingHold], &job.holds) != nil:
		return "", job, errors.New("'hold_on_spike' must be true or false")
	}
	if fields["model"] != nil || fields["follow"] != nil {
		return "", job, errors.New("'follow_run' cannot be combined with 'model' or 'follow', because 'follow_run' already selects the model")
	}
	runName, step, _ := strings.Cut(strings.Trim(string(fields[settingFollowRun]), `"`), "/")
	run, err := c.runs().Find(ctx, runName)
	if err != nil {
		return "", job, fmt.Errorf("follow_run: %s", strings.ReplaceAll(err.Error(), rules.ErrNotFound.Error()+": ", ""))
	}
	var steps, customLoops, trees []string
	for _, s := range run.Steps {
		switch traits := workflow.TraitsOf(s.Operator); {
		case step != "" && s.Name != step, step == "" && workflow.IsRefit(s):
		case traits.CustomLoop:
			customLoops = append(customLoops, s.Name)
		case traits.Trains && workflow.TrainsTrees(s):
			trees = append(trees, s.Name)
		case traits.Trains:
			steps = append(steps, s.Name)
		}
	}
	switch {
	case len(steps) == 0 && len(customLoops) > 0:
		return "", job, fmt.Errorf("follow_run: step %s of run %d has a custom training loop, whose checkpoints hold parameters "+
			"but no network to serve; write an ONNX file in the script, register it in an export step, and deploy it with 'follow'",
			customLoops[0], run.Number)
	case len(steps) == 0 && len(trees) > 0:
		return "", job, fmt.Errorf("follow_run: step %s of run %d trains trees, which can predict only after the last round; "+
			"register them in an export step, and deploy them with 'follow'", trees[0], run.Number)
	case len(steps) == 0 && step != "":
		return "", job, fmt.Errorf("follow_run: run %d has no training job %q", run.Number, step)
	case len(steps) == 0:
		return "", job, fmt.Errorf("follow_run: run %d has no training job", run.Number)
	case len(steps) > 1:
		return "", job, fmt.Errorf("follow_run: run %d has several training jobs; specify one, such as %[1]d/%s", run.Number, steps[0])
	}
	name := run.Workflow
	if fields["name"] != nil && json.Unmarshal(fields["name"], &name) != nil {
		return "", job, errors.New("'name' must be a string")
	}
	delete(fields, settingFollowRun)
	delete(fields, settingHold)
	if fields["model"], err = json.Marshal(workflow.Name{Base: name, Version: workflow.Latest}.String()); err != nil {
		return "", job, err
	}
	content, err := json.Marshal(fields)
	job.training = run.Id + "/" + steps[0]
	return string(content), job, err
}

// latestCheckpoint returns the newest checkpoint of a training job as a model value.
func latestCheckpoint(m *state.Machine, training, name string) (value string, err error) {
	found, ok := m.CheckpointUpTo(training, name, math.MaxUint64)
	if !ok {
		return "", errors.New("cannot follow the run's checkpoints, because the run finished too long ago; " +
			"deploy its exported model, or specify a checkpoint by name in each prediction request")
	}
	content, err := json.Marshal(found)
	return string(content), err
}
