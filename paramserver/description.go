package paramserver

import (
	"context"
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/workflow"
)

// The tensors of a user program's model are unknown until a worker stores their description. Until then a server defers
// its orders. Workers connect only afterward, so each new connection triggers a check for the description.

// errUndescribed reports that no worker has stored the model description yet.
var errUndescribed = errors.New("the training code has not registered the model's parameters yet")

// deferredOrders holds the orders that wait for the model description.
type deferredOrders struct {
	spec       *weirv1.TaskSpec
	assignment *weirv1.Assignment // nil if there is none
}

// trainConfigOf returns the settings of a training job. For a script with a custom loop, some come from the model
// description.
func trainConfigOf(ctx context.Context, store blob.Store, spec *weirv1.TaskSpec) (config workflow.TrainConfig, err error) {
	if workflow.TraitsOf(spec.GetOperator()).CustomLoop {
		if config, err = modelspec.Loop(ctx, store, spec); errors.Is(err, blob.ErrNotFound) {
			return config, errUndescribed
		}
		return config, err
	}
	settings, err := cas.WithPaths(spec.GetConfig()) // The key of the description depends on the paths that workers see.
	if err == nil {
		config, err = workflow.DecodeTrain(settings)
	}
	if err != nil {
		return config, permanentError{err}
	}
	return config, nil
}

// applyDescription adds a user program's model description to config, if there is such a program.
func applyDescription(ctx context.Context, store blob.Store, spec *weirv1.TaskSpec, config *workflow.TrainConfig) error {
	if config.Model.Program == nil || config.Model.Program.Layout != nil {
		return nil
	}
	key, err := modelspec.KeyOf(spec, config)
	if err != nil {
		return err
	}
	d, err := modelspec.Read(ctx, store, key)
	if errors.Is(err, blob.ErrNotFound) {
		return errUndescribed
	} else if err != nil {
		return err
	}
	d.ApplyTo(config)
	return nil
}

// notifyConnected signals that a worker has connected.
func (s *host) notifyConnected() { wait.Notify(s.connected) }

// resume retries the orders that wait for the model description.
func (s *host) resume() error {
	deferred := s.deferred
	if deferred == nil {
		return nil
	}
	if err := s.setSpec(deferred.spec); err != nil || s.deferred != nil || deferred.assignment == nil {
		return err
	}
	return s.assign(deferred.assignment)
}
