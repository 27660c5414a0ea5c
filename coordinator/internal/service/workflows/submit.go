package workflows

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/scheduler"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/loggedrun"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// maxSpecBytes limits the size of a spec, which is stored with every run.
const maxSpecBytes = 1 << 20

// SubmitRun validates a workflow as far as possible without running it, and creates its run.
func (h Handler) SubmitRun(ctx context.Context, request *weirv1.SubmitRunRequest) (*weirv1.SubmitRunResponse, error) {
	c := h.newCall(ctx)
	if run, err := c.runs().ByRequestID(ctx, request.GetRequestId()); run != nil || err != nil {
		if err == nil && request.GetSpec() != "" && request.GetSpec() != run.Spec && len(request.GetSettings()) == 0 {
			err = errRequestIDReused(run)
		}
		return &weirv1.SubmitRunResponse{Run: run}, err
	}
	if err := c.retention.CheckQuota(ctx, c.Team(), request.GetRequestId()); err != nil {
		return nil, err
	}
	given := overridesOf(request)
	if err := beginFork(request); err != nil {
		return nil, err
	}
	inherited, err := c.applyBase(ctx, request)
	if err != nil {
		return nil, err
	}
	ownSpec := request.GetSpec() != ""
	numInputs := len(request.GetInputs())
	fromRun, err := c.applyFromRun(ctx, request)
	if !ownSpec {
		inherited = fromRun.GetNames()
	} else if len(request.GetInputs()) > numInputs {
		inherited = slices.Concat(inherited, fromRun.GetNames())
	}
	if err == nil {
		err = checkSize(request)
	}
	unchangedSpec := request.GetSpec()
	if err == nil {
		err = applySettings(request)
	}
	if err == nil && !request.GetAnew() { // A reproduction must be able to repeat any earlier run.
		err = checkCredentials(request)
	}
	if err == nil && (request.Fork == nil || request.Fork.Publish) {
		err = c.checkDeployPermission(request)
	}
	if err != nil {
		return nil, err
	}
	run, err := c.compileFrom(ctx, request, fromRun, given)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	c.inheritNames(run, inherited)
	if err := c.setSubmitter(ctx, run, request); err != nil {
		return nil, err
	}
	for _, step := range run.Steps {
		if step.Job != nil {
			step.Job.Vouched = auth.CallOf(ctx).HasClusterSecret || auth.CallOf(ctx).Vouched
		}
	}
	if terms := request.GetTerms(); terms != nil {
		if run.Job, err = c.jobs.JobControl(ctx, weirv1.JobKind_JOB_KIND_WORKFLOW, terms); err != nil {
			return nil, err
		}
	}
	warnings, err := c.checkFeasible(run)
	if err != nil {
		return nil, status.Error(codes.ResourceExhausted, err.Error())
	}
	if fromRun != nil || run.Spec != unchangedSpec {
		before := workflow.SeenFolders(unchangedSpec, run.Workflows, fromRun.GetSteps())
		after := workflow.SeenFolders(run.Spec, run.Workflows, run.Steps)
		codeWarnings, err := checkCode(run, run.Steps, before, after)
		if err != nil {
			return nil, err
		}
		warnings = append(warnings, codeWarnings...)
	}
	switch {
	case fromRun == nil:
	case request.Fork != nil:
		warnings = append(warnings, revisionWarnings(run, fromRun)...)
	case request.GetAnew():
		warnings = append(warnings, reproductionWarnings(run, fromRun)...)
	default:
		warnings = append(warnings, startOverWarnings(run, fromRun)...)
	}
	result, err := c.Execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_Submit{Submit: run}})
	if err != nil {
		return nil, err
	}
	// A retried request returns the run that the first one created.
	created, err := c.runs().Reload(result.RunID)
	if err == nil && created.Id != run.Id && (created.SpecSha256 != run.SpecSha256 || !maps.Equal(created.Inputs, run.Inputs)) {
		err = errRequestIDReused(created)
	}
	return &weirv1.SubmitRunResponse{Run: created, Warnings: warnings}, err
}

