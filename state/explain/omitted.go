package explain

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/code"
)

// omissionSuffix reports that a step failed on a file that the upload of its code left out, or returns "".
func (f Facts) omissionSuffix(c *weirv1.Cause) string {
	setting, runsCode := workflow.CodeOf(proc.FindStep(f.Failed, c.Step))
	if !runsCode {
		return ""
	}
	lines := []string{c.Message}
	if c.Kind == kindExit { // An error may have several lines.
		for _, line := range f.Lines {
			lines = append(lines, line.GetText())
		}
	}
	for _, folder := range f.Run.GetCode() {
		if folder.GetName() != workflow.CodeFolder(f.Failed.GetBody(), setting) {
			continue
		}
		if explanation := code.ExplainMissing(folder.GetOrigin(), lines); explanation != "" {
			return "; " + explanation
		}
	}
	return ""
}
