package client

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/workflow"
)

// PrepareLike is like Prepare, but inputs that have neither a value nor a default inherit their values from an earlier
// run. An inherited file that still exists on this machine is hashed again; otherwise the cluster uses its recorded
// copy.
func PrepareLike(ctx context.Context, path string, parameters []string, like *weirv1.Run) (*Submission, error) {
	submission, err := prepare(ctx, path, parameters, false, like)
	if err == nil {
		submission.Request.Like = like.GetId()
	}
	return submission, err
}

// inheritInputs adds the inherited values of an earlier run to values. It reports whether it skipped a file input that
// the cluster has to resolve.
func inheritInputs(ctx context.Context, declared []workflow.Input, values map[string]string, like *weirv1.Run) (skipped bool) {
	for _, input := range workflow.InheritedInputs(declared, values, like) {
		if input.Kind == workflow.File && !existsLocally(ctx, input.Value) {
			skipped = true
			continue
		}
		values[input.Name] = input.Value
	}
	return skipped
}

// existsLocally reports whether the value of a file input names files on this machine.
func existsLocally(ctx context.Context, value string) bool {
	var path string
	if json.Unmarshal([]byte(value), &path) != nil || !filepath.IsAbs(path) {
		return false
	}
	listing, err := source.List(ctx, path)
	return err == nil && len(listing.Paths) > 0
}

// revertedInputWarnings returns a warning for each input that the earlier run overrode and that now reverts to its
// unchanged default.
func revertedInputWarnings(w *workflow.Workflow, parameters []string, like *weirv1.Run) (warnings []string) {
	if like == nil {
		return nil
	}
	earlier, _ := workflow.ParseInputs("", like.GetSpec()) // A run without a valid spec has no inputs to compare.
	for _, input := range w.Inputs() {
		before := like.GetInputs()[input.Name]
		_, named := workflow.ParseName(strings.Trim(input.Default, `"`)) // The run recorded the resolved version, not the name.
		if input.Default == "" || before == "" || before == input.Value || named && input.Kind == workflow.File ||
			slices.ContainsFunc(parameters, func(p string) bool { return strings.HasPrefix(p, input.Name+"=") }) ||
			!slices.ContainsFunc(earlier, func(e workflow.Input) bool { return e.Name == input.Name && e.Default == input.Default }) {
			continue
		}
		warnings = append(warnings, fmt.Sprintf("input %s: using the default %s, but run %d used %.200s; set it with -p to override the default",
			input.Name, input.Value, like.GetNumber(), before))
	}
	return warnings
}
