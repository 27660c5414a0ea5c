package coordinator

import (
	"cmp"
	"context"
	"crypto/rand"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/broker"
	"github.com/weir-ml/weir/coordinator/internal/checkpointer"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/coordinator/internal/core/progress"
	"github.com/weir-ml/weir/coordinator/internal/dismissal"
	"github.com/weir-ml/weir/coordinator/internal/liveness"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/notifier"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/profiler"
	"github.com/weir-ml/weir/coordinator/internal/retention"
	"github.com/weir-ml/weir/coordinator/internal/rollout"
	"github.com/weir-ml/weir/coordinator/internal/routing"
	"github.com/weir-ml/weir/coordinator/internal/scheduler"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/coordinator/internal/service/admin"
	"github.com/weir-ml/weir/coordinator/internal/service/jobs"
	"github.com/weir-ml/weir/coordinator/internal/service/models"
	"github.com/weir-ml/weir/coordinator/internal/service/monitoring"
	"github.com/weir-ml/weir/coordinator/internal/service/runs"
	"github.com/weir-ml/weir/coordinator/internal/service/workflows"
	"github.com/weir-ml/weir/coordinator/internal/splitbrain"
	"github.com/weir-ml/weir/coordinator/internal/storecheck"
	"github.com/weir-ml/weir/coordinator/internal/tracking"
	"github.com/weir-ml/weir/coordinator/internal/utilization"
	"github.com/weir-ml/weir/coordinator/runlog"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/internal/wait/timescale"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/state/stateview"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
)

// leaderState is everything that exists for one term only. The next leader rebuilds it from the replicated state and from
// what nodes and tasks report. The embedded Term sees all teams.
type leaderState struct {
	*leader.Term
	resign         func() // ends the term, whatever Raft's state is
	leadership     *consensus.Leadership
	auditor        *auth.Auditor
	progress       *progress.Tracker
	profiler       *profiler.Profiler
	blockedReasons *progress.BlockedReasons
	finder         *lookup.Finder
	owners         *ownership.Registry
	liveness       *liveness.Monitor
	checkpoints    *checkpointer.Committer
	routing        *routing.Manager
	rollout        *rollout.Controller
	files          *broker.FileLocator
	diagnostics    *broker.Diagnostics
	faults         *broker.FaultInjector
	utilization    *utilization.Recorder
	refusedNodes   sync.Map               // see refuseOldNode
	storeMark      atomic.Pointer[string] // see writeMarker

	runService        *runs.Service
	workflowService   *workflows.Service
	modelService      *models.Service
	jobService        *jobs.Service
	adminService      *admin.Service
	monitoringService *monitoring.Service
}

