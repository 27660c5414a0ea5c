package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/job/warmstart"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/training/shard"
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
	transfer   training.Transfer
	rowMemory  shard.RowMemory // what the servers need for the keys of the data
	progress   *progressReporter
	footprint  footprintReporter
	warnings   warningReporter
	series     *metricWriter  // nil until the job has started
	validator  *validator     // nil unless this worker scores versions
	scoreEvery uint64         // validation interval in versions; 0 means none
	reports    sync.WaitGroup // background digest reports and metric writes

	clients             clientSet
	membership          *membership
	assignment          *weirv1.Assignment  // the assignment under which the current training step began
	parameters          []float32           // last pulled version; only this worker's shards if the model is sharded
	summary             paramserver.Summary // the summary of the last pulled version
	last                uint64              // final version of the job, once known
	requestedCheckpoint uint64              // version of the last checkpoint that this worker requested in this lineage
	abandonedCheckpoint atomic.Uint64       // version of the last abandoned checkpoint
	timer               checkpointTimer
	requests            checkpointRequests
	digestBuffer        atomic.Pointer[[]float32] // reusable buffer for the parameters of a checkpoint
	suspectStep         uint64                    // a training step that is computed again without overlap; see checkFinite
	notedSkipped        bool                      // see noteSkipped
	hasReportedDamage   bool                      // see verifyOutput

	// State of the ssp and async modes; see async.go.
	prevReplicas []*replica // replicas under the previous assignment
	prevLineage  uint32     // lineage of that assignment
	lostUpdates  int        // updates of this worker's replicas that were lost in rollbacks
}

