package coordinator

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A workflow is often written from another one, by somebody who has neither its files nor its code at hand: in a page, or in a notebook.
// Then these come from a run, or from a registered workflow.

// completeBase fills in what a request leaves to the run or the workflow that it was made from. It returns the names behind
// that, for inheritNames.
func (t *term) completeBase(ctx context.Context, request *weirv1.SubmitRunRequest) ([]*weirv1.NameUse, error) {
	if request.GetBase() == "" {
		return nil, nil
	}
	base, inherited, err := t.baseOf(ctx, request.Base)
	if err != nil {
		return nil, err
	}
	inputs := maps.Clone(base.Inputs)
	if request.Spec == "" {
		request.Spec, request.SpecName = base.Spec, base.SpecName
	} else {
		inputs = keptFiles(base, request.Spec)
	}
	maps.Copy(inputs, request.Inputs)
	request.Inputs = inputs
	workflows := maps.Clone(base.Workflows)
	if workflows == nil {
		workflows = make(map[string]string)
	}
	maps.Copy(workflows, request.Workflows)
	request.Workflows = workflows
	if len(request.Code) == 0 {
		request.Code, request.OwnFolders = base.Code, base.OwnFolders
	}
	request.Files = filesOf(inputs, base.Inputs, base.Files, request.Files)
	return inherited, nil
}

// inheritNames adds to a new run those inherited names that it needs and that its team may still use.
func (t *term) inheritNames(run *weirv1.Run, inherited []*weirv1.NameUse) {
	t.within(t.team).store.view(func(m *state.Machine) { run.Names = m.InheritNames(run.Names, inherited, run.Inputs) })
}

// writeSettings puts the settings of a request into its spec.
func writeSettings(request *weirv1.SubmitRunRequest) error {
	if len(request.GetSettings()) == 0 {
		return nil
	}
	changed, inputs, err := workflow.WriteSettings(request.Spec, request.Settings)
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	if request.Inputs == nil {
		request.Inputs = make(map[string]string)
	}
	maps.Copy(request.Inputs, inputs)
	request.Spec, request.Settings = changed, nil
	return nil
}

// keptFiles returns the values of a base that a changed spec cannot have itself: the files of inputs whose defaults have not changed, and
// those of other workflows.
func keptFiles(base *weirv1.SubmitRunRequest, spec string) map[string]string {
	kept := make(map[string]string)
	before, _ := workflow.ParseInputs("", base.Spec)
	after, _ := workflow.ParseInputs("", spec) // Mistakes are told by whoever compiles it.
	for name, value := range base.Inputs {
		named := func(in workflow.Input) bool { return in.Name == name && in.Kind == workflow.File }
		was, is := slices.IndexFunc(before, named), slices.IndexFunc(after, named)
		if strings.Contains(name, "#") || was >= 0 && is >= 0 && before[was].Default == after[is].Default {
			kept[name] = value
		}
	}
	return kept
}

// baseOf returns the request that would run again what a base names, and the names behind it. The caller owns its maps.
func (t *term) baseOf(ctx context.Context, base string) (*weirv1.SubmitRunRequest, []*weirv1.NameUse, error) {
	if name, ok := workflow.ParseName(base); ok {
		return t.registered(ctx, name)
	}
	run, err := t.findRun(ctx, base)
	if err != nil {
		return nil, nil, err
	}
	if run.Parent != "" {
		return nil, nil, status.Errorf(codes.InvalidArgument, "run %d is a child run; specify its parent run", run.Number)
	}
	files, err := cas.In(t.blobs).Files(ctx, run)
	if err != nil {
		return nil, nil, err
	}
	inputs := make(map[string]string, len(run.Inputs))
	for name, value := range run.Inputs {
		inputs[name] = asWritten(value, run.Names)
	}
	return &weirv1.SubmitRunRequest{
		Spec: run.Spec, SpecName: fmt.Sprintf("run %d", run.Number), Inputs: inputs, Workflows: run.Workflows,
		Files: files, Code: run.Code, OwnFolders: run.OwnFolders,
	}, run.Names, nil
}

// asWritten returns the name of what an input of a run means, with the version that the run has used.
func asWritten(value string, names []*weirv1.NameUse) string {
	i := slices.IndexFunc(names, func(use *weirv1.NameUse) bool { return use.Value == value && use.Version > 0 })
	if i < 0 {
		return value
	}
	return strconv.Quote(fmt.Sprintf("%s@%d", names[i].Name, names[i].Version))
}

func (t *term) registered(ctx context.Context, name workflow.Name) (*weirv1.SubmitRunRequest, []*weirv1.NameUse, error) {
	var use *weirv1.NameUse
	var err error
	if known := t.read(ctx, func(m *state.Machine) { use, err = m.Find(state.KindWorkflow, name) }); known != nil {
		return nil, nil, known
	}
	if err != nil {
		return nil, nil, err
	}
	value, err := cas.In(t.blobs).Resolve(ctx, use.Value)
	if err != nil {
		return nil, nil, err
	}
	var found workflow.Registered
	if err := json.Unmarshal([]byte(value), &found); err != nil || found.Spec == "" {
		return nil, nil, status.Errorf(codes.InvalidArgument, "%s is not a workflow", name)
	}
	request := &weirv1.SubmitRunRequest{
		Spec: found.Spec, SpecName: fmt.Sprintf("%s@%d", use.Name, use.Version), Workflows: found.Files, OwnFolders: true, Inputs: make(map[string]string),
	}
	for input, value := range found.Inputs {
		request.Inputs[strings.TrimPrefix(input, "#")] = string(value)
	}
	for _, folder := range slices.Sorted(maps.Keys(found.Code)) {
		var file cas.File
		if err := json.Unmarshal(found.Code[folder], &file); err != nil {
			return nil, nil, err
		}
		request.Code = append(request.Code, &weirv1.CodeFolder{Name: folder, Content: &weirv1.Content{Digest: file.Digest, Bytes: uint64(file.Bytes)}})
	}
	return request, []*weirv1.NameUse{use}, nil
}