// compileFrom builds the run for a request, including the parts that it inherits from fromRun, which may be nil.
func (c *call) compileFrom(ctx context.Context, request *weirv1.SubmitRunRequest, fromRun *weirv1.Run, given overrides) (*weirv1.Run, error) {
	if err := checkNoInspection(fromRun); err != nil {
		return nil, err
	}
	if request.Fork != nil {
		return c.compileFork(ctx, request, fromRun, given)
	}
	var kept []*weirv1.NameUse
	if request.GetAnew() || fromRun.GetFork() != nil { // The original run may have moved a name such as clicks@latest itself.
		kept = slices.DeleteFunc(slices.Clone(fromRun.GetNames()), given.mentions)
	}
	run, err := c.compile(ctx, request, kept...)
	if err == nil && len(kept) > 0 {
		err = c.checkNamesVisible(fromRun.Number, run.Names)
	}
	if err != nil || fromRun == nil {
		return run, err
	}
	if request.GetAnew() {
		_ = c.keepEdition(run, fromRun) // If it cannot, the comparison shows what the current edition has corrected.
	}
	if parent := fromRun.Fork; request.GetAnew() && parent != nil { // The new run trains from step 0 to the fork's step.
		run.Fork = &weirv1.Fork{Run: parent.Run, Number: parent.Number, Step: parent.Step, At: parent.At, Publishes: parent.Publishes}
		workflow.OmitSteps(run, func(step *weirv1.Step) bool { return runview.Step(fromRun, step.Name) == nil })
		if err := c.reproduceRevision(ctx, run, fromRun); err != nil {
			return nil, err
		}
	} else if request.GetAnew() {
		if err := c.reproducePublished(ctx, run, fromRun); err != nil {
			return nil, err
		}
	}
	if request.GetAnew() || (fromRun.Fork != nil && len(given.inputs) == 0) { // With other data, it must not replace the original.
		inheritChain(run, fromRun)
	}
	var stale []string
	if len(given.code) > 0 { // The caller expects the results of this code.
		stale = staleSteps(fromRun)
	}
	if !inheritTime(run, fromRun, request) && (request.GetAnew() || !request.GetFresh()) {
		err = c.reuseOutputs(run, fromRun, request.GetAnew(), stale...)
	}
	return run, err
}

func (c *call) mayDeploy() bool {
	return c.Caller() == nil || c.Caller().HasRole(rbac.Operator, c.Team())
}

// checkDeployPermission rejects a workflow with a deploy or alias step, directly or nested, unless the caller has the
// operator role.
func (c *call) checkDeployPermission(request *weirv1.SubmitRunRequest) error {
	if c.mayDeploy() {
		return nil
	}
	names := &nameResolver{call: c.forTeam(c.Team())} // for steps that run a registered workflow
	if action := operatorAction(request, names.find); action != "" {
		return status.Errorf(codes.PermissionDenied, "%s: %s", action, c.Caller().Require(rbac.Operator, c.Team()))
	}
	return nil
}

// operatorAction describes a step of the workflow, or of a nested one, that requires the operator role. It returns "" if
// there is none.
func operatorAction(request *weirv1.SubmitRunRequest, names workflow.Names) string {
	specs := append(slices.Collect(maps.Values(request.GetWorkflows())), request.GetSpec())
	for _, text := range specs {
		draft := workflow.Check(request.GetSpecName(), text, workflow.Options{Workflows: request.GetWorkflows(), Names: names})
		for _, unit := range slices.Concat(draft.Units, draft.Nested) {
			if action := stepAction(unit); action != "" {
				return action
			}
		}
	}
	return ""
}

// stepAction is operatorAction for one step.
func stepAction(step workflow.DraftStep) string {
	switch traits := workflow.TraitsOf(step.Operator); {
	case traits.Deploys:
		return "step " + step.Name + " deploys a model"
	case traits.MovesAlias:
		return "step " + step.Name + " moves an alias"
	}
	return ""
}

// errRequestIDReused rejects a request that reuses the id of a different request. The caller would otherwise get the
// wrong run.
func errRequestIDReused(created *weirv1.Run) error {
	return status.Errorf(codes.AlreadyExists,
		"the request id was already used for run %d, which has a different workflow or inputs; use a new request id", created.Number)
}

// checkSize rejects a spec over maxSpecBytes.
func checkSize(request interface {
	GetSpecName() string
	GetSpec() string
},
) error {
	if bytes := len(request.GetSpec()); bytes > maxSpecBytes {
		return status.Errorf(codes.InvalidArgument, "%s has %d bytes, but the limit for a workflow is %d",
			cmp.Or(request.GetSpecName(), "the workflow"), bytes, maxSpecBytes)
	}
	return nil
}

