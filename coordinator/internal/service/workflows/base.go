package workflows

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// applyBase copies from a request's base (a run or a registered workflow) the spec, inputs, files and code that the
// request omits. This lets the console or a notebook derive a workflow without having the original files. It returns
// the base's resolved names, for inheritNames.
func (c *call) applyBase(ctx context.Context, request *weirv1.SubmitRunRequest) ([]*weirv1.NameUse, error) {
	if request.GetBase() == "" {
		return nil, nil
	}
	base, inherited, err := c.baseOf(ctx, request.Base)
	if err != nil {
		return nil, err
	}
	inputs := maps.Clone(base.Inputs)
	if request.Spec == "" {
		request.Spec, request.SpecName = base.Spec, base.SpecName
	} else {
		inputs = inheritedFiles(base, request.Spec)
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
	request.Files = mergeFiles(inputs, base.Inputs, base.Files, request.Files)
	return inherited, nil
}

// inheritNames adds an inherited name to a new run if the run needs the name and its team may still use it.
func (c *call) inheritNames(run *weirv1.Run, inherited []*weirv1.NameUse) {
	c.forTeam(c.Team()).View(func(m *state.Machine) { run.Names = stateview.InheritNames(m, run.Names, inherited, run.Inputs) })
}

// applySettings writes the setting overrides of a request into its spec.
func applySettings(request *weirv1.SubmitRunRequest) error {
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

// inheritedFiles returns the input values that a changed spec inherits from its base: file inputs whose default is
// unchanged, and the inputs of nested workflows.
func inheritedFiles(base *weirv1.SubmitRunRequest, spec string) map[string]string {
	kept := make(map[string]string)
	oldInputs, _ := workflow.ParseInputs("", base.Spec)
	newInputs, _ := workflow.ParseInputs("", spec) // Compiling reports errors.
	for name, value := range base.Inputs {
		isFileInput := func(in workflow.Input) bool { return in.Name == name && in.Kind == workflow.File }
		oldIndex := slices.IndexFunc(oldInputs, isFileInput)
		newIndex := slices.IndexFunc(newInputs, isFileInput)
		if strings.Contains(name, "#") || (oldIndex >= 0 && newIndex >= 0 && oldInputs[oldIndex].Default == newInputs[newIndex].Default) {
			kept[name] = value
		}
	}
	return kept
}

// baseOf returns a request that would rerun base, and the names that base resolved. The caller owns its maps.
func (c *call) baseOf(ctx context.Context, base string) (*weirv1.SubmitRunRequest, []*weirv1.NameUse, error) {
	if name, ok := workflow.ParseName(base); ok {
		return c.loadRegistered(ctx, name)
	}
	run, err := c.runs().Find(ctx, base)
	if err != nil {
		return nil, nil, err
	}
	if run.Parent != "" {
		return nil, nil, status.Errorf(codes.InvalidArgument, "run %d is a child run; specify its parent run", run.Number)
	}
	files, err := cas.New(c.Blobs()).Files(ctx, run)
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

// asWritten converts a resolved input value back to NAME@VERSION, if it came from a registry name.
func asWritten(value string, names []*weirv1.NameUse) string {
	i := slices.IndexFunc(names, func(use *weirv1.NameUse) bool { return use.Value == value && use.Version > 0 })
	if i < 0 {
		return value
	}
	return strconv.Quote(fmt.Sprintf("%s@%d", names[i].Name, names[i].Version))
}

func (c *call) loadRegistered(ctx context.Context, name workflow.Name) (*weirv1.SubmitRunRequest, []*weirv1.NameUse, error) {
	use, err := leader.Query(ctx, c.Term, func(m *state.Machine) (*weirv1.NameUse, error) { return m.Find(access.KindWorkflow, name) })
	if err != nil {
		return nil, nil, err
	}
	value, err := cas.New(c.Blobs()).Resolve(ctx, use.Value)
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
	for _, dir := range slices.Sorted(maps.Keys(found.Code)) {
		var file cas.File
		if err := json.Unmarshal(found.Code[dir], &file); err != nil {
			return nil, nil, err
		}
		request.Code = append(request.Code, &weirv1.CodeFolder{Name: dir, Content: &weirv1.Content{Digest: file.Digest, Bytes: uint64(file.Bytes)}})
	}
	return request, []*weirv1.NameUse{use}, nil
}

// applyFromRun copies from the run in request.Like (--from-run) the spec and inputs that the request omits. It returns
// that run, or nil if there is none.
func (c *call) applyFromRun(ctx context.Context, request *weirv1.SubmitRunRequest) (*weirv1.Run, error) {
	if request.GetLike() == "" {
		return nil, nil
	}
	fromRun, err := c.runs().Find(ctx, request.Like)
	if err != nil {
		return nil, err
	}
	if fromRun.Parent != "" {
		return nil, status.Errorf(codes.InvalidArgument, "run %d is a child run; specify its parent run", fromRun.Number)
	}
	if request.Spec != "" {
		return fromRun, c.inheritInputs(ctx, request, fromRun)
	}
	if fromRun.GetLogged().GetAlone() {
		return nil, status.Errorf(codes.InvalidArgument,
			"run %d has no workflow to submit, because it was logged by an external script; rerun that script instead", fromRun.Number)
	}
	request.Spec = fromRun.Spec
	request.SpecName = fmt.Sprintf("spec of run %d", fromRun.Number)
	request.Workflows = fromRun.Workflows
	request.OwnFolders, request.Code = fromRun.OwnFolders, fromRun.Code
	inputs := maps.Clone(fromRun.Inputs)
	if inputs == nil {
		inputs = make(map[string]string)
	}
	maps.Copy(inputs, request.Inputs)
	files, err := cas.New(c.Blobs()).Files(ctx, fromRun)
	files = withoutRelisted(files, inputs, request.Inputs, request.Files)
	request.Inputs = inputs
	request.Files = mergeFiles(inputs, fromRun.Inputs, files, request.Files)
	return fromRun, err
}

// inheritInputs copies missing inputs and their files from the source run into a request that has its own spec.
func (c *call) inheritInputs(ctx context.Context, request *weirv1.SubmitRunRequest, fromRun *weirv1.Run) error {
	declared, _ := workflow.ParseInputs("", request.Spec) // compile reports errors.
	inputs := make(map[string]string)
	for _, input := range workflow.InheritedInputs(declared, request.Inputs, fromRun) {
		inputs[input.Name] = input.Value
	}
	if len(inputs) == 0 {
		return nil
	}
	names := stringInputs(inputs)
	maps.Copy(inputs, request.Inputs)
	request.Inputs = inputs
	sent := make(map[string]bool)
	for _, file := range request.Files {
		sent[file.GetPath()] = true
	}
	files, err := cas.New(c.Blobs()).Files(ctx, fromRun)
	for _, file := range files {
		if !sent[file.GetPath()] && slices.ContainsFunc(names, func(name string) bool { return source.Includes(name, file.GetPath()) }) {
			request.Files = append(request.Files, file)
		}
	}
	return err
}

// reuseOutputs copies into run the outputs of the source run's unchanged steps. If rerun is set, it copies only the outputs
// of exports and deployments. The steps in changed count as changed in any case.
func (c *call) reuseOutputs(run, fromRun *weirv1.Run, rerun bool, changed ...string) error {
	if rerun {
		workflow.Reproduce(run, fromRun)
		if run.Spec == fromRun.Spec && run.Seed == fromRun.Seed && maps.Equal(run.Inputs, fromRun.Inputs) {
			run.Replays = fromRun.Id
		}
		return nil
	}
	oldWorkflow, _, err := c.recompile(fromRun)
	if err != nil {
		return nil // The old spec no longer compiles, so nothing is reused.
	}
	newWorkflow, _, err := c.recompile(run)
	if err != nil {
		return err
	}
	if !c.isOwnTeam(fromRun) || fromRun.Edition != run.Edition || fromRun.Numerics != run.Numerics {
		return nil
	}
	oldFiles, err := cas.New(c.Blobs()).Files(c.Context(), fromRun)
	if err != nil {
		return err
	}
	newFiles, err := cas.New(c.Blobs()).Files(c.Context(), run)
	if err != nil {
		return err
	}
	changed = slices.Concat(changed, workflow.Changed(oldWorkflow, newWorkflow, oldFiles, newFiles), workflow.ChangedCode(run, fromRun))
	for _, step := range unverifiedReaders(newWorkflow, newFiles) { // Their data may have changed.
		changed = append(changed, step.Name)
	}
	for submitted := run.Steps; ; { // A step that is computed again may need another lost checkpoint.
		run.Steps = slices.Clone(submitted)
		workflow.TakeOver(run, fromRun, changed)
		lost, err := c.lostSteps(c.Context(), run, fromRun)
		if err != nil || len(lost) == 0 {
			return err
		}
		changed = append(changed, lost...)
	}
}

// isOwnTeam reports whether a run belongs to the team of the call. Other teams' outputs are outside the call's scope.
func (c *call) isOwnTeam(run *weirv1.Run) bool {
	return access.TeamName(run.Team) == cmp.Or(c.Team(), rbac.DefaultTeam)
}

// withoutRelisted returns the earlier files except those of the inputs that a request has given and listed again, so
// that a file that was deleted from a directory leaves the record. It keeps the files that other inputs name.
func withoutRelisted(previous []*weirv1.InputFile, inputs, given map[string]string, listed []*weirv1.InputFile) []*weirv1.InputFile {
	relisted := slices.DeleteFunc(stringInputs(given), func(name string) bool { return len(source.Select(name, listed)) == 0 })
	others := slices.DeleteFunc(stringInputs(inputs), func(name string) bool { return slices.Contains(relisted, name) })
	return slices.DeleteFunc(slices.Clone(previous), func(file *weirv1.InputFile) bool {
		matches := func(name string) bool { return source.Includes(name, file.GetPath()) }
		return slices.ContainsFunc(relisted, matches) && !slices.ContainsFunc(others, matches)
	})
}

// mergeFiles returns the input files of a derived run: the new files, and the earlier ones except those that are
// replaced or that no input references anymore. Otherwise the run's record would list data that it never read.
func mergeFiles(inputs, previousInputs map[string]string, previous, added []*weirv1.InputFile) []*weirv1.InputFile {
	names := stringInputs(inputs)
	earlierNames := stringInputs(previousInputs)
	replaced := make(map[string]bool, len(added))
	for _, file := range added {
		replaced[file.GetPath()] = true
	}
	kept := slices.DeleteFunc(slices.Clone(previous), func(file *weirv1.InputFile) bool {
		matches := func(name string) bool { return source.Includes(name, file.GetPath()) }
		return replaced[file.GetPath()] || (!slices.ContainsFunc(names, matches) && slices.ContainsFunc(earlierNames, matches))
	})
	return append(kept, added...)
}

// stringInputs returns the input values that are strings, and so may be file paths.
func stringInputs(inputs map[string]string) (values []string) {
	for _, value := range inputs {
		var text string
		if json.Unmarshal([]byte(value), &text) == nil && text != "" {
			values = append(values, text)
		}
	}
	return values
}

// unverifiedReaders returns the steps that read a file input from a bucket for which the client sent no digests.
func unverifiedReaders(w *workflow.Workflow, files []*weirv1.InputFile) (readers []*weirv1.Step) {
	var mentions []string
	for _, input := range w.Inputs() {
		var url string
		if input.Kind != workflow.File || json.Unmarshal([]byte(input.Value), &url) != nil || !bucket.IsURL(url) {
			continue
		}
		if !slices.ContainsFunc(files, func(file *weirv1.InputFile) bool { return source.Includes(url, file.GetPath()) }) {
			mentions = append(mentions, url, "${inputs."+input.Name+"}") // Loops keep the reference.
		}
	}
	for _, step := range w.Steps() {
		if slices.ContainsFunc(mentions, func(text string) bool { return strings.Contains(step.Config, text) }) {
			readers = append(readers, step)
		}
	}
	return readers
}
