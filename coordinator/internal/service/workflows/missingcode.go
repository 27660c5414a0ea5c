package workflows

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// checkCode refuses a run that lacks a code directory because only an override names it. before and after list the directories
// without and with the overrides. The default directory causes only a warning: no setting names it, and the step may need
// only programs and packages that are installed on the nodes.
func checkCode(run *weirv1.Run, steps []*weirv1.Step, before, after []string) (warnings []string, err error) {
	if !run.OwnFolders {
		return nil, nil // Its steps run in the agent's working directory.
	}
	const remedy = "to upload it, submit the workflow file with the same overrides"
	for _, dir := range after {
		isUploaded := slices.ContainsFunc(run.Code, func(code *weirv1.CodeFolder) bool { return code.GetName() == dir })
		if isUploaded || slices.Contains(before, dir) {
			continue
		}
		problem := fmt.Sprintf("code: the directory %q was not uploaded with this workflow", cmp.Or(dir, "."))
		if dir != "" || slices.ContainsFunc(steps, namesDefaultCode) {
			return nil, status.Errorf(codes.InvalidArgument, "%s; %s, or set 'code: none' to start without files", problem, remedy)
		}
		warnings = append(warnings, fmt.Sprintf("%s, so its steps start without files; %s", problem, remedy))
	}
	return warnings, nil
}

// namesDefaultCode reports whether a step names the workflow's directory as its code, as "code: ." does.
func namesDefaultCode(step *weirv1.Step) bool {
	code, runs := workflow.CodeOf(step)
	return runs && code != "" && code != workflow.NoCode && workflow.CodeFolder("", code) == ""
}

// checkRetryCode is checkCode for the changes of a retry.
func checkRetryCode(run *weirv1.Run, retry *weirv1.RunRetry) (warnings []string, err error) {
	if retry.Spec == "" && len(retry.Inputs) == 0 {
		return nil, nil
	}
	before := workflow.SeenFolders(run.Spec, run.Workflows, run.Steps)
	after := workflow.SeenFolders(cmp.Or(retry.Spec, run.Spec), run.Workflows, retry.Steps)
	return checkCode(run, retry.Steps, before, after)
}
