package workflows

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/scheduler"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/workflow"
)

// maxSpecBytes bounds a spec; it is kept with every run.
const maxSpecBytes = 1 << 20

// SubmitRun checks everything that can be known before a process starts.
func (h Handler) SubmitRun(ctx context.Context, request *weirv1.SubmitRunRequest) (*weirv1.SubmitRunResponse, error) {
	c := h.newCall(ctx)
	if run, err := c.runs().ByRequestID(ctx, request.GetRequestId()); run != nil || err != nil {
		if err == nil && request.GetSpec() != "" && request.GetSpec() != run.Spec && len(request.GetSettings()) == 0 {
			err = errOtherRequest(run)
		}
		return &weirv1.SubmitRunResponse{Run: run}, err
	}
	if err := c.retention.CheckQuota(ctx, c.Team(), request.GetRequestId()); err != nil {
		return nil, err
	}
	inherited, err := c.completeBase(ctx, request)
	if err != nil {
		return nil, err
	}
	ownSpec := request.GetSpec() != ""
	given := len(request.GetInputs())
	like, err := c.completeRequest(ctx, request)
	if !ownSpec {
		inherited = like.GetNames()
	} else if len(request.GetInputs()) > given {
		inherited = slices.Concat(inherited, like.GetNames())
	}
	if err == nil {
		err = checkSize(request)
	}
	if err == nil {
		err = writeSettings(request)
	}
	if err == nil {
		err = c.mayDeploy(request)
	}
	if err != nil {
		return nil, err
	}
	run, err := c.compile(ctx, request)
	if err == nil && like != nil && (request.GetAnew() || !request.GetFresh()) {
		err = c.reuseOutputs(run, like, request.GetAnew())
	}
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
	result, err := c.Execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_Submit{Submit: run}})
	if err != nil {
		return nil, err
	}
	// A repeated request finds the run that the first one made.
	made, err := c.runs().Reload(result.RunID)
	if err == nil && made.Id != run.Id && (made.SpecSha256 != run.SpecSha256 || !maps.Equal(made.Inputs, run.Inputs)) {
		err = errOtherRequest(made)
	}
	return &weirv1.SubmitRunResponse{Run: made, Warnings: warnings}, err
}

// mayDeploy refuses a workflow that deploys, itself or by one that it names, to whoever may run workflows but not deploy.
func (c *call) mayDeploy(request *weirv1.SubmitRunRequest) error {
	if c.Caller() == nil || c.Caller().May(rbac.Operator, c.Team()) {
		return nil
	}
	if step := deployingStep(request); step != "" {
		return status.Errorf(codes.PermissionDenied, "step %s deploys a model: %s", step, c.Caller().Lacks(rbac.Operator, c.Team()))
	}
	return nil
}

// deployingStep returns the name of a step that deploys, in the workflow or in one that it names, or "".
func deployingStep(request *weirv1.SubmitRunRequest) string {
	texts := append(slices.Collect(maps.Values(request.GetWorkflows())), request.GetSpec())
	for _, text := range texts {
		deploys := func(s workflow.DraftStep) bool { return workflow.TraitsOf(s.Operator).Deploys }
		units := workflow.Check(request.GetSpecName(), text, workflow.Options{Workflows: request.GetWorkflows()}).Units
		if i := slices.IndexFunc(units, deploys); i >= 0 {
			return units[i].Name
		}
	}
	return ""
}

// errOtherRequest refuses a request that has the id of another one: whoever sent it would take that one's run for its own.
func errOtherRequest(made *weirv1.Run) error {
	return status.Errorf(codes.AlreadyExists, "the request id was already used for run %d, which has a different workflow or inputs; use a new request id", made.Number)
}

// checkSize refuses a spec that is too long to be looked at, or kept.
func checkSize(request interface {
	GetSpecName() string
	GetSpec() string
},
) error {
	if bytes := len(request.GetSpec()); bytes > maxSpecBytes {
		return status.Errorf(codes.InvalidArgument, "%s has %d bytes, but the limit for a workflow is %d", cmp.Or(request.GetSpecName(), "the workflow"), bytes, maxSpecBytes)
	}
	return nil
}

