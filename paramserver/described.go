package paramserver

import (
	"context"
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/checkpoint/modelspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// The tensors of a model that a program computes are known when some worker has its description. Until then a server keeps what it is told
// to do. A worker connects only after that, so each connection is a reason to look for the description.

// errUndescribed says that no worker has described the model yet.
var errUndescribed = errors.New("the training code has not registered the model's parameters yet")

// undescribed is what a server cannot do yet.
type undescribed struct {
	spec       *weirv1.TaskSpec
	assignment *weirv1.Assignment // nil if there is none
}

// settingsOf returns those of a training. Where scripts train, they say some of them.
func settingsOf(ctx context.Context, store blob.Store, spec *weirv1.TaskSpec) (config workflow.TrainConfig, err error) {
	if workflow.TraitsOf(spec.GetOperator()).CustomLoop {
		if config, err = modelspec.Loop(ctx, store, spec); errors.Is(err, blob.ErrNotFound) {
			return config, errUndescribed
		}
		return config, err
	}
	if config, err = workflow.DecodeTrain(spec.GetConfig()); err != nil {
		return config, permanentError{err}
	}
	return config, nil
}

// takeDescription puts into the settings what a program has said of its model, if one computes it.
func takeDescription(ctx context.Context, store blob.Store, spec *weirv1.TaskSpec, config *workflow.TrainConfig) error {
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
	d.Take(config)
	return nil
}

// visit notes that a worker has connected.
func (s *host) visit() {
	select {
	case s.visited <- struct{}{}:
	default: // The server will look anyway.
	}
}

// resume looks for the description of the model, if the server waits for it.
func (s *host) resume() error {
	waiting := s.undescribed
	if waiting == nil {
		return nil
	}
	if err := s.learnTraining(waiting.spec); err != nil || s.undescribed != nil || waiting.assignment == nil {
		return err
	}
	return s.assign(waiting.assignment)
}

// newborn returns the model of a program as it is at version 0.
func (s *host) newborn() (*model.Model, error) {
	start, err := modelspec.ReadStart(s.ctx, s.cfg.Store, s.spec.Config.Model.Layout)
	if err != nil {
		return nil, err
	}
	return s.spec.Model.BeginWith(start), nil
}
