package coordinator

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// maxSpecBytes bounds a spec; it is kept with every run.
const maxSpecBytes = 1 << 20

// SubmitRun checks everything that can be known before a process starts.
func (s *controlService) SubmitRun(ctx context.Context, request *weirv1.SubmitRunRequest) (*weirv1.SubmitRunResponse, error) {
	t := callOf(ctx).term
	if run, err := t.requestedRun(ctx, request.GetRequestId()); run != nil || err != nil {
		if err == nil && request.GetSpec() != "" && request.GetSpec() != run.Spec && len(request.GetSettings()) == 0 {
			err = errOtherRequest(run)
		}
		return &weirv1.SubmitRunResponse{Run: run}, err
	}
	if err := t.checkStoreQuota(ctx, t.team, request.GetRequestId()); err != nil {
		return nil, err
	}
	inherited, err := t.completeBase(ctx, request)
	if err != nil {
		return nil, err
	}
	ownSpec := request.GetSpec() != ""
	given := len(request.GetInputs())
	like, err := t.completeRequest(ctx, request)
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
		err = t.mayDeploy(request)
	}
	if err != nil {
		return nil, err
	}
	run, err := t.compile(ctx, request)
	if err == nil && like != nil && (request.GetAnew() || !request.GetFresh()) {
		err = t.takeOver(run, like, request.GetAnew())
	}
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	t.inheritNames(run, inherited)
	if err := t.sign(ctx, run, request); err != nil {
		return nil, err
	}
	for _, step := range run.Steps {
		if step.Job != nil {
			step.Job.Vouched = callOf(ctx).secret || callOf(ctx).vouched
		}
	}
	if terms := request.GetTerms(); terms != nil {
		if run.Job, err = t.controlOf(ctx, weirv1.JobKind_JOB_KIND_WORKFLOW, terms); err != nil {
			return nil, err
		}
	}
	warnings, err := t.possible(run)
	if err != nil {
		return nil, status.Error(codes.ResourceExhausted, err.Error())
	}
	result, err := t.execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_Submit{Submit: run}})
	if err != nil {
		return nil, err
	}
	// A repeated request finds the run that the first one made.
	made, err := t.changedRun(result.RunID)
	if err == nil && made.Id != run.Id && (made.SpecSha256 != run.SpecSha256 || !maps.Equal(made.Inputs, run.Inputs)) {
		err = errOtherRequest(made)
	}
	return &weirv1.SubmitRunResponse{Run: made, Warnings: warnings}, err
}