// checkCredentials rejects a request whose workflow or inputs contain a credential.
func checkCredentials(request *weirv1.SubmitRunRequest) error {
	options := workflow.Options{Inputs: request.GetInputs(), Workflows: request.GetWorkflows()}
	if err := workflow.CheckCredentials(request.GetSpecName(), request.GetSpec(), options); err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	return nil
}

// requireEdition refuses a workflow with a feature that some coordinator or node lacks. subject starts the message.
func (c *call) requireEdition(ctx context.Context, subject string, compiled *workflow.Workflow) error {
	if compiled.Edition() <= edition.Released {
		return nil
	}
	return c.RequireFeature(ctx, subject+compiled.NewestFeature(), rules.Chains, compiled.Edition())
}

// compile builds the run for a request. known pins the resolution of some names.
func (c *call) compile(ctx context.Context, request *weirv1.SubmitRunRequest, known ...*weirv1.NameUse) (*weirv1.Run, error) {
	names := &nameResolver{call: c.forTeam(c.Team()), known: known}
	options := workflow.Options{
		Inputs: request.GetInputs(), Workflows: request.GetWorkflows(), Names: names.find,
		Secrets: c.secretChecker(ctx), Destinations: c.destinationChecker(ctx),
	}
	if !request.GetAnew() && (request.Fork == nil || request.Fork.Publish) { // Other requests do not repeat side effects.
		options.Buckets = c.bucketChecker(ctx)
	}
	compiled, err := workflow.Compile(request.GetSpecName(), request.GetSpec(), options)
	if err != nil {
		return nil, err
	}
	if err := c.requireEdition(ctx, request.GetSpecName()+": ", compiled); err != nil {
		return nil, err
	}
	if err := cmp.Or(compiled.CheckLocks(request.GetCode()), c.checkOptionalAliases(compiled, names)); err != nil {
		return nil, err
	}
	id, err := lookup.NewRunID()
	if err != nil {
		return nil, err
	}
	run := &weirv1.Run{
		Id: id, State: weirv1.RunState_RUN_STATE_PENDING, Spec: request.GetSpec(), SpecSha256: cas.Digest([]byte(request.GetSpec())),
		Numerics: c.Config().Numerics, Edition: uint32(c.Edition()), Names: names.used,
		Fresh: request.GetFresh() || request.GetAnew(),
	}
	compiled.Fill(run)
	run.LogFormat = c.Format()
	setTurns(run, compiled)
	if run.LogicalTime, err = submittedTime(compiled.Starts, request.GetTime()); err != nil {
		return nil, err
	}
	// Without digests, the step cache cannot detect changed objects. Built-in operators detect that themselves.
	for _, step := range unverifiedReaders(compiled, request.GetFiles()) {
		_, runsCode := workflow.CodeOf(step)
		run.Fresh = run.Fresh || request.GetLike() != "" || (runsCode && step.Reuse) || step.Children != nil
	}
	if err := pruneForDrill(run, request.GetDrill()); err != nil {
		return nil, err
	}
	run.Priority = cmp.Or(request.GetPriority(), run.Priority)
	if err := c.checkNamesFree(run); err != nil {
		return nil, err
	}
	if err := c.packFiles(ctx, run, request); err != nil {
		return nil, err
	}
	for _, fault := range request.GetFaults() {
		i := slices.IndexFunc(run.Steps, func(step *weirv1.Step) bool { return step.Name == firstStep(fault) })
		if i < 0 {
			return nil, fmt.Errorf("fault: workflow %s has no step %q", run.Workflow, fault.GetStep())
		}
		killsScript := run.Steps[i].Reproducible && (fault.GetKind() == "" || fault.GetKind() == "kill")
		if fault.GetRole() == weirv1.Role_ROLE_COMMAND && !killsScript {
			return nil, errors.New("fault: a command accepts faults only while it runs, except for the kill of a reproducible one; use 'weir drill run'")
		}
		if _, err := stateview.PlannedFault(fault); err != nil {
			return nil, err
		}
		if err := checkFaultTarget(run.Steps[i], fault); err != nil {
			return nil, err
		}
		run.Steps[i].Faults = append(run.Steps[i].Faults, fault)
	}
	return run, nil
}

