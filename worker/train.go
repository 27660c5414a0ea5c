package worker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/runtime/checkpoint/reader"
	"github.com/weir-ml/weir/internal/runtime/warmstart"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/treelog"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// trainer is one worker's state in a training job, across all assignments.
type trainer struct {
	objective

	cfg        Config
	step       Step
	config     workflow.TrainConfig
	session    Session
	orders     *orderState
	warmStart  *warmstart.Model // the model to warm start from, if any
	pool       *processPool     // nil unless the model is a user's program
	scripts    *scriptPool      // nil unless the operator is replicate
	trees      *treeTrainer     // nil unless the model has trees
	progress   *progressReporter
	series     *metricWriter  // nil in editions without metric series
	validator  *validator     // nil unless this worker scores versions
	scoreEvery uint64         // validation interval in versions; 0 means none
	reports    sync.WaitGroup // background digest reports and metric writes

	clients             clientSet
	membership          *membership
	assignment          *weirv1.Assignment  // under which the current training step began
	parameters          []float32           // last pulled version; only this worker's shards if the model is sharded
	summary             paramserver.Summary // of that version
	last                uint64              // final version of the job, once known
	requestedCheckpoint uint64              // version of the last checkpoint that this worker requested in this lineage
	abandonedCheckpoint atomic.Uint64       // version of the last abandoned checkpoint
	timer               checkpointTimer
	digestBuffer        atomic.Pointer[[]float32] // reusable buffer for the parameters of a checkpoint

	// State of the ssp and async modes; see async.go.
	prevReplicas []*replica // replicas under the previous assignment
	prevLineage  uint32     // lineage of that assignment
	lostUpdates  int        // updates of this worker's replicas that were lost in rollbacks
}

// train implements the "train" operator. It computes the assigned replicas until the last version is in a committed
// checkpoint. Only the lead worker returns outputs; the others wait until they are stopped, because they may have to
// replace it.
func train(ctx context.Context, cfg Config, step Step, session Session, o *orderState) (map[string]any, error) {
	t := newTrainer(cfg, step, session, o)
	var err error
	if t.config, err = workflow.DecodeTrain(step.Spec.GetConfig()); err != nil {
		return nil, Permanent(err)
	}
	if err := checkStream(step, &t.config); err != nil {
		return nil, Permanent(err)
	}
	if t.warmStart, err = warmstart.Open(ctx, cfg.Store, &t.config); errors.Is(err, warmstart.ErrIncompatible) {
		return nil, Permanent(err)
	} else if err != nil {
		return nil, operator.CheckpointError(err)
	}
	for _, note := range t.warmStart.Notes {
		step.Notes.Notef("%s", note)
	}
	if schema := &t.config.Data.Schema; len(schema.Classes) == 1 {
		return nil, Permanent(fmt.Errorf("column %q has the same value in all records, so there is nothing to learn; "+
			"if that is expected, list all classes in the split step, or set 'from' to warm start from an earlier model", schema.Label))
	}
	isCommand := t.config.Model.Program != nil && t.config.Model.Program.Class == ""
	if step.Spec.GetResources().GetGpus() > 0 && !isCommand && moduleGPUs(step.Spec, &t.config) == 0 {
		step.Notes.Notef("%s", workflow.UnusedGPUs)
	}
	if t.config.Model.Trees != nil {
		return t.trainTrees(ctx)
	}
	catalog, err := t.buildCatalog(ctx)
	if err != nil {
		return nil, err
	}
	if t.pool, err = openProcessPool(ctx, cfg, step, &t.config, t.warmStart); err != nil {
		return nil, err
	}
	defer t.pool.close()
	if t.objective, err = openObjective(ctx, step, &t.config); err != nil {
		return nil, err
	}
	defer t.release()
	if err := t.useCatalog(catalog); err != nil {
		return nil, err
	}
	t.warmStartSteps = t.warmStart.History.Steps
	t.cfg.Faults.At(fault.RecordsOpened, fault.LatestVersion)
	if t.pool != nil {
		t.pool.objective, t.pool.updates, t.external = &t.objective, t.warmStart.History.Updates, t.pool
	}
	return t.start(ctx)
}

