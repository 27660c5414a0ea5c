package worker

import (
	"context"
	"encoding/json"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/inference/probe"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/workflow"
)

// describe returns the job's settings. They derive from the stored description, which the script of replica 0
// provides. Until it is stored, this worker starts the script of one of its replicas.
func (s *scriptPool) describe(ctx context.Context, cfg Config, step Step, replica int, runsReplicaZero func() bool) (config workflow.TrainConfig, err error) {
	key, err := modelspec.KeyOfLoop(step.Spec)
	if err != nil {
		return config, Permanent(err)
	}
	s.key = key
	if s.parent, err = openParent(ctx, step, key); err != nil {
		return config, err
	}
	s.numerics = probe.NewCheck(cfg.Store, key, step.Spec.GetNode(), s.warnf)
	d, err := modelspec.Read(ctx, cfg.Store, key)
	var p *script
	if err == nil {
		err = s.requireMemory(step.Spec, &d.Layout, 0)
	} else if errors.Is(err, blob.ErrNotFound) {
		if p, err = s.scriptFor(replica); err != nil {
			return config, err
		}
		if err := s.requireMemory(step.Spec, new(p.layout()), plugin.PeakPrivateBytes(p.process.PID())); err != nil {
			return config, err
		}
		d, err = s.awaitReplicaZero(runsReplicaZero)
	}
	if errors.Is(err, blob.ErrNotFound) {
		if p, err = s.scriptFor(0); err != nil {
			return config, err
		}
		if d.Loop, err = json.Marshal(workflow.Loop{Optimizer: p.request.Optimizer, Steps: p.request.Steps}); err != nil {
			return config, err
		}
		d.Layout = p.layout()
		d.Layout.NoNetwork = "its script has trained these parameters, and said nothing of its layers"
		if _, err := d.Training(step.Spec); err != nil { // Validate before other tasks can read it.
			return config, Permanent(err)
		}
		start := p.values() // check reports a wrong length.
		start = start[:max(len(start)-max(d.Layout.Reserved, 0), 0)]
		if err := s.parent.CopyStart(ctx, &d.Layout, start, 0); err != nil {
			return config, err
		}
		d, err = modelspec.Write(ctx, cfg.Store, key, d, start)
	}
	if err != nil {
		return config, err
	}
	if config, err = d.Training(step.Spec); err != nil {
		return config, Permanent(err)
	}
	if err := json.Unmarshal(d.Loop, &s.loop); err != nil {
		return config, Permanent(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.layout = &d.Layout
	for _, p := range s.running {
		if err := s.check(p); err != nil {
			return config, err
		}
	}
	return config, nil
}

// awaitReplicaZero waits for the job's description and returns it. It returns blob.ErrNotFound once this worker runs
// replica 0 and so must store the description itself.
func (s *scriptPool) awaitReplicaZero(runsReplicaZero func() bool) (modelspec.Description, error) {
	const minPauseMS, maxPauseMS = 5, 250
	for pauseMS := minPauseMS; s.ctx.Err() == nil; pauseMS = min(pauseMS+pauseMS/4, maxPauseMS) {
		d, err := modelspec.Read(s.ctx, s.store, s.key)
		if !errors.Is(err, blob.ErrNotFound) || runsReplicaZero() {
			return d, err
		}
		// Pause in real time, in which the script of replica 0 runs. A timer would not fire, because virtual time stands
		// still while a script runs.
		_, _ = unix.Poll(nil, pauseMS) // A signal only shortens the pause.
	}
	return modelspec.Description{}, context.Cause(s.ctx)
}
