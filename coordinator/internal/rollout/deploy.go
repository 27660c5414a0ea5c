package rollout

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/routesync"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/serve/measure"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"golang.org/x/sync/errgroup"
)

// finishDeploySteps completes each deploy step once the gateways use its routes or its wait times out, until ctx is
// canceled.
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
		ctl.noteMissingGateways(steps)
		if err := ctl.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Deploys{Deploys: &weirv1.Deploys{Deployments: steps}}}); err != nil {
			ctl.term.Logger().Debug("cannot finish deploy steps", "error", err)
			wait.Until(ctx, nil, time.Now().Add(consensus.RetryInterval))
		}
	}
}

// releaseIdleCPU removes the CPU reservation that the first release gave every deployment by default, until ctx is
// canceled. Explicit reservations stay. It checks after every change, because a run of that release may still deploy.
func (ctl *Controller) releaseIdleCPU(ctx context.Context) {
	explicit := make(map[string]bool) // deployments with an explicit reservation, by run and name
	known := func(runID, deployment string) bool { return explicit[runID+"/"+deployment] }
	for ctx.Err() == nil {
		var candidates []stateview.Deployer
		changed := ctl.term.Watch(fsm.TopicDeployments, func(m *state.Machine) { candidates = stateview.PossiblyIdle(m, known) })
		retryAt := time.Time{}
		for _, d := range candidates {
			if specifiesCPU(d) {
				explicit[d.Run.Id+"/"+d.Deployment] = true
				continue
			}
			d.Resources.CpuMillis = 0
			entry := &weirv1.Entry{Command: &weirv1.Entry_Reservation{Reservation: &weirv1.Reservation{
				Deployment: d.Deployment, RunId: d.Run.Id, Resources: d.Resources,
			}}}
			if err := ctl.term.Commit(ctx, entry); err != nil {
				retryAt = time.Now().Add(time.Second)
			}
		}
		wait.Until(ctx, changed, retryAt)
		wait.Until(ctx, nil, time.Now().Add(time.Second)) // rate limit
	}
}

// specifiesCPU reports whether the spec of a deployment reserves CPU explicitly. It returns true for a spec that no
// longer compiles, which leaves the deployment unchanged.
func specifiesCPU(d stateview.Deployer) bool {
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

// maxComparisons limits concurrent reads of model descriptions.
const maxComparisons = 16

// followInterval is the retry interval for a deployment that cannot follow its alias yet.
const followInterval = 10 * time.Second

// startDeploySteps validates and starts pending deploy steps and alias updates until ctx is canceled.
func (ctl *Controller) startDeploySteps(ctx context.Context) {
	for ctx.Err() == nil {
		var checks, followers []deploy.Check
		var hasMore bool
		changed := ctl.term.Watch(fsm.TopicDeploySteps, func(m *state.Machine) {
			checks = m.DeployChecks()
			followers, hasMore = stateview.FollowerUpdates(m)
		})
		if len(checks)+len(followers) == 0 {
			var retryAt time.Time
			if hasMore {
				retryAt = time.Now().Add(followInterval)
			}
			wait.Until(ctx, changed, retryAt)
			continue
		}
		deploys := new(weirv1.Deploys)
		for _, check := range checks {
			deploys.Deployments = append(deploys.Deployments, &weirv1.Deploying{RunId: check.RunID, Step: check.Step, Attempt: check.Attempt})
		}
		for _, check := range followers {
			checks = append(checks, check)
			deploys.Deployments = append(deploys.Deployments, &weirv1.Deploying{Config: EncodeConfig(check.Config), Alias: check.Alias})
		}
		CheckDeployments(ctx, ctl.term, checks, deploys.Deployments)
		if err := ctl.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Deploys{Deploys: deploys}}); err != nil {
			ctl.term.Logger().Debug("deployments from deploy steps rejected", "error", err)
			wait.Until(ctx, nil, time.Now().Add(consensus.RetryInterval))
		}
	}
}

