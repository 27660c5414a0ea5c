package serving

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/workingcopy"
)

// workingCopyWarnings describes the code that deployed versions do not contain, and compares it with this machine's.
func workingCopyWarnings(copies []*weirv1.WorkingCopy) (warnings []string) {
	for _, c := range copies {
		var problem string
		switch workingcopy.Fingerprint(c.GetPath()) {
		case "":
			problem = "this machine cannot read it to check for changes"
		case c.GetFingerprint():
			problem = "edits there can change the predictions"
		default:
			problem = "it has changed since the version was created, so the predictions may differ"
		}
		warnings = append(warnings, output.OneLine(fmt.Sprintf("the model does not contain %s, which it imported from the working copy %s; %s",
			c.GetModule(), c.GetPath(), problem)))
	}
	return warnings
}
