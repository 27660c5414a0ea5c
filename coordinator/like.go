package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A run can be submitted like another one: with its spec, and its inputs but for some. Then steps that would do the same again take the
// outputs that they had there.

// completeRequest fills in what a request leaves to the run that it names, and returns that one; nil if it names none.
func (t *term) completeRequest(ctx context.Context, request *weirv1.SubmitRunRequest) (*weirv1.Run, error) {
	if request.GetLike() == "" {
		return nil, nil
	}
	like, err := t.findRun(ctx, request.Like)
	if err != nil {
		return nil, err
	}
	if like.Parent != "" {
		return nil, status.Errorf(codes.InvalidArgument, "run %d is a child run; specify its parent run", like.Number)
	}
	if request.Spec != "" {
		return like, t.inheritInputs(ctx, request, like)
	}
	if like.GetLogged().GetAlone() {
		return nil, status.Errorf(codes.InvalidArgument, "run %d has no workflow to submit, because it was logged by an external script; rerun that script instead", like.Number)
	}
	request.Spec, request.SpecName, request.Workflows = like.Spec, fmt.Sprintf("spec of run %d", like.Number), like.Workflows
	request.OwnFolders, request.Code = like.OwnFolders, like.Code
	inputs := maps.Clone(like.Inputs)
	if inputs == nil {
		inputs = make(map[string]string)
	}
	maps.Copy(inputs, request.Inputs)
	request.Inputs = inputs
	files, err := cas.In(t.blobs).Files(ctx, like)
	request.Files = filesOf(inputs, like.Inputs, files, request.Files)
	return like, err
}

// inheritInputs gives a request with its own spec the inputs that it lacks, and their files, from the run that it is like.
func (t *term) inheritInputs(ctx context.Context, request *weirv1.SubmitRunRequest, like *weirv1.Run) error {
	declared, _ := workflow.ParseInputs("", request.Spec) // compile reports mistakes.
	inputs := make(map[string]string)
	for _, input := range workflow.InheritedInputs(declared, request.Inputs, like) {
		inputs[input.Name] = input.Value
	}
	if len(inputs) == 0 {
		return nil
	}
	names := textsOf(inputs)
	maps.Copy(inputs, request.Inputs)
	request.Inputs = inputs
	sent := make(map[string]bool)
	for _, file := range request.Files {
		sent[file.GetPath()] = true
	}
	files, err := cas.In(t.blobs).Files(ctx, like)
	for _, file := range files {
		if !sent[file.GetPath()] && slices.ContainsFunc(names, func(name string) bool { return source.Means(name, file.GetPath()) }) {
			request.Files = append(request.Files, file)
		}
	}
	return err
}

// takeOver gives a run the outputs of steps that would do the same again, or, if it shall do all anew, of exports and deployments.
func (t *term) takeOver(run, like *weirv1.Run, anew bool) error {
	if !t.soonHas(t.ctx, state.RuleChildren) {
		return errors.New("reusing the results of another run is not supported until all coordinators are upgraded")
	}
	if anew {
		workflow.Reproduce(run, like)
		return nil
	}
	before, _, err := t.recompile(like)
	if err != nil {
		return nil // Its spec is not valid any more, so nothing of it is the same.
	}
	after, _, err := t.recompile(run)
	if err != nil {
		return err
	}
	otherTeam := cmp.Or(like.Team, rbac.DefaultTeam) != cmp.Or(t.team, rbac.DefaultTeam) // Its outputs are out of scope.
	if otherTeam || like.Edition != run.Edition || like.Numerics != run.Numerics {
		return nil
	}
	was, err := cas.In(t.blobs).Files(t.ctx, like)
	if err != nil {
		return err
	}
	is, err := cas.In(t.blobs).Files(t.ctx, run)
	if err != nil {
		return err
	}
	changed := append(workflow.Changed(before, after, was, is), workflow.ChangedCode(run, like)...)
	for _, step := range unverifiedReaders(after, is) { // Their data may have changed.
		changed = append(changed, step.Name)
	}
	for submitted := run.Steps; ; { // A step that is computed again may need another lost checkpoint.
		run.Steps = slices.Clone(submitted)
		workflow.TakeOver(run, like, changed)
		lost, err := t.lostSteps(t.ctx, run, like)
		if err != nil || len(lost) == 0 {
			return err
		}
		changed = append(changed, lost...)
	}
}