// runTerm acts as the leader until ctx is canceled or the term resigns, and then waits for all loops of the term.
func (c *Coordinator) runTerm(ctx context.Context) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.inTerm.Store(true)
	defer c.inTerm.Store(false)
	c.hasLed.Store(true)
	c.noteReservation()
	l := &leaderState{progress: progress.NewTracker(c.feed.NoteProgress)}
	deps := leader.Deps{
		Node: c.node, Alarms: c.alarms, Store: c.store, Keyring: c.ring, Blobs: c.blobs, Archive: c.runs, Progress: l.progress, Logger: c.logger,
	}
	deps.Clock = c.guardClock(ctx)
	defer deps.Clock.Close()
	if c.blobs.Store != nil { // nil in some tests
		deps.LogArchive = logarchive.NewShipper(c.blobs, c.node.ArchiveSource(), c.logger)
		deps.LogArchive.DeletionTime = deps.Clock.DeletionTime
		deps.LogArchive.Renews = c.guardedBlobs != nil
	}
	l.Term = leader.New(ctx, c.leaderConfig(), deps)
	l.resign = func() { cancel(consensus.ErrTermEnded); c.setLeading(nil) }
	l.leadership = c.node.NewLeadership(l.resign, l.ReconnectStreams)
	c.prepareState(ctx, l)
	if ctx.Err() != nil {
		return
	}
	loops := c.assemble(l) // Leases start here, so this follows the wait above.

	// Two requests to the store precede the first call: the marker lets the first agent and the other coordinators check their
	// blob stores, and the log archive shows whether the state is complete. A slow store delays the term only briefly.
	var storeWG sync.WaitGroup
	defer storeWG.Wait()
	start, markerAttempted, verified := time.Now(), make(chan struct{}), make(chan struct{})
	storeWG.Go(func() { l.writeMarker(ctx, markerAttempted) })
	compared := make(chan struct{})
	storeWG.Go(func() {
		wait.Until(ctx, markerAttempted, time.Time{})
		c.compareStores(ctx, l.storeMark.Load(), sync.OnceFunc(func() { close(compared) }))
	})
	storeWG.Go(func() {
		defer close(verified)
		if shipper := l.LogArchive(); shipper != nil {
			c.resignIfBehind(shipper.Verify(ctx), l.resign)
		}
	})
	wait.Until(ctx, markerAttempted, start.Add(timescale.Of(markerTimeout)))
	wait.Until(ctx, verified, start.Add(timescale.Of(verifyTimeout)))
	wait.Until(ctx, compared, start.Add(timescale.Of(verifyTimeout)))
	if ctx.Err() != nil {
		return
	}
	c.setLeading(l)
	defer c.setLeading(nil)
	c.logger.Info("leading", "term", l.Number())
	c.cfg.Faults.At(fault.LeadershipBegun, fault.LatestVersion)
	wait.All(ctx, loops...)
}

// assemble creates the remaining components of a term, and returns their loops without starting them.
func (c *Coordinator) assemble(l *leaderState) (loops []func(context.Context)) {
	t := l.Term
	l.files, l.diagnostics, l.faults = broker.NewFileLocator(), broker.NewDiagnostics(), broker.NewFaultInjector()
	l.blockedReasons = progress.NewBlockedReasons(l.progress, c.feed)
	l.checkpoints, l.profiler = checkpointer.New(t, c.metrics), profiler.New(t)
	l.liveness = liveness.New(t, l.progress, l.blockedReasons, l.checkpoints.IsCommitting, c.feed, c.metrics)
	l.routing = routing.New(t, c.store)
	l.rollout = rollout.New(t, l.routing)
	l.finder = lookup.NewFinder(t, l.blockedReasons, c.seriesCache, c.historyCache)
	l.owners = ownership.NewRegistry(t, l.finder)
	l.auditor = auth.NewAuditor(t)
	l.utilization = utilization.New(t.Blobs(), t.Clock().Now, t.Logger())
	dismissals := dismissal.NewStore(t.Blobs())
	queue := scheduler.New(t, c.store, l.liveness, l.progress, l.blockedReasons, c.metrics, l.utilization)
	tracker := tracking.New(t, l.finder, c.historyCache, c.feed)
	retentionManager := retention.New(t, c.store, l.finder)
	rotator := secrets.NewRotator(t, c.store, c.certs, l.liveness)

	api := newControlService()
	l.runService = runs.New(l.finder, l.progress, l.profiler, c.feed, tracker, retentionManager, l.faults,
		runlog.New(c.blobs, runs.LogIndexBytes), dismissals, c.statusOf)
	l.workflowService = workflows.New(l.finder, l.owners, retentionManager, l.auditor, l.files, api.runHandler, api.jobHandler)
	l.modelService = models.New(l.finder, l.owners, retentionManager, l.routing, l.rollout, l.liveness, l.blockedReasons)
	l.monitoringService = monitoring.New(l.finder, l.utilization, dismissals, l.rollout, api.modelHandler)
	l.jobService = jobs.New(l.finder, l.owners, retentionManager, queue)
	l.adminService = admin.New(c.node, l.leadership, c.store, c.certs, l.auditor, rotator, l.liveness, queue, l.blockedReasons,
		retentionManager, l.diagnostics, l.routing)

	loops = append(loops,
		l.leadership.Run, l.auditor.Run, l.liveness.Run, l.checkpoints.Run, l.routing.Run, l.rollout.Run, l.owners.Run,
		queue.Run, tracker.Settle, retentionManager.Run, rotator.Run, workflows.NewRunner(t, l.workflowService).Run,
		notifier.New(t, l.runService.RootCause).Run, func(ctx context.Context) { l.modelService.WatchDrift(ctx, t) },
		func(ctx context.Context) { c.feed.Run(ctx, l) }, t.Clock().Run,
		func(ctx context.Context) { l.leadership.WatchMembers(ctx, c.alarms) },
		func(ctx context.Context) { c.replica.Watch(ctx, c.alarms); l.resign() },
	)
	if shipper := t.LogArchive(); shipper != nil {
		loops = append(loops, func(ctx context.Context) { c.resignIfBehind(shipper.Run(ctx), l.resign) })
	}
	if t.Blobs().Store != nil {
		loops = append(loops, l.utilization.Run, l.profiler.Run,
			func(ctx context.Context) { splitbrain.Watch(ctx, t) }, func(ctx context.Context) { storecheck.Watch(ctx, t) })
	}
	if c.guardedBlobs != nil && c.announcedClusterID() == "" {
		loops = append(loops, func(ctx context.Context) { c.announceClusterID(ctx, l) })
	}
	return loops
}