// compile returns the run that a request asks for. known says what some names mean for it.
func (c *call) compile(ctx context.Context, request *weirv1.SubmitRunRequest, known ...*weirv1.NameUse) (*weirv1.Run, error) {
	names := &nameResolver{call: c.forTeam(c.Team()), known: known}
	compiled, err := workflow.Compile(request.GetSpecName(), request.GetSpec(), workflow.Options{
		Inputs: request.GetInputs(), Workflows: request.GetWorkflows(), Names: names.find, Secrets: c.secretChecker(ctx),
	})
	if err != nil {
		return nil, err
	}
	if needed := compiled.Edition(); c.Edition() < needed || needed > edition.First && !c.AwaitRule(ctx, state.RuleNewValues) ||
		needed >= edition.Third && !c.AwaitRule(ctx, state.RuleFlow) {
		return nil, fmt.Errorf("%s uses a feature that some nodes or coordinators do not support yet; upgrade them all, then resubmit", request.GetSpecName())
	}
	id, err := lookup.NewRunID()
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(request.GetSpec()))
	run := &weirv1.Run{
		Id: id, State: weirv1.RunState_RUN_STATE_PENDING, Spec: request.GetSpec(), SpecSha256: hex.EncodeToString(sum[:]),
		Numerics: c.Config().Numerics, Edition: uint32(c.Edition()), Names: names.used,
		Fresh: request.GetFresh() || request.GetAnew(),
	}
	compiled.Fill(run)
	run.LogFormat = c.formatOfRuns(ctx)
	// Without digests the step cache cannot notice that objects have changed. Weir's own operators know that themselves.
	for _, step := range unverifiedReaders(compiled, request.GetFiles()) {
		_, runsCode := workflow.CodeOf(step)
		run.Fresh = run.Fresh || request.GetLike() != "" || runsCode && step.Reuse || step.Children != nil
	}
	if slices.ContainsFunc(run.Steps, func(step *weirv1.Step) bool { return step.Job != nil }) {
		if err := c.RequireRule(ctx, state.RuleJobs); err != nil {
			return nil, err
		}
	}
	if err := c.checkDiskLimits(ctx, run); err != nil {
		return nil, err
	}
	if err := cutForDrill(run, request.GetDrill()); err != nil {
		return nil, err
	}
	if run.Priority = cmp.Or(request.GetPriority(), run.Priority); run.Priority != 0 && !c.AwaitRule(ctx, state.RuleQueue) {
		return nil, errors.New("priority: not supported until all coordinators are upgraded")
	}
	if err := c.dropUnsupported(run); err != nil {
		return nil, err
	}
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
		if _, err := state.PlannedFault(fault); err != nil {
			return nil, err
		}
		run.Steps[i].Faults = append(run.Steps[i].Faults, fault)
	}
	return run, nil
}

// formatOfRuns returns Run.log_format for a new run. A cluster that has just been founded gets the moment that it needs to
// raise its format, so that its first run follows the same rules as its second.
func (c *call) formatOfRuns(ctx context.Context) uint32 {
	var founded bool
	c.View(func(m *state.Machine) { founded = m.FoundedWith(state.RuleFlow) })
	if c.Has(state.RuleFlow) || founded && c.AwaitRule(ctx, state.RuleFlow) {
		return c.Format()
	}
	return 0
}

// firstStep returns the step of the run that a fault is in. One of a run that this step starts is named "trial/3/train".
func firstStep(fault *weirv1.Fault) string {
	step, _, _ := strings.Cut(fault.GetStep(), "/")
	return step
}

