// Package trainingset determines the records on which a warm start trains, in the same way as its workers and servers. Start
// with OfWarmStart.
package trainingset

import (
	"context"
	"encoding/json"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/job/warmstart"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/workflow"
)

// OfWarmStart returns the training set of a train step without the records that its base model has trained on. It returns
// nil if the step has no base model. settings are the step's resolved settings.
func OfWarmStart(ctx context.Context, t *leader.Term, run *weirv1.Run, settings string) (*dataloader.Dataset, error) {
	config, err := workflow.DecodeTrain(settings)
	if err != nil {
		return nil, err
	}
	if len(config.From) == 0 || string(config.From) == "null" {
		return nil, nil
	}
	var base model.Exported
	if err := json.Unmarshal(config.From, &base); err != nil {
		return nil, fmt.Errorf("from: %w", err)
	}
	var limits *weirv1.TaskScope
	t.ViewAll(func(m *state.Machine) { // The leader reads only what the run's own tasks could.
		limits = m.Scope(run)
		if m.MayUseModel(run, access.ModelOfPrefix(base.Prefix)) {
			limits.Readable = append(limits.Readable, base.Prefix+"/")
		}
	})
	return warmstart.NewData(ctx, scope.New(t.Blobs(), limits), config)
}