func (c *Coordinator) leaderConfig() leader.Config {
	return leader.Config{
		ID: c.cfg.ID, Address: c.self.Address, Directory: c.cfg.Directory, Profile: c.cfg.Profile,
		Storage: c.cfg.Storage, Numerics: c.cfg.Numerics, Version: c.cfg.Version, Credentials: c.cfg.Credentials,
		Development: c.cfg.Development, Lease: c.cfg.Lease, Faults: c.cfg.Faults, Dial: c.network.Dial,
		Keep: c.cfg.Keep, KeepsOutputs: c.cfg.KeepsOutputs,
	}
}

// currentLeader returns the state of the current term, or nil if this coordinator is not the leader.
func (c *Coordinator) currentLeader() *leaderState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leaderState
}

func (c *Coordinator) currentTerm() *leader.Term {
	if l := c.currentLeader(); l != nil {
		return l.Term
	}
	return nil
}

// setLeading starts admitting calls to l, or stops admitting them if l is nil.
func (c *Coordinator) setLeading(l *leaderState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaderState = l
	servingStatus := healthv1.HealthCheckResponse_NOT_SERVING
	if l != nil {
		servingStatus = healthv1.HealthCheckResponse_SERVING
	}
	c.health.SetServingStatus(control.LeaderService, servingStatus)
}

type leaderStateKey struct{}

// leaderOf returns the state of the term in which a call was admitted, even if that term has ended since.
func leaderOf(ctx context.Context) *leaderState { return ctx.Value(leaderStateKey{}).(*leaderState) }

func (l *leaderState) runs() lookup.View { return l.finder.For(l.Term) }

// controlService implements weirv1.ControlServer by embedding the handlers of each area.
type controlService struct {
	runHandler
	workflowHandler
	modelHandler
	jobHandler
	adminHandler
	monitoringHandler
	unimplementedControl
}

// The aliases give the embedded fields distinct names. The extra level of embedding lets handlers override the stubs.
type (
	runHandler           = runs.Handler
	workflowHandler      = workflows.Handler
	modelHandler         = models.Handler
	jobHandler           = jobs.Handler
	adminHandler         = admin.Handler
	monitoringHandler    = monitoring.Handler
	unimplementedControl struct {
		weirv1.UnimplementedControlServer
	}
)

func newControlService() controlService {
	return controlService{
		runHandler:        runs.Handler{ServiceOf: func(ctx context.Context) *runs.Service { return leaderOf(ctx).runService }},
		workflowHandler:   workflows.Handler{ServiceOf: func(ctx context.Context) *workflows.Service { return leaderOf(ctx).workflowService }},
		modelHandler:      models.Handler{ServiceOf: func(ctx context.Context) *models.Service { return leaderOf(ctx).modelService }},
		jobHandler:        jobs.Handler{ServiceOf: func(ctx context.Context) *jobs.Service { return leaderOf(ctx).jobService }},
		adminHandler:      admin.Handler{ServiceOf: func(ctx context.Context) *admin.Service { return leaderOf(ctx).adminService }},
		monitoringHandler: monitoring.Handler{ServiceOf: func(ctx context.Context) *monitoring.Service { return leaderOf(ctx).monitoringService }},
	}
}