// checkFeasible refuses a run with a gang that the nodes could never hold. Without nodes nobody knows. It warns of labels that no node has:
// one may come that has them.
func (c *call) checkFeasible(run *weirv1.Run) (warnings []string, err error) {
	var nodes []schedule.Node
	var settings *weirv1.QueueSettings
	c.View(func(m *state.Machine) { nodes, settings = m.Room(), m.QueueSettings() })
	if granted := scheduler.GrantedPriority(c.Term, run); granted < run.Priority {
		warnings = append(warnings, fmt.Sprintf("the run's priority is limited to %s, the maximum that the queue settings allow for its owner", workflow.PriorityName(granted)))
	}
	if len(nodes) == 0 {
		return warnings, nil
	}
	for _, step := range run.Steps {
		gang := schedule.Gang{
			Key: step.Name, Numerics: run.Numerics, Edition: edition.Edition(run.Edition), Where: step.Where, PerNode: int(step.PerNode),
			Team: scheduler.TeamOf(c.Term, run), Person: run.User,
		}
		if !slices.ContainsFunc(nodes, func(node schedule.Node) bool { return schedule.Meets(node.Record, step.Where) }) {
			warnings = append(warnings, fmt.Sprintf("step %s will wait: no ready node has the labels %s; see 'weir node ls'", step.Name, schedule.DescribeWhere(step.Where)))
			continue
		}
		for _, group := range step.Groups {
			for range group.Count {
				gang.Places = append(gang.Places, schedule.Place{Role: group.Role, Resources: schedule.FromProto(group.Resources)})
			}
		}
		if len(gang.Places) == 0 {
			continue
		}
		if beyond := schedule.BeyondLimit(settings, &gang); beyond != "" && !workflow.TraitsOf(step.Operator).Deploys {
			warnings = append(warnings, fmt.Sprintf("step %s will wait until an admin raises a limit: %s", step.Name, beyond))
		}
		err := schedule.Possible(nodes, gang)
		if err == nil {
			continue
		}
		var all []schedule.Node
		c.View(func(m *state.Machine) { all = m.AllNodes() })
		if schedule.Possible(all, gang) != nil {
			return warnings, fmt.Errorf("step %s can never run on this cluster: %w", step.Name, err)
		}
		warnings = append(warnings, fmt.Sprintf("step %s will wait until drained or disconnected nodes return; see 'weir node ls'", step.Name))
	}
	return warnings, nil
}

// setSubmitter writes to a new run who submitted it, and what they say of it.
func (c *call) setSubmitter(ctx context.Context, run *weirv1.Run, request *weirv1.SubmitRunRequest) error {
	if !c.Has(state.RuleArchive) {
		if len(request.GetTags()) > 0 || request.GetNote() != "" {
			return status.Error(codes.FailedPrecondition, "tags and notes require a newer release on all coordinators; see 'weir coordinator ls'")
		}
		return nil
	}
	if err := state.CheckLabels(request.GetTags(), request.GetNote()); err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	run.User, run.Tags, run.Note, run.RequestId = cmp.Or(auth.CallOf(ctx).User, request.GetUser()), request.GetTags(), request.GetNote(), request.GetRequestId()
	return nil
}

// cutForDrill leaves a run the step that a drill is about, and those that it needs. What a drill makes may be wrong on purpose: it must reach no
// registry and no deployment, and start no other workflow. Without a name the run stays as it is.
func cutForDrill(run *weirv1.Run, name string) error {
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
	run.Workflow, run.Results = run.Workflow+"-drill", nil
	return nil
}

// checkDiskLimits refuses a run with resources.disk while a coordinator that would ignore the limit can become leader.
func (c *call) checkDiskLimits(ctx context.Context, run *weirv1.Run) error {
	if !slices.ContainsFunc(run.Steps, workflow.LimitsDisk) {
		return nil
	}
	return c.RequireRule(ctx, state.RuleNodeHealth)
}

// checkNamesFree refuses a run whose steps would use names that other teams have, before it does any work.
func (c *call) checkNamesFree(run *weirv1.Run) (err error) {
	if c.Team() != "" && c.Has(state.RuleTeams) {
		c.ViewAll(func(m *state.Machine) { err = m.Claims(run.Steps, c.Team()) })
	}
	return err
}

// What is large lies in the blob store and not in the state: lists of files, and values that steps hand on. See package object.

// packFiles gives a new run the files and folders of a request, and lets its steps store what is large. Clients of the first release
// name files by their paths alone, and their commands run where the agents were started.
func (c *call) packFiles(ctx context.Context, run *weirv1.Run, request *weirv1.SubmitRunRequest) (err error) {
	run.Files = request.GetFiles()
	// An old node could not read what is stored, and an old coordinator would refuse it as a setting.
	run.Packs = (c.Has(state.RulePacks) || request.GetOwnFolders() && c.AwaitRule(ctx, state.RulePacks)) && edition.Edition(run.Edition).Has(edition.StoredValues)
	if !run.Packs {
		run.Code = nil
		return nil
	}
	run.OwnFolders, run.Code = request.GetOwnFolders(), slices.Concat(request.GetCode(), run.Code)
	run.Files, run.FileList, err = cas.In(c.Blobs()).PackFiles(ctx, run.Files)
	if err != nil {
		return fmt.Errorf("store the list of input files: %w", err)
	}
	return nil
}