// train implements the "train" operator. It computes the assigned replicas until the last version is in a committed
// checkpoint. Only the lead worker returns outputs; the others wait until they are stopped, because they may have to
// replace it.
func train(ctx context.Context, cfg Config, step Step, session Session, o *orderState) (map[string]any, error) {
	t, began := newTrainer(cfg, step, session, o), time.Now()
	var err error
	if t.config, err = workflow.DecodeTrain(step.Spec.GetConfig()); err != nil {
		return nil, Permanent(err)
	}
	if step.Spec.GetFraction() > 0 {
		if err := settings.OfTask(&t.config, &t.config.Data).Allow(settings.Halving); err != nil {
			return nil, Permanent(err)
		}
	}
	if err := operator.CheckWarmStart(ctx, step, t.config); err != nil {
		return nil, err
	}
	if t.warmStart, err = warmstart.Open(ctx, cfg.Store, &t.config); errors.Is(err, warmstart.ErrIncompatible) {
		return nil, operator.RefuseWarmStart(step, err)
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
	if t.pool, err = openProcessPool(ctx, cfg, step, o, &t.config, t.warmStart, t.warnings.warnf); err != nil {
		return nil, err
	}
	defer t.pool.close()
	if t.objective, err = openObjective(ctx, step, &t.config); err != nil {
		return nil, err
	}
	defer t.release()
	for _, note := range t.warmStart.TableNotes(t.model, t.config.Data.Schema.Edition) {
		step.Notes.Notef("%s", note)
	}
	if err := t.useCatalog(catalog); err != nil {
		return nil, err
	}
	if t.rowMemory, err = t.estimateRows(ctx, &t.config); err != nil {
		return nil, err
	}
	t.warmStartSteps = t.warmStart.History.Steps
	t.cfg.Faults.At(fault.RecordsOpened, fault.LatestVersion)
	if t.pool != nil {
		t.pool.objective, t.pool.updates, t.external = &t.objective, t.warmStart.History.Updates, t.pool
	}
	t.reportStartup(time.Since(began))
	return t.start(ctx)
}

func newTrainer(cfg Config, step Step, session Session, o *orderState) *trainer {
	t := &trainer{cfg: cfg, step: step, session: session, orders: o}
	if step.Spec.GetReportsFootprint() {
		t.footprint.session = session
	}
	t.warnings.notes = step.Notes
	if step.Spec.GetReportsWarnings() {
		t.warnings.session = session
	}
	t.timer.startTime = time.Now()
	if started := step.Spec.GetStepStartedAt(); started != nil { // A job outside a cluster has none.
		t.timer.startTime = started.AsTime()
	}
	return t
}

// start warns of ineffective settings and runs the job, once t.config and t.objective are set.
func (t *trainer) start(ctx context.Context) (map[string]any, error) {
	if t.scripts == nil { // Otherwise the number of steps is known only at the end.
		t.checkSchedule()
	}
	t.scoreEvery = t.config.ScoreEvery()
	return t.runJob(ctx)
}

// checkSchedule warns of a learning rate schedule that does not fit the number of training steps.
func (t *trainer) checkSchedule() {
	step := t.step
	if end, ok := t.config.Optimizer.Schedule.End(); ok && end < min(t.plan.Steps(), cmp.Or(t.config.StopAfter, math.MaxUint64)) {
		step.Notes.Notef("the learning rate is 0 from training step %d of %d; remove 'steps' from the cosine schedule to decay over the whole training job",
			end+1, t.plan.Steps())
	}
	if warmUp, steps := uint64(t.config.Optimizer.Schedule.WarmUp), t.config.Optimizer.Schedule.Elapsed+t.plan.Steps(); warmUp > steps {
		step.Notes.Notef("the learning rate reaches only %.2g of its full value: warm_up lasts %d training steps, but there are only %d",
			float64(steps)/float64(warmUp), warmUp, steps)
	}
}

// runJob runs the job, and waits for its background reports.
func (t *trainer) runJob(ctx context.Context) (map[string]any, error) {
	t.meter = stopwatch.NewMeter(timing.Other)
	if t.cfg.hosted != nil {
		t.meter.ShareWaits(t.cfg.hosted.Meter())
	}
	t.meter.Faults = t.cfg.Faults
	t.orders.meter = t.meter
	t.meter.BeginWork()
	defer t.meter.EndWork()
	t.configureTimer()
	t.transfer = training.PlanTransfer(t.shape(), t.step.Spec.GetResources().GetMemoryBytes())
	goodput := newGoodputRecorder(t)
	t.progress = newProgressReporter(t.session, &t.objective, goodput)
	t.progress.faults = t.cfg.Faults
	defer func() {
		if t.validator != nil {
			t.validator.release()
		}
	}()

	defer t.reports.Wait()
	// After success or failure, pending reports concern only checkpoints that are no longer needed.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t.series = newMetricWriter(t, goodput, newReplayChecker(t, cancel))
	if t.feed != nil {
		t.reports.Go(func() { t.ingest(ctx) })
	}
	if t.step.Spec.GetReportsTiming() {
		t.reports.Go(func() { t.meter.Run(ctx, t.tellTiming) })
	}
	outputs, err := t.run(ctx)
	if err != nil {
		t.series.storeLate(ctx)
		return outputs, err
	}
	return outputs, t.numerics().Refresh(ctx) // Only the lead worker's notes reach the run.
}

// inBackground starts work that the job may come to wait for, such as the completion of a checkpoint.
func (t *trainer) inBackground(work func()) {
	t.meter.BeginWork()
	t.reports.Go(func() {
		defer t.meter.EndWork()
		work()
	})
}

// shape describes the job for training.PlanTransfer.
func (t *trainer) shape() training.Shape {
	return training.Shape{
		Parameters: t.model.NumParameters(), Replicas: t.config.Replicas, Workers: t.config.Workers, Partitions: t.config.Partitions,
		HasTable: len(t.model.Tables()) > 0, HasTrees: t.trees != nil, IsScript: t.scripts != nil, IsStream: t.feed != nil, IsSharded: t.isSharded(),
		IsAsync: t.async, IsLocal: t.local != nil, IsCompressed: t.codec != codec.None, Speculates: t.config.DoubleAfter > 0,
	}
}

// reportTiming sends the timing since the previous report, if the leader collects it.
func (t *trainer) reportTiming() {
	if t.step.Spec.GetReportsTiming() {
		t.tellTiming(t.meter.Report())
	}
}

// tellTiming sends a timing report together with the transfer plan, which the profile shows.
func (t *trainer) tellTiming(report *weirv1.TaskReport) {
	choice := func(c training.Choice) *weirv1.TransferChoice {
		return &weirv1.TransferChoice{On: c.On, WhyNot: c.WhyNot}
	}
	report.GetTiming().Transfer = &weirv1.TransferPlan{
		Overlap: choice(t.transfer.Overlap), LocalAggregation: choice(t.transfer.Relay), Speculation: choice(t.transfer.Speculate),
	}
	report.GetTiming().Checkpoints = t.requests.report()
	t.session.Tell(report)
}

// join connects to the servers and trains the assigned replicas.
func (t *trainer) join(ctx, taskCtx context.Context, assigned []uint32, spec *speculator) (map[string]any, error) {
	cfg := t.clientConfig(t.assignment)
	cfg.Relay = t.transfer.Relay.On
	client, err := t.connectWith(ctx, cfg, t.assignment)
	if err != nil {
		return nil, err
	}
	defer t.clients.close(client)
	l := &loop{trainer: t, taskCtx: taskCtx, client: client, assigned: assigned, isLead: assigned[0] == 0, speculator: spec}
	job, leave := l.newJob(ctx)
	defer leave()
	defer l.awaitHash()
	return l.run(ctx, job)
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
		Precision: t.precision, NumAverages: t.model.NumAverages(), RowMemory: t.rowMemory, Hosted: t.cfg.hosted,
		Ends: ends, First: first, Last: last, Logger: t.cfg.Logger, DialLocal: transport.DialUnix,
		Async: t.async, Staleness: t.staleness, Faults: t.cfg.Faults, Dial: t.cfg.Dial, Fallbacks: t.cfg.fallbacks, Meter: t.meter,
		Accuse: func(taskID, reason string) { t.reportSuspect(t.orders.latest(), taskID, reason) }, Learned: t.orders.applyFromServer,
	}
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
