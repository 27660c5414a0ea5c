package taskscope

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// This file restricts a task's reports to the task's own run. User code can read the token of a task in a pod, so that
// task's reports may be forged (EN5).

// CheckTraining rejects a report about the training job of another run.
func CheckTraining(taskID string, report *weirv1.TaskReport) error {
	training := cmp.Or(report.GetPart().GetTraining(), report.GetDigest().GetTraining(), report.GetDamage().GetTraining(), report.GetCopy().GetTraining())
	if run, _, _ := strings.Cut(taskID, "/"); training != "" && !strings.HasPrefix(training, run+"/") {
		return status.Errorf(codes.PermissionDenied, "task %s does not belong to training job %q", taskID, training)
	}
	return nil
}

// CheckExport rejects the outputs of an export step if they would register files that the task may not read.
func CheckExport(spec *weirv1.TaskSpec, outputs map[string]string) error {
	if !workflow.TraitsOf(spec.GetOperator()).Exports {
		return nil
	}
	var exported model.Exported
	_ = json.Unmarshal([]byte(outputs["model"]), &exported) // The state machine rejects an invalid value.
	if exported.Prefix != "" && !scope.MayRead(spec.GetScope(), path.Join(exported.Prefix, model.DescriptionFile)) {
		return fmt.Errorf("model %s: not found", exported.Prefix)
	}
	return nil
}
