package client

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/code"
)

// PrepareCode reads the code directories of a run again, for a fork with new code. dir takes the place of the directory of
// the workflow file. The submission has no Workflow, and Store sets only the Code of its request.
func PrepareCode(ctx context.Context, dir string, run *weirv1.Run) (*Submission, error) {
	original := &weirv1.SubmitRunRequest{
		SpecName: filepath.Join(dir, workflowFile(run)), Spec: run.GetSpec(), Workflows: run.GetWorkflows(), Files: run.GetFiles(),
	}
	dirs, err := findCode(ctx, dir, original, run.GetSteps(), linkedPaths(run)...)
	if err != nil {
		return nil, err
	}
	if len(dirs) == 0 {
		return nil, fmt.Errorf("code: run %d has no uploaded code to replace; fork it without new code", run.GetNumber())
	}
	return &Submission{Request: new(weirv1.SubmitRunRequest), code: dirs}, nil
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