// checkFaultTarget refuses a fault whose process or training step a step will not have.
func checkFaultTarget(step *weirv1.Step, f *weirv1.Fault) error {
	if step.Children == nil && !proc.IsTraining(step) && f.Role != weirv1.Role_ROLE_COMMAND && f.Point == "" {
		return fmt.Errorf("fault: step %s is no training job, so the fault could never fire; name a training step, or the command of a reproducible script",
			step.Name)
	}
	isTarget := func(g *weirv1.TaskGroup) bool { return g.Role == f.Role && f.Index < max(g.Count, g.Most) }
	if step.Children != nil || slices.ContainsFunc(step.Groups, isTarget) {
		return nil
	}
	return fmt.Errorf("fault: step %s has no %s %d, so the fault could never fire; indexes start at 0", step.Name, taskid.RoleName(f.Role), f.Index)
}

// firstStep returns the top-level step that a fault targets. A step of a child run is addressed as "trial/3/train".
func firstStep(fault *weirv1.Fault) string {
	step, _, _ := strings.Cut(fault.GetStep(), "/")
	return step
}

// checkFeasible rejects a run with a gang that the nodes could never fit, unless there are no nodes to judge by.
// Unmatched labels only cause a warning, because a matching node may join.
func (c *call) checkFeasible(run *weirv1.Run) (warnings []string, err error) {
	var nodes []schedule.Node
	var settings *weirv1.QueueSettings
	c.View(func(m *state.Machine) { nodes, settings = m.SchedulableNodes(), m.QueueSettings() })
	if granted := scheduler.GrantedPriority(c.Term, run); granted < run.Priority {
		warnings = append(warnings, fmt.Sprintf("the run's priority is limited to %s, the maximum that the queue settings allow for its owner",
			workflow.PriorityName(granted)))
	}
	if len(nodes) == 0 {
		return warnings, nil
	}
	for _, step := range run.Steps {
		gang := schedule.Gang{
			Key: step.Name, Numerics: run.Numerics, Edition: edition.Edition(run.Edition), Where: step.Where, PerNode: int(step.PerNode),
			Team: scheduler.TeamOf(c.Term, run), User: run.User,
		}
		if step.Image != "" {
			if err := c.checkImageNode(step); err != nil {
				return warnings, err
			}
			gang.Where = append(slices.Clip(gang.Where), schedule.RunsImages)
		}
		warning, waits := checkLabels(step, nodes)
		if warning != "" {
			warnings = append(warnings, warning)
		}
		if waits {
			continue
		}
		for _, group := range step.Groups {
			for range group.Count {
				gang.Tasks = append(gang.Tasks, schedule.Task{Role: group.Role, Resources: schedule.FromProto(group.Resources)})
			}
		}
		if len(gang.Tasks) == 0 {
			continue
		}
		gang.Tasks, gang.Where = gangplan.WithSelectors(step, gang.Tasks, gang.Where)
		if exceeded := schedule.ExceededLimit(settings, &gang); exceeded != "" && !workflow.TraitsOf(step.Operator).Deploys {
			warnings = append(warnings, fmt.Sprintf("step %s will wait until an admin raises a limit: %s", step.Name, exceeded))
		}
		err := schedule.CheckFeasible(nodes, gang)
		if err == nil {
			continue
		}
		var all []schedule.Node
		c.View(func(m *state.Machine) { all = m.AllNodes() })
		if schedule.CheckFeasible(all, gang) != nil {
			return warnings, fmt.Errorf("step %s can never run on this cluster: %w%s", step.Name, err, explainReservation(step))
		}
		warnings = append(warnings, fmt.Sprintf("step %s will wait until drained or disconnected nodes or withheld GPUs return; see 'weir node ls'", step.Name))
	}
	return warnings, nil
}

// explainReservation says what the tasks of a training job are, if its workflow does not show that. It returns a suffix for a message.
func explainReservation(step *weirv1.Step) string {
	if !step.MayHost {
		return ""
	}
	return fmt.Sprintf("; 'resources' applies to each of its %d workers and %d parameter servers, even if they run in one process, so request less",
		proc.GroupOf(step, weirv1.Role_ROLE_WORKER).GetCount(), proc.GroupOf(step, weirv1.Role_ROLE_PS).GetCount())
}