func newTrainer(cfg Config, step Step, session Session, o *orderState) *trainer {
	t := &trainer{cfg: cfg, step: step, session: session, orders: o}
	t.timer.startTime = time.Now()
	if started := step.Spec.GetStepStartedAt(); started != nil { // Older coordinators do not send it.
		t.timer.startTime = started.AsTime()
	}
	return t
}

// start warns of ineffective settings and runs the job, once t.config and t.objective are set.
func (t *trainer) start(ctx context.Context) (map[string]any, error) {
	if t.scripts == nil { // Otherwise the number of steps is known only at the end.
		t.checkSchedule()
		if t.config.Batch == 1 && len(t.config.Model.Image) == 0 && t.model.NumAverages() > 0 {
			t.step.Notes.Notef("with a batch size of 1, batch_norm maps all records to the same value and the model cannot learn; " +
				"increase 'batch', or use layer_norm")
		}
	}
	t.scoreEvery = t.config.ScoreEvery()
	return t.runJob(ctx)
}

// checkSchedule warns of a learning rate schedule that does not fit the number of training steps.
func (t *trainer) checkSchedule() {
	step := t.step
	if end, ok := t.config.Optimizer.Schedule.End(); ok && end < t.plan.Steps() {
		step.Notes.Notef("the learning rate is 0 from training step %d of %d; remove 'steps' from the cosine schedule to decay over the whole training job",
			end, t.plan.Steps())
	}
	if warmUp, steps := uint64(t.config.Optimizer.Schedule.WarmUp), t.config.Optimizer.Schedule.Elapsed+t.plan.Steps(); warmUp > steps {
		step.Notes.Notef("the learning rate reaches only %.2g of its full value: warm_up lasts %d training steps, but there are only %d",
			float64(steps)/float64(warmUp), warmUp, steps)
	}
}

// runJob runs the job, and waits for its background reports.
func (t *trainer) runJob(ctx context.Context) (map[string]any, error) {
	t.meter = stopwatch.NewMeter(timing.Other)
	goodput := newGoodputRecorder(t)
	t.progress, t.series = newProgressReporter(t.session, &t.objective, goodput), newMetricWriter(t, goodput)
	t.progress.faults = t.cfg.Faults
	defer func() {
		if t.validator != nil {
			t.validator.release()
		}
	}()

	defer t.reports.Wait()
	// After success or failure, pending reports concern only checkpoints that are no longer needed.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if t.feed != nil {
		t.reports.Go(func() { t.ingest(ctx) })
	}
	if t.step.Spec.GetReportsTiming() {
		t.reports.Go(func() { t.meter.Run(ctx, t.session.Tell) })
	}
	return t.run(ctx)
}

// join connects to the servers and trains the assigned replicas. The buffers are shared with the servers until it
// returns.
func (t *trainer) join(ctx, taskCtx context.Context, assigned []uint32, spec *speculator) (map[string]any, error) {
	if t.trees != nil {
		return t.trees.join(ctx, taskCtx, assigned)
	}
	cfg := t.clientConfig(t.assignment)
	if missing := t.missingBufferBytes(); missing > 0 && t.isLargeAndDense() {
		t.cfg.Logger.Info(fmt.Sprintf("overlap and local aggregation are off; on several nodes, raise resources.memory by %d MiB", missing>>20+1))
	}
	// With speculation, a straggler must not hold back the gradients of its neighbors.
	cfg.Relay = t.canBufferTransfers() && t.codec == codec.None && t.config.DoubleAfter == 0
	client, err := t.connectWith(ctx, cfg, t.assignment)
	if err != nil {
		return nil, err
	}
	defer t.clients.close(client)
	set := t.allocate(client, assigned)
	set.overlap = t.newOverlap(client, set)
	if err := t.pool.attach(ctx, client, len(assigned)); err != nil {
		return nil, err
	}
	return t.complete(ctx, taskCtx, client, set, spec)
}