// dropUnsupported lets a run that a released coordinator has to understand as well go without what only this release knows, or says what
// it cannot go without.
func (c *call) dropUnsupported(run *weirv1.Run) error {
	what := ""
	for _, step := range run.Steps {
		if step.Children != nil || step.OutlivesFailure || step.TimeoutMs > 0 || step.GraceMs > 0 {
			what = "step " + step.Name
		}
	}
	if run.GoesOn || len(run.Results) > 0 {
		what = "'outputs' and 'on_failure'"
	}
	if c.Has(state.RuleChildren) || what != "" && c.AwaitRule(c.Context(), state.RuleChildren) {
		return nil
	}
	if what != "" {
		return fmt.Errorf("%s: not supported until all coordinators are upgraded", what)
	}
	for _, step := range run.Steps {
		step.After, step.Reads, step.Reuse = nil, nil, false
	}
	return nil
}

// nameResolver finds what the names in a spec mean, and keeps it for the run: a name is looked up once.
type nameResolver struct {
	call *call
	// known are those that were looked up before, by the run that is tried again or by its parent.
	known []*weirv1.NameUse
	// used are those that the spec has.
	used []*weirv1.NameUse
	// awaited are the causes for which the workflow starts: what they name may have no version yet. Then used stays as it is.
	awaited []*weirv1.Start
}

// find is the lookup for workflow.Compile.
func (n *nameResolver) find(wanted workflow.Kind, name workflow.Name) (string, error) {
	kind := kindOf(wanted)
	same := func(use *weirv1.NameUse) bool { return use.Kind == kind && use.Written == name.String() }
	if i := slices.IndexFunc(n.used, same); i >= 0 {
		return n.value(n.used[i])
	}
	if !n.call.AwaitRule(n.call.Context(), state.RuleNames) {
		return "", errors.New("named models and datasets require the newest release of Weir on all coordinators")
	}
	var use *weirv1.NameUse
	var err error
	if i := slices.IndexFunc(n.known, same); i >= 0 {
		use = n.known[i]
	} else {
		n.call.View(func(m *state.Machine) { use, err = m.Find(kind, name) })
	}
	if err != nil {
		if slices.ContainsFunc(n.awaited, func(s *weirv1.Start) bool { return awaits(s, kind, name.Base) }) {
			return placeholderValue, nil
		}
		return "", errors.New(strings.TrimPrefix(err.Error(), state.ErrNotFound.Error()+": "))
	}
	n.used = append(n.used, use)
	return n.value(use)
}

// value returns what a name stands for. A workflow is read now, and may lie in the blob store.
func (n *nameResolver) value(use *weirv1.NameUse) (string, error) {
	if use.Kind != state.KindWorkflow {
		return use.Value, nil
	}
	ctx, cancel := context.WithTimeout(n.call.Context(), wait.RPCTimeout)
	defer cancel()
	return cas.In(n.call.Blobs()).Resolve(ctx, use.Value)
}

// kindOf says which names are meant where a value of some kind is wanted.
func kindOf(kind workflow.Kind) string {
	switch kind {
	case workflow.File, workflow.Records:
		return state.KindData
	case workflow.WorkflowKind:
		return state.KindWorkflow
	}
	return state.KindModel
}

// placeholderValue stands for a model or dataset that does not exist. Every setting that accepts a name accepts it.
const placeholderValue = `{"$file":"later","bytes":0,"object":""}`

// awaits reports whether a workflow starts when there is a new version of something.
func awaits(start *weirv1.Start, kind, base string) bool {
	wanted := start.GetData()
	if kind == state.KindModel {
		wanted = start.GetModel()
	}
	name, ok := workflow.ParseName(wanted)
	return wanted == base || ok && name.Base == base
}

// secretChecker returns the lookup for workflow.Compile.
func (c *call) secretChecker(ctx context.Context) func(name string) error {
	team := cmp.Or(c.Team(), auth.CallerTeam(ctx))
	return func(name string) error {
		if c.Caller() != nil {
			if err := c.Caller().Lacks(rbac.Viewer, c.Team()); err != nil {
				return err
			}
		}
		var found *weirv1.Secret
		c.View(func(m *state.Machine) { found = m.Secret(team, name) })
		return secrets.CheckUsable(team, name, found)
	}
}
