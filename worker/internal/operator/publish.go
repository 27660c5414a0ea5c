package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
)

// runAndPublish calls op. If the setting "to" is a bucket URL, op sees only the file name and stores its table as usual,
// which is then copied to the bucket. The copy precedes the delivery of the outputs, so the object exists when the step
// has succeeded.
func runAndPublish(ctx context.Context, op Operator, step Step) (map[string]any, error) {
	var settings map[string]json.RawMessage
	var to string
	if workflow.TraitsOf(step.Spec.GetOperator()).WritesTable && json.Unmarshal([]byte(step.Spec.GetConfig()), &settings) == nil {
		_ = json.Unmarshal(settings["to"], &to) // The operator reports invalid settings.
	}
	name, isURL := workflow.TableName(to)
	if !isURL {
		return op(ctx, step)
	}
	if err := checkBucket(ctx, step, to); err != nil {
		return nil, fmt.Errorf("%s: %w", step.Spec.GetOperator(), err)
	}
	settings["to"], _ = json.Marshal(name) // Marshaling a string cannot fail.
	config, err := json.Marshal(settings)
	if err != nil {
		return nil, err
	}
	step.Spec.Config = string(config)
	outputs, err := op(ctx, step)
	if err != nil {
		return nil, err
	}
	table := outputs["table"].(cas.File)
	if err := step.Buckets.Publish(ctx, to, cas.New(step.Store), table.Digest, step.Lease.ConfirmLease); err != nil {
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
			err = DataError(err)
		}
		return nil, fmt.Errorf("%s: %w", step.Spec.GetOperator(), err)
	}
	step.Logger.Info("table written to the bucket", "url", to, "bytes", table.Bytes)
	return outputs, nil
}

// checkBucket rejects a disallowed URL before any work is done. The URL may have come from another step, and so may not
// have been checked yet.
func checkBucket(ctx context.Context, step Step, to string) error {
	if err := workflow.CheckTo(to); err != nil {
		return Permanent(fmt.Errorf("to: %w", err))
	}
	_, err := step.Buckets.VersionToReplace(ctx, to)
	return DataError(err)
}