// checkLabels returns a warning if no node matches one of a step's selectors, in which case the step waits, or if the
// step's servers cannot be spread as requested.
func checkLabels(step *weirv1.Step, nodes []schedule.Node) (warning string, waits bool) {
	for _, group := range append([]*weirv1.TaskGroup{nil}, step.Groups...) {
		where := slices.Concat(step.Where, group.GetWhere())
		zones := make(map[string]bool)
		for _, node := range nodes {
			if schedule.Matches(node.Record, where) {
				zones[schedule.Zone(node.Record, group.GetSpread())] = true
			}
		}
		if len(zones) == 0 {
			return fmt.Sprintf("step %s will wait: no ready node has the labels %s; see 'weir node ls'", step.Name, schedule.DescribeWhere(where)), true
		}
		if len(zones) == 1 && group.GetSpread() != "" {
			warning = fmt.Sprintf("step %s cannot spread its servers: their ready nodes do not differ in the label %s; see 'weir node ls'",
				step.Name, group.Spread)
		}
	}
	return warning, false
}

// checkImageNode rejects a step with an image unless some node, whether ready or not, can run it.
func (c *call) checkImageNode(step *weirv1.Step) error {
	var all []schedule.Node
	c.View(func(m *state.Machine) { all = m.AllNodes() })
	if slices.ContainsFunc(all, func(node schedule.Node) bool {
		return schedule.Matches(node.Record, []*weirv1.Where{schedule.RunsImages})
	}) {
		return nil
	}
	return fmt.Errorf("step %s: %s", step.Name, schedule.NoImageNode)
}

// setSubmitter sets the user, tags, note and request id of a new run.
func (c *call) setSubmitter(ctx context.Context, run *weirv1.Run, request *weirv1.SubmitRunRequest) error {
	if err := loggedrun.CheckLabels(request.GetTags(), request.GetNote()); err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	run.User, run.Tags, run.Note, run.RequestId = cmp.Or(auth.CallOf(ctx).User, request.GetUser()), request.GetTags(), request.GetNote(), request.GetRequestId()
	return nil
}

// pruneForDrill reduces a run to the drilled step and its dependencies. A drill's results may be deliberately wrong, so
// they must not reach the registry or a deployment, or trigger a schedule. An empty name leaves the run unchanged.
func pruneForDrill(run *weirv1.Run, name string) error {
	if name == "" {
		return nil
	}
	needed := make(map[string]bool)
	for open := []string{name}; len(open) > 0; open = open[1:] {
		i := slices.IndexFunc(run.Steps, func(step *weirv1.Step) bool { return step.Name == open[0] })
		if i < 0 {
			return fmt.Errorf("drill: workflow %s has no step %q", run.Workflow, open[0])
		}
		if !needed[open[0]] {
			needed[open[0]], open = true, append(open, run.Steps[i].Needs...)
		}
	}
	run.Steps = slices.DeleteFunc(run.Steps, func(step *weirv1.Step) bool { return !needed[step.Name] })
	run.Workflow = run.Workflow + "-drill"
	run.Results = nil
	run.Notify = nil
	return nil
}

// checkNamesFree rejects a run early if its steps would create names that other teams own.
func (c *call) checkNamesFree(run *weirv1.Run) (err error) {
	if c.Team() != "" {
		c.ViewAll(func(m *state.Machine) { err = m.CheckClaims(run.Steps, c.Team()) })
	}
	return err
}

// packFiles attaches the files and code of a request to a new run. Large file lists and outputs go to the blob store
// instead of the state (see package cas).
func (c *call) packFiles(ctx context.Context, run *weirv1.Run, request *weirv1.SubmitRunRequest) (err error) {
	run.Files, run.Packs = request.GetFiles(), true
	run.OwnFolders, run.Code = request.GetOwnFolders(), slices.Concat(storableCode(request.GetCode()), run.Code)
	run.Files, run.FileList, err = cas.New(c.Blobs()).PackFiles(ctx, run.Files)
	if err != nil {
		return fmt.Errorf("store the list of input files: %w", err)
	}
	return nil
}

// secretChecker returns the function for workflow.Options.Secrets.
func (c *call) secretChecker(ctx context.Context) func(name string) error {
	team := cmp.Or(c.Team(), auth.CallerTeam(ctx))
	return func(name string) error {
		if c.Caller() != nil {
			if err := c.Caller().Require(rbac.Viewer, c.Team()); err != nil {
				return err
			}
		}
		var found *weirv1.Secret
		c.View(func(m *state.Machine) { found = m.Directory().Secret(team, name) })
		return secrets.CheckUsable(team, name, found)
	}
}