// CheckDeployments runs the checks that need the blob store, which the state machine cannot read, such as whether a new
// version accepts the inputs of the current one. It records the result of checks[i] in deploys[i].
func CheckDeployments(ctx context.Context, t *leader.Term, checks []deploy.Check, deploys []*weirv1.Deploying) {
	var readers errgroup.Group
	readers.SetLimit(maxComparisons)
	for i, check := range checks {
		d := deploys[i]
		var rejection error
		t.View(func(m *state.Machine) { rejection = m.CheckDeployedModel(check.RunID, &check.Config) })
		if rejection != nil {
			d.Problem, d.Compared = rejection.Error(), check.Current.GetDigest()
			continue
		}
		if check.Config.Model.Runtime == foreign.Kept {
			d.Problem = unservableReason(ctx, t, check.Config.Model)
			continue
		}
		if check.Config.Tried() {
			d.Secret = make([]byte, 16)
			_, _ = rand.Read(d.Secret) // never fails
		}
		d.Compared = check.Current.GetDigest()
		if !check.Config.ChangeInputs {
			d.Layout = check.Current.GetLayout() // A comparison replaces it.
		}
		shouldCompare := check.Current != nil && !check.Config.ChangeInputs && check.Current.Digest != check.Config.Model.Digest
		needsLabels := check.Config.Canary != nil && check.Config.Canary.NeedsLabels()
		if !shouldCompare && !needsLabels && check.Config.Measures() == nil && check.Config.Drift == nil && check.Config.By == "" {
			continue
		}
		readers.Go(func() error {
			if shouldCompare {
				d.Layout, d.Problem = compareSignatures(ctx, t, check)
			}
			if d.Problem == "" {
				d.Problem, d.Warning = checkRoutingKey(ctx, t, &check.Config)
			}
			if d.Problem == "" && needsLabels {
				d.Problem = checkTwoClasses(ctx, t, &check.Config)
			}
			if d.Problem == "" {
				d.Problem = checkDrift(ctx, t, &check.Config)
			}
			if d.Problem == "" {
				d.Problem = checkMeasures(ctx, t, &check.Config)
				// Metrics and slices that the deploy did not name must not prevent it. Their removal is reported.
				if config := &checks[i].Config; d.Problem != "" && check.Alias == "" && config.DropKeptMeasures() {
					d.Problem, d.Config = checkMeasures(ctx, t, config), EncodeConfig(*config)
				}
			}
			return nil
		})
	}
	_ = readers.Wait() // The goroutines return no errors.
}

// unservableReason explains why a model that is only stored, without a runtime, cannot be deployed.
func unservableReason(ctx context.Context, t *leader.Term, exported model.Exported) string {
	d, err := foreign.Read(ctx, t.Blobs(), exported.Prefix)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%s@%d: %s", exported.Name, exported.Version, d.Unserved())
}

// compareSignatures returns the layout in which the new version can serve the clients of the current version, or the
// reason why it cannot serve them. An unreadable signature passes, because loading the version reports that error later.
func compareSignatures(ctx context.Context, t *leader.Term, check deploy.Check) (layout *weirv1.Layout, problem string) {
	inherited := check.Current.Layout
	current, err := readSignature(ctx, t, check.Current.Prefix)
	if err != nil {
		t.Logger().Warn("cannot compare model versions", "deployment", check.Config.Name, "error", err)
		return inherited, ""
	}
	candidate, err := readSignature(ctx, t, check.Config.Model.Prefix)
	if err != nil {
		return inherited, ""
	}
	// If Weir trained both versions, a different input order means that the data has changed, so it is reported. An
	// imported model is adapted instead, because users have little control over its input order and datatypes. So is a
	// version that drops inputs, because its clients need a layout anyway.
	canAdapt := inherited != nil || check.Current.Runtime != "" || check.Config.Model.Runtime != ""
	difference := current.Difference(candidate)
	if dropsInputs := protocol.DropsInputs(current, candidate); canAdapt || dropsInputs {
		layout, err = protocol.InheritLayout(current, candidate, inherited, check.Config.Tried())
		switch {
		case err != nil:
			difference = err.Error()
		case dropsInputs:
			return layout, checkDropSupport(t)
		default:
			return layout, ""
		}
	}
	if difference == "" {
		return nil, ""
	}
	return nil, fmt.Sprintf("clients of version %d would get wrong predictions from version %d: %s; if this is intended, "+
		"set 'change_inputs: true' (--change-inputs); otherwise deploy under another name",
		check.Current.Version, check.Config.Model.Version, difference)
}