// complete trains to the last version. The lead worker then returns the outputs; the others wait until ctx is done.
func (t *trainer) complete(ctx, taskCtx context.Context, client *paramserver.Client, s *replicaSet, spec *speculator) (map[string]any, error) {
	defer t.joinExchange(ctx, s)()
	if err := t.advance(ctx, taskCtx, client, s, spec); err != nil {
		return nil, err
	}
	if s.isLead() {
		outputs, err := t.finish(ctx, client, s)
		if err != nil {
			return nil, err
		}
		if t.scripts != nil {
			t.checkSchedule()
		}
		scriptOutputs, err := t.scripts.finish(s.replicas, t.last, t.parameters)
		t.scripts.mergeOutputs(scriptOutputs, outputs)
		return outputs, err
	}
	if t.scripts != nil {
		if _, err := t.orders.awaitCheckpoint(ctx, t.last); err != nil {
			return nil, err
		}
		if _, err := t.scripts.finish(s.replicas, t.last, t.parameters); err != nil {
			return nil, err
		}
	}
	if len(s.leadShards()) > 0 {
		if _, err := t.finalLoss(client, s); err != nil { // The lead worker needs these shards to compute it.
			return nil, err
		}
	}
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

func (t *trainer) clientConfig(a *weirv1.Assignment) paramserver.ClientConfig {
	var dimensions []int
	for _, table := range t.model.Tables() {
		dimensions = append(dimensions, table.Dimension)
	}
	first, last := t.shards(t.assignedIndices(a))
	size, ends := t.model.NumParameters(), t.division.Ends()
	if t.trees != nil {
		size, ends, dimensions = len(t.parameters), nil, []int{treelog.Width}
	}
	return paramserver.ClientConfig{
		TaskID: t.cfg.TaskID, NumParameters: size, Dimensions: dimensions, Codec: t.codec, Seed: t.plan.Seed,
		Ends: ends, First: first, Last: last,
		Async: t.async, Staleness: t.staleness, Faults: t.cfg.Faults, Dial: t.cfg.Dial, Fallbacks: t.cfg.fallbacks, Meter: t.meter,
		Accuse: func(taskID, reason string) { t.reportSuspect(t.orders.latest(), taskID, reason) }, Learned: t.orders.applyFromServer,
	}
}

// advance is the training loop. It pulls the newest version that all partitions have, and trains from there to the last
// one. The reports that it starts use taskCtx, because they may outlive the assignment.
func (t *trainer) advance(ctx, taskCtx context.Context, client *paramserver.Client, s *replicaSet, spec *speculator) error {
	version, err := t.resume(client, s)
	if err != nil {
		return err
	}
	t.resetLoops(version)
	t.cfg.Faults.At(fault.VersionRead, version)
	if s.isLead() {
		if err := t.storeModelSpec(ctx); err != nil {
			return err
		}
		if err := t.loadMetrics(ctx, version); err != nil {
			return err
		}
	}
	t.cfg.Faults.At(fault.Published, version)
	isLeadWorker, moves, joined := s.isLead(), client.Moves(), version
	start := time.Now()
	for t.last = t.versions(); ; version++ {
		if err := t.followLoops(ctx, client, s, version); err != nil {
			return err
		} else if version >= t.last {
			break
		}
		if err := t.awaitRecords(ctx, taskCtx, client, s, version, joined); err != nil {
			return err
		} else if version == t.last {
			break
		}
		if err := t.membership.beginStep(); err != nil {
			return err
		}
		if t.pool != nil && client.Moves() != moves {
			moves = client.Moves()
			if err := t.pool.attach(ctx, client, len(s.replicas)); err != nil {
				return err
			}
		}
		if isLeadWorker && t.isScored(version) {
			if stop, err := t.scoreVersion(ctx, client, version); err != nil || stop {
				t.last = version
				return err
			}
			start = time.Now()
		}
		if t.orders.preempted.Load() {
			if err := t.yield(ctx, taskCtx, client, s, version, t.requestedCheckpoint == version && version > joined); err != nil {
				return err
			}
		}
		contributions, wanted, err := t.computeStep(ctx, s, version)
		if err != nil {
			return err
		}
		computeEnd := time.Now()
		freeze := wanted && len(s.leadShards()) > 0
		if freeze {
			t.cfg.Faults.At(fault.CheckpointWished, version+1)
		}
		t.cfg.Faults.At(fault.Pushing, version)
		if len(contributions) > 0 {
			t.cfg.Faults.Spoil(fault.Pushing, version, contributions[0].Gradient)
		}
		computeTime := computeEnd.Sub(start)
		if t.isScored(version) || t.orders.preempted.Load() { // Replica 0 may be late on purpose, and must not be computed speculatively.
			computeTime = noSpeculation
		}
		spec.beginWait(version, wanted, computeTime)
		summary, err := client.Step(version, contributions, freeze, t.parameters, s.prepare(version+1)...)
		if err != nil {
			return err
		}
		t.summary = summary
		t.meter.Step(version+1, len(s.replicas))
		exchangeEnd := time.Now()
		isLead := spec.endWait(version+1) || isLeadWorker
		t.cfg.metrics.observeStep(contributions, computeEnd.Sub(start), exchangeEnd.Sub(computeEnd))
		start = exchangeEnd
		t.cfg.Faults.At(fault.StepEnded, version+1)
		t.cfg.Faults.At(fault.Published, version+1)
		if t.async {
			s.advanceClocks(version + 1)
		}
		if err := t.observeLoss(client, version+1, isLeadWorker); err != nil {
			return err
		}
		if summary.Frozen || t.async && freeze {
			t.requestedCheckpoint = version + 1
			t.timer.recordRequest(computeEnd)
			if err := t.logScores(client, version+1); err != nil {
				return err
			}
			if isLead && !t.isScored(version+1) {
				if err := t.digestCheckpoint(taskCtx, client, version+1, isLeadWorker); err != nil {
					return err
				}
			}
		}
		if isLeadWorker {
			if err := t.progress.recordVersion(client, version+1, summary); err != nil {
				return err
			}
			if t.series.isDue(exchangeEnd) {
				if err := t.series.collect(&t.objective, client); err != nil {
					return err
				}
				t.reports.Go(func() { _ = t.series.write(taskCtx) }) // A failed write is repeated with the next one.
			}
		}
	}
	if err := t.endSteps(); err != nil {
		return err
	}
	if isLeadWorker && t.isScored(version) {
		_, err := t.scoreVersion(ctx, client, version)
		return err
	}
	if t.async && isLeadWorker {
		_, err = client.Last(version, t.parameters, s.prepare(version)...)
	}
	return err
}

// endSteps is called after the last training step. It returns errReassigned if the worker must rejoin.
func (t *trainer) endSteps() error {
	t.cfg.Faults.Conclude()
	if t.meter.Set(timing.Start, true); t.step.Spec.GetReportsTiming() {
		t.session.Tell(t.meter.Report())
	}
	return t.membership.endSteps()
}

// computeStep computes this worker's contributions to the step from a version, and reports whether the next version is
// to be checkpointed.
func (t *trainer) computeStep(ctx context.Context, s *replicaSet, version uint64) (c []paramserver.Contribution, checkpoint bool, err error) {
	defer t.meter.End(t.meter.Begin(timing.Compute))
	overlaps := s.overlap.pays()
	if overlaps { // The first push carries the decision.
		if checkpoint, err = t.wantsCheckpoint(s, version+1, time.Now()); err != nil {
			return nil, false, err
		}
		s.overlap.begin(version, checkpoint && s.isLead())
		defer s.overlap.end()
	}
	if c, err = s.compute(version, t.parameters); err != nil {
		return nil, false, err
	}
	t.cfg.Faults.At(fault.Computed, version)
	t.meter.Shift(timing.Compute, timing.Start, t.scripts.takeRestartTime())
	t.meter.Shift(timing.Compute, timing.Data, t.scripts.takeLoadTime()/time.Duration(len(s.replicas)))
	if t.feed != nil {
		if _, err := t.loadRecords(ctx, version+1); err != nil {
			return nil, false, err
		}
		if err := t.scoreBatch(s); err != nil {
			return nil, false, err
		}
	}
	if !overlaps {
		checkpoint, err = t.wantsCheckpoint(s, version+1, time.Now())
	}
	return c, checkpoint, err
}

// storeModelSpec stores the description that readers need to use this lineage's checkpoints, before the first one
// exists.
func (t *trainer) storeModelSpec(ctx context.Context) error {
	run := t.step.Spec.GetRunNumber()
	if run == 0 {
		return nil // Without a run number, the coordinator could not garbage collect it.
	}
	if team := t.step.Spec.GetScope().GetTeam(); team != "" {
		if err := reader.SetOwner(ctx, t.cfg.Store, run, team); err != nil {
			return err
		}
	}
	return reader.Describe(ctx, t.cfg.Store, run, t.assignment.GetLineage(), model.Bundle{
		Name: t.step.Spec.GetWorkflow(), Training: t.assignment.GetTraining(), Spec: t.config.Model, Schema: t.config.Data.Schema,
		Parallel: t.config.ModelParallel, History: t.warmStart.History,
	})
}

// loadMetrics restores the lead worker's metric series and validation scores up to the given version.
func (t *trainer) loadMetrics(ctx context.Context, version uint64) error {
	if t.series == nil {
		return nil
	}
	series, err := t.series.load(ctx, &t.objective, t.assignment)
	if err != nil {
		return err
	}
	if err := t.openValidator(ctx); err != nil || t.validator == nil {
		return err
	}
	t.validator.resume(&t.objective, version, t.config.Patience, series)
	return nil
}

// wantsCheckpoint reports whether to freeze a version. The last version and scored versions are always frozen. Others
// are frozen at the configured or the adaptive interval, provided that no checkpoint is in progress (H1).
func (t *trainer) wantsCheckpoint(s *replicaSet, version uint64, now time.Time) (bool, error) {
	if version == t.versions() {
		return !t.async, nil // In async modes, paramserver.Client.Last requests it.
	}
	if t.feed != nil && t.feed.find(version) == nil {
		return true, nil // The stream pauses here, and may end here (SG4).
	}
	if t.isScored(version) {
		return true, nil // It may be the best one.
	}
	interval := max(uint64(t.config.CheckpointEvery)/t.perVersion(), 1)
	wanted := t.isCheckpointDue(version%interval == 0, now) || t.orders.preempted.Load() && !t.async
	if !t.isSharded() {
		return wanted, nil
	}
	if version%interval != 0 && version%t.agreeEvery() != 0 {
		return false, nil // All workers with shards of replica 0 must reach agreeOnCheckpoint at the same versions.
	}
	return s.agreeOnCheckpoint(version-1, wanted)
}

// isCheckpointDue reports whether the configured or the adaptive interval asks for a checkpoint, and none is in progress.
func (t *trainer) isCheckpointDue(atInterval bool, now time.Time) bool {
	return (atInterval && t.timer.allowsPeriodic(t.config.CheckpointEvery, now) || t.timer.isDue(now)) && t.mayFreeze()
}

// agreeEvery returns the interval, in versions, at which the workers with shards of replica 0 agree on a checkpoint.
// For a large model it is 1: its steps are long enough to hide the exchange, and a preemption must not wait for many of
// them. Workers of earlier releases, whose assignments list no copies, always use 16.
func (t *trainer) agreeEvery() uint64 {
	const largeModel = 1 << 22
	if t.model.NumParameters() >= largeModel && len(t.assignment.GetCopies()) > 0 {
		return 1
	}
	return 16
}

// mayFreeze reports whether no checkpoint is in progress.
func (t *trainer) mayFreeze() bool {
	committed, at := t.orders.committedAt()
	if t.requestedCheckpoint != 0 && t.requestedCheckpoint == committed {
		t.timer.recordCommit(at)
	}
	return t.requestedCheckpoint <= max(committed, t.abandonedCheckpoint.Load())
}