// mayDeploy refuses a workflow that deploys, itself or by one that it names, to whoever may run workflows but not deploy.
func (t *term) mayDeploy(request *weirv1.SubmitRunRequest) error {
	if t.caller == nil || t.caller.May(rbac.Operator, t.team) {
		return nil
	}
	if step := deployingStep(request); step != "" {
		return status.Errorf(codes.PermissionDenied, "step %s deploys a model: %s", step, t.caller.Lacks(rbac.Operator, t.team))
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
func (t *term) compile(ctx context.Context, request *weirv1.SubmitRunRequest, known ...*weirv1.NameUse) (*weirv1.Run, error) {
	names := &names{t: t.within(t.team), known: known}
	compiled, err := workflow.Compile(request.GetSpecName(), request.GetSpec(), workflow.Options{
		Inputs: request.GetInputs(), Workflows: request.GetWorkflows(), Names: names.find, Secrets: t.hasSecret(ctx),
	})
	if err != nil {
		return nil, err
	}
	if needed := compiled.Edition(); t.edition() < needed || needed > edition.First && !t.soonHas(ctx, state.RuleNewValues) ||
		needed >= edition.Third && !t.soonHas(ctx, state.RuleFlow) {
		return nil, fmt.Errorf("%s uses a feature that some nodes or coordinators do not support yet; upgrade them all, then resubmit", request.GetSpecName())
	}
	id, err := newRunID()
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(request.GetSpec()))
	run := &weirv1.Run{
		Id: id, State: weirv1.RunState_RUN_STATE_PENDING, Spec: request.GetSpec(), SpecSha256: hex.EncodeToString(sum[:]),
		Numerics: t.cfg.Numerics, Edition: uint32(t.edition()), Names: names.used,
		Fresh: request.GetFresh() || request.GetAnew(),
	}
	compiled.Fill(run)
	run.LogFormat = t.formatOfRuns(ctx)
	// Without digests the step cache cannot notice that objects have changed. Weir's own operators know that themselves.
	for _, step := range unverifiedReaders(compiled, request.GetFiles()) {
		_, runsCode := workflow.CodeOf(step)
		run.Fresh = run.Fresh || request.GetLike() != "" || runsCode && step.Reuse || step.Children != nil
	}
	if slices.ContainsFunc(run.Steps, func(step *weirv1.Step) bool { return step.Job != nil }) {
		if err := t.knows(ctx, state.RuleJobs); err != nil {
			return nil, err
		}
	}
	if err := t.checkDiskLimits(ctx, run); err != nil {
		return nil, err
	}
	if err := cutForDrill(run, request.GetDrill()); err != nil {
		return nil, err
	}
	if run.Priority = cmp.Or(request.GetPriority(), run.Priority); run.Priority != 0 && !t.soonHas(ctx, state.RuleQueue) {
		return nil, errors.New("priority: not supported until all coordinators are upgraded")
	}
	if err := t.withoutNews(run); err != nil {
		return nil, err
	}
	if err := t.claimNames(run); err != nil {
		return nil, err
	}
	if err := t.keepApart(ctx, run, request); err != nil {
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
func (t *term) formatOfRuns(ctx context.Context) uint32 {
	var founded bool
	t.store.view(func(m *state.Machine) { founded = m.FoundedWith(state.RuleFlow) })
	if t.has(state.RuleFlow) || founded && t.soonHas(ctx, state.RuleFlow) {
		return t.format()
	}
	return 0
}

func newRunID() (string, error) {
	id, err := ulid.New(ulid.Timestamp(time.Now()), rand.Reader)
	if err != nil {
		return "", fmt.Errorf("generate a run id: %w", err)
	}
	return id.String(), nil
}

// firstStep returns the step of the run that a fault is in. One of a run that this step starts is named "trial/3/train".
func firstStep(fault *weirv1.Fault) string {
	step, _, _ := strings.Cut(fault.GetStep(), "/")
	return step
}

// passFaults gives a run those faults of the step that started it which are meant for it.
func passFaults(step *weirv1.Step, index int, child *weirv1.Run) {
	for _, fault := range step.Faults {
		name, ok := strings.CutPrefix(fault.Step, fmt.Sprintf("%s/%d/", step.Name, index))
		if !ok {
			continue
		}
		fault = proto.CloneOf(fault)
		fault.Step = name
		for _, inner := range child.Steps {
			if inner.Name == firstStep(fault) {
				inner.Faults = append(inner.Faults, fault)
			}
		}
	}
}

// edition returns that of new runs: the newest one that every connected node knows, so that an upgrade of one node after the other
// leaves no run without a place.
func (t *term) edition() (e edition.Edition) {
	t.store.view(func(m *state.Machine) { e = m.Edition() })
	return e
}

// possible refuses a run with a gang that the nodes could never hold. Without nodes nobody knows. It warns of labels that no node has:
// one may come that has them.
func (t *term) possible(run *weirv1.Run) (warnings []string, err error) {
	var nodes []schedule.Node
	var settings *weirv1.QueueSettings
	t.store.view(func(m *state.Machine) { nodes, settings = m.Room(), m.QueueSettings() })
	if granted := t.granted(run); granted < run.Priority {
		warnings = append(warnings, fmt.Sprintf("the run's priority is limited to %s, the maximum that the queue settings allow for its owner", workflow.PriorityName(granted)))
	}
	if len(nodes) == 0 {
		return warnings, nil
	}
	for _, step := range run.Steps {
		gang := schedule.Gang{
			Key: step.Name, Numerics: run.Numerics, Edition: edition.Edition(run.Edition), Where: step.Where, PerNode: int(step.PerNode),
			Team: t.teamOf(run), Person: run.User,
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
		t.store.view(func(m *state.Machine) { all = m.AllNodes() })
		if schedule.Possible(all, gang) != nil {
			return warnings, fmt.Errorf("step %s can never run on this cluster: %w", step.Name, err)
		}
		warnings = append(warnings, fmt.Sprintf("step %s will wait until drained or disconnected nodes return; see 'weir node ls'", step.Name))
	}
	return warnings, nil
}