const (
	// markerPrefix is the blob key prefix of the store markers, which are grouped by coordinator id and timeline.
	// A restored copy has the same ids, and must not delete the markers of its original.
	markerPrefix = "cluster/"
	// markerTimeout is how long a new leader waits for its marker before it admits calls. Agents that connect earlier
	// skip the check.
	markerTimeout = 300 * time.Millisecond
	// verifyTimeout is how long a new leader waits for the comparison with the log archive. The shipper repeats it.
	verifyTimeout = time.Second
)

// writeMarker writes a randomly named object to the blob store, and responseHeader advertises its key. An agent that
// cannot find the object uses a different store, such as an unshared directory, and detects this before it accepts
// work. The marker is recreated periodically in case it is deleted. attempted is closed after the first attempt.
func (l *leaderState) writeMarker(ctx context.Context, attempted chan<- struct{}) {
	if l.Blobs().Store == nil { // in tests without training jobs
		close(attempted)
		return
	}
	var timeline string
	l.View(func(m *state.Machine) { timeline = m.LogArchive().GetTimeline() })
	prefix := markerPrefix + l.Config().ID + "." + cmp.Or(timeline, rand.Text()) + "/"
	markerKey := prefix + rand.Text()
	interval := backoff.Exponential{Initial: consensus.RetryInterval, Max: retention.SweepInterval}
	for attempt := 1; ctx.Err() == nil; attempt++ {
		_, err := l.Blobs().Create(ctx, markerKey, []byte("\n")) // A clean-up may delete empty files.
		if err != nil {
			l.Logger().Debug("cannot write the cluster's marker file to the blob store yet", "error", err)
		} else {
			l.storeMark.Store(&markerKey)
			interval.Initial = interval.Max // Only the first write is urgent.
		}
		if attempted != nil {
			close(attempted)
			attempted = nil
			l.deleteOldMarkers(ctx, prefix, markerKey)
		}
		wait.Until(ctx, nil, time.Now().Add(interval.Delay(attempt)))
	}
}

// deleteOldMarkers deletes the markers of this coordinator's earlier terms. It is best effort, since markers are tiny.
func (l *leaderState) deleteOldMarkers(ctx context.Context, prefix, mark string) {
	objects, err := l.Blobs().List(ctx, prefix)
	for _, object := range objects {
		if object.Key != mark && err == nil {
			err = l.Blobs().Delete(ctx, object.Key)
		}
	}
	if err != nil {
		l.Logger().Debug("cannot delete old marker files from the blob store", "error", err)
	}
}

// RunSummaries returns the summaries of changed runs for the change feed, at most changefeed.MaxRuns.
func (l *leaderState) RunSummaries(ids map[string]bool) []*weirv1.RunSummary {
	var topLevel []*weirv1.Run
	l.View(func(m *state.Machine) { topLevel = stateview.TopRuns(m, ids, changefeed.MaxRuns) })
	if err := l.runs().AddLatestMetrics(l.Context(), topLevel...); err != nil {
		l.Logger().Debug("change feed update is missing logged metrics", "error", err)
	}
	list := make([]*weirv1.RunSummary, len(topLevel))
	for i, run := range topLevel {
		list[i] = summary.Of(run)
	}
	return list
}

// RunProgress returns the progress of the given runs for the change feed.
func (l *leaderState) RunProgress(ids []string) []*weirv1.RunProgress {
	list := make([]*weirv1.RunProgress, len(ids))
	l.View(func(m *state.Machine) {
		for i, id := range ids {
			list[i] = &weirv1.RunProgress{Id: id, Number: m.RunNumber(id)}
		}
	})
	for _, run := range list {
		run.Steps = l.progress.Reports(run.Id)
	}
	return list
}
