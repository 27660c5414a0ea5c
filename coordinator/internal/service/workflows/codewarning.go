package workflows

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// missingCodeWarnings reports the code directories that a run lacks because they are named only in overrides. before and
// after list the directories without and with the overrides. A missing directory is not an error, because the step may
// need only programs and packages that are installed on the nodes.
func missingCodeWarnings(run *weirv1.Run, before, after []string) (warnings []string) {
	if !run.OwnFolders {
		return nil // Its steps run in the agent's working directory.
	}
	for _, dir := range after {
		isUploaded := slices.ContainsFunc(run.Code, func(code *weirv1.CodeFolder) bool { return code.GetName() == dir })
		if isUploaded || slices.Contains(before, dir) {
			continue
		}
		warnings = append(warnings, fmt.Sprintf("code: the directory %q was not uploaded with this workflow, so its steps start without files; "+
			"to upload it, submit the workflow file with the same overrides", cmp.Or(dir, ".")))
	}
	return warnings
}

// retryCodeWarnings is missingCodeWarnings for the changes of a retry.
func retryCodeWarnings(run *weirv1.Run, retry *weirv1.RunRetry) []string {
	if retry.Spec == "" && len(retry.Inputs) == 0 {
		return nil
	}
	before := workflow.SeenFolders(run.Spec, run.Workflows, run.Steps)
	after := workflow.SeenFolders(cmp.Or(retry.Spec, run.Spec), run.Workflows, retry.Steps)
	return missingCodeWarnings(run, before, after)
}