// checkDropSupport returns a problem if a part of the cluster cannot serve a layout with dropped inputs, or "".
func checkDropSupport(t *leader.Term) string {
	const feature = "dropping an input"
	var err error
	t.View(func(m *state.Machine) { err = m.CheckFeature(feature, rules.Chains, edition.DroppedInputs) })
	switch {
	case err != nil:
		return err.Error()
	case len(t.OutdatedServers(edition.DroppedInputs)) > 0:
		return feature + ": serving processes of an earlier release are still running; deploy again when they have been replaced"
	}
	return ""
}

// checkRoutingKey examines a routing key that is not an input of the version. It may be a parameter or a further column of
// the requests, so it is refused only if it resembles an input.
func checkRoutingKey(ctx context.Context, t *leader.Term, config *workflow.DeployConfig) (problem, warning string) {
	if config.By == "" || config.Model.Prefix == "" {
		return "", ""
	}
	signature, err := readSignature(ctx, t, config.Model.Prefix)
	if err != nil {
		t.Logger().Warn("cannot validate the routing key", "deployment", config.Name, "error", err)
		return "", ""
	}
	names := slices.Clone(config.KeepColumns)
	for _, input := range signature.Inputs {
		names = append(names, input.Name)
	}
	switch similar := humanize.Closest(config.By, names); {
	case slices.Contains(names, config.By):
	case similar != "":
		return fmt.Sprintf("by: the model has no input %q; did you mean %q? For a further column of the requests, list it in 'keep' too",
			config.By, similar), ""
	default:
		return "", fmt.Sprintf("by: %q is not an input of the model, so requests that do not send it are routed at random", config.By)
	}
	return "", ""
}

// checkMeasures returns a problem if the metrics or slices settings name a column that the version lacks, or "".
func checkMeasures(ctx context.Context, t *leader.Term, config *workflow.DeployConfig) string {
	if config.Measures() == nil {
		return ""
	}
	signature, err := readSignature(ctx, t, config.Model.Prefix)
	if err != nil {
		t.Logger().Warn("cannot validate deployment metrics", "deployment", config.Name, "error", err)
		return ""
	}
	if config.Model.Runtime != "" {
		if _, err := imported.TableOf(signature); err != nil {
			return "metrics and slices: " + err.Error()
		}
	}
	var names []string
	for _, column := range measure.Columns(signature) {
		names = append(names, column.Name)
	}
	return config.CheckMeasures(names)
}

// checkTwoClasses returns a problem if a canary cannot measure the calibration and the log loss of the version, or "".
func checkTwoClasses(ctx context.Context, t *leader.Term, config *workflow.DeployConfig) string {
	if config.Model.Prefix == "" {
		return ""
	}
	signature, err := readSignature(ctx, t, config.Model.Prefix)
	if err != nil {
		t.Logger().Warn("cannot validate the canary's limits", "deployment", config.Name, "error", err)
		return ""
	}
	if hasTasks := signature.Labels != nil && config.Model.Runtime == ""; len(signature.Classes) == 2 || hasTasks {
		return ""
	}
	return "canary: calibration and log_loss need a model with two classes; remove them, or judge the candidate by canary.metric"
}

// checkDrift returns a problem if the drift setting names a column that the version lacks, or "".
func checkDrift(ctx context.Context, t *leader.Term, config *workflow.DeployConfig) string {
	if config.Drift == nil || config.Model.Prefix == "" {
		return ""
	}
	signature, err := readSignature(ctx, t, config.Model.Prefix)
	if err != nil {
		t.Logger().Warn("cannot validate the drift settings", "deployment", config.Name, "error", err)
		return ""
	}
	return config.Drift.Check(signature)
}

// readSignature reads the inputs and outputs of a registered version.
func readSignature(ctx context.Context, t *leader.Term, prefix string) (*model.Signature, error) {
	ctx, cancel := context.WithTimeout(ctx, consensus.RPCTimeout)
	defer cancel()
	description, err := t.Blobs().Get(ctx, path.Join(prefix, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, err
	}
	return model.ReadSignature(description)
}

// EncodeConfig returns config as JSON. It cannot fail, because config was decoded from JSON.
func EncodeConfig(config workflow.DeployConfig) string {
	content, err := json.Marshal(config)
	if err != nil {
		panic(fmt.Sprintf("coordinator: encode settings: %v", err))
	}
	return string(content)
}
