package client

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/code"
)

// PrepareCode reads the code directories of a run again, for a fork with new code. dir takes the place of the directory of
// the workflow file. The submission has no Workflow, and Store sets only the Code of its request.
func PrepareCode(ctx context.Context, dir string, run *weirv1.Run) (*Submission, error) {
	original := &weirv1.SubmitRunRequest{
		SpecName: filepath.Join(dir, workflowFile(run)), Spec: run.GetSpec(), Workflows: run.GetWorkflows(),
		Inputs: run.GetInputs(), Files: run.GetFiles(),
	}
	dirs, err := findCode(ctx, dir, original, run.GetSteps(), linkedPaths(run)...)
	if err != nil {
		return nil, err
	}
	if len(dirs) == 0 {
		return nil, fmt.Errorf("code: run %d has no uploaded code to replace; fork it without new code", run.GetNumber())
	}
	return &Submission{Request: new(weirv1.SubmitRunRequest), code: dirs, warnings: missingScriptWarnings(run, dirs)}, nil
}

// missingScriptWarnings names the scripts that the steps of a run start, and that their new code lacks. That is no error,
// because the fork may also change the command.
func missingScriptWarnings(run *weirv1.Run, dirs []codeDir) (warnings []string) {
	for _, step := range run.GetSteps() {
		call := scriptCallOf(step)
		if filepath.Ext(call.entry) != ".py" || !filepath.IsLocal(call.entry) || call.ValueFiles[call.entry] != "" {
			continue
		}
		for _, dir := range dirs {
			if dir.name == workflow.CodeFolder(run.GetBody(), call.Code) && !slices.Contains(dir.files, filepath.Clean(call.entry)) {
				warnings = append(warnings, fmt.Sprintf("%s has no %s, which step %s runs; "+
					"pass the directory of the submitted file, or the root of the repository, as the code", dir.path, call.entry, call.step))
			}
		}
	}
	return warnings
}

// workflowFile returns the name of the workflow file that the upload of a run left out, or "".
func workflowFile(run *weirv1.Run) string {
	for _, dir := range run.GetCode() {
		for _, omitted := range dir.GetOrigin().GetOmitted() {
			path := filepath.Join(dir.GetName(), omitted.GetPath())
			if omitted.GetReason() == code.Workflow && run.GetWorkflows()[path] == "" {
				return path
			}
		}
	}
	return ""
}

// linkedPaths returns the paths at which the only step of a run gets inputs instead of code, as after 'weir submit --data'.
// Another step might read them as code.
func linkedPaths(run *weirv1.Run) []string {
	var config struct{ Links map[string]any }
	if len(run.GetSteps()) != 1 || json.Unmarshal([]byte(run.Steps[0].GetConfig()), &config) != nil {
		return nil
	}
	return slices.Sorted(maps.Keys(config.Links))
}
