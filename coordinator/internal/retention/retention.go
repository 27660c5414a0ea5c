// Package retention runs the leader's cleanup. It moves finished runs from the state to the archive, deletes dropped
// checkpoints and the files of expired and removed runs, and runs the garbage collector (package gc), which also enforces
// the teams' storage quotas.
package retention

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/splitbrain"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/retain"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/stateview"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Manager deletes what the cluster no longer needs.
type Manager struct {
	term      *leader.Term
	store     *fsm.Store
	runs      lookup.View
	collector *gc.Collector
	sources   gc.Sources
	reserve   blob.Reserve
}

// New returns the manager for a term.
func New(t *leader.Term, store *fsm.Store, finder *lookup.Finder) *Manager {
	mgr := &Manager{term: t, store: store, runs: finder.For(t), reserve: blob.ReserveOf(t.Config().Storage)}
	mgr.collector = gc.New(t.Blobs(), gcCluster{mgr}, t.Config().Keep, t.Logger())
	return mgr
}

// Run archives runs, deletes files and collects garbage until ctx is canceled.
func (mgr *Manager) Run(ctx context.Context) {
	if mgr.term.Blobs().Store == nil { // in some tests
		mgr.sweep(ctx)
		return
	}
	wait.All(ctx, mgr.sweep, mgr.archiveRuns, mgr.collector.Run, mgr.keepReserve)
}

func (mgr *Manager) keepReserve(ctx context.Context) {
	for ctx.Err() == nil {
		filled := make(chan struct{})
		go func() { // Not awaited at the end of the term: a hung file system ignores the context.
			defer close(filled)
			if err := mgr.reserve.Fill(); err != nil {
				mgr.term.Logger().Warn("cannot reserve space for deletions in the blob store", "error", err)
			}
		}()
		select {
		case <-filled:
		case <-ctx.Done():
		}
		wait.Sleep(ctx, SweepInterval)
	}
}

// Reserve returns the space that lets a deletion be recorded in a full store.
func (mgr *Manager) Reserve() blob.Reserve { return mgr.reserve }

// Cluster returns the view of the state and the run archive for a scan of the store.
func (mgr *Manager) Cluster() gc.Cluster { return gcCluster{mgr} }

// Collector returns the garbage collector, to request a pass or check a quota.
func (mgr *Manager) Collector() *gc.Collector { return mgr.collector }

// gcCluster implements gc.Cluster.
type gcCluster struct{ mgr *Manager }

func (c gcCluster) State(ctx context.Context) (*weirv1.ClusterState, error) {
	if err := c.mgr.term.Read(ctx, func(*state.Machine) {}); err != nil {
		return nil, err
	}
	frozen, err := c.mgr.store.Freeze()
	if err != nil {
		return nil, err
	}
	var encoded bytes.Buffer
	if _, err := frozen.WriteTo(&encoded); err != nil {
		return nil, err
	}
	copied := new(weirv1.ClusterState)
	return copied, proto.Unmarshal(encoded.Bytes(), copied)
}

func (c gcCluster) ScanArchive(ctx context.Context, archive *weirv1.RunArchive, visit func(*weirv1.RunBatch) error) error {
	return c.mgr.term.Archive().Scan(ctx, runs.Head{Number: archive.GetBatches(), Digest: archive.GetDigest()}, visit)
}

func (c gcCluster) AwaitDurable(ctx context.Context) error {
	if err := c.mgr.flushLogArchive(ctx); err != nil {
		return err
	}
	if err := splitbrain.Check(ctx, c.mgr.term); err != nil {
		return status.Errorf(codes.FailedPrecondition, "nothing was deleted: %v", err)
	}
	// The state or the clock is in doubt, or another cluster uses this store. Live data could then look like garbage.
	if problem := cmp.Or(c.mgr.term.Alarms().DeletionHold(), c.mgr.term.LogArchiveStatus().Problem); problem != "" {
		return status.Error(codes.FailedPrecondition, "nothing was deleted: "+problem)
	}
	return nil
}

func (c gcCluster) DeletionTime(ctx context.Context) (time.Time, error) {
	return c.mgr.term.Clock().DeletionTime(ctx)
}

// flushTimeout bounds the wait for the log archive before a deletion.
const flushTimeout = 10 * time.Second

// flushLogArchive returns when the log archive has every applied entry, so that no restore can undo them.
func (mgr *Manager) flushLogArchive(ctx context.Context) error {
	if mgr.term.LogArchive() == nil {
		return nil
	}
	if err := mgr.reserve.Spend(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, flushTimeout)
		defer cancel()
		return mgr.term.LogArchive().Flush(ctx)
	}); err != nil {
		return cmp.Or(ctx.Err(), status.Errorf(codes.FailedPrecondition,
			"nothing was deleted, because the log archive is behind: %v; see 'weir doctor'", err))
	}
	return nil
}

func (c gcCluster) IsStoreFull() bool { return c.mgr.reserve.IsStoreFull() }

func (c gcCluster) Quotas() (quotas map[string]uint64) {
	c.mgr.term.View(func(m *state.Machine) { quotas = m.StoreQuotas() })
	return quotas
}

// CheckQuota rejects new work of a team that has used up its quota. It admits the retry of a request that has already
// taken effect. Running work, including its child runs, is never checked.
func (mgr *Manager) CheckQuota(ctx context.Context, team, requestID string) error {
	repeated := false
	mgr.term.View(func(m *state.Machine) { repeated = m.HasReceipt(requestID) })
	if repeated || mgr.term.Blobs().Store == nil {
		return nil
	}
	if err := mgr.collector.CheckQuota(ctx, team); err != nil {
		return status.Error(codes.ResourceExhausted, err.Error())
	}
	return nil
}

// archiveRuns moves finished runs from the state to the archive until ctx is canceled.
func (mgr *Manager) archiveRuns(ctx context.Context) {
	warned := false
	for ctx.Err() == nil {
		var records []*weirv1.RunRecord
		var head runs.Head
		mgr.term.View(func(m *state.Machine) {
			records = m.ArchivableRuns(time.Now())
			head.Number, head.Digest = m.Archive()
		})
		if len(records) > 0 {
			err := mgr.archive(ctx, head, records)
			if err == nil {
				warned = false
				continue
			}
			if ctx.Err() == nil && !warned { // Log once per outage.
				mgr.term.Logger().Warn("cannot archive finished runs; keeping them in the replicated state", "runs", len(records), "error", err)
				warned = true
			}
		}
		wait.Until(ctx, nil, time.Now().Add(ArchiveInterval))
	}
}

// archive stores records, and then removes their runs from the state. The records include the hyperparameters, so that an index
// is rebuilt with one read per batch.
func (mgr *Manager) archive(ctx context.Context, head runs.Head, records []*weirv1.RunRecord) error {
	finished := make([]*weirv1.Run, len(records))
	for i, record := range records {
		finished[i] = record.Run
	}
	if err := mgr.runs.AddHyperparameters(ctx, finished...); err != nil {
		return err // The next attempt reads only the rest.
	}
	head, err := mgr.term.Archive().Write(ctx, head, records)
	if err != nil {
		return err
	}
	departure := &weirv1.Departure{Batch: head.Number, Digest: head.Digest}
	for _, record := range records {
		departure.Runs = append(departure.Runs, &weirv1.Departing{RunId: record.Run.Id, ChangedIndex: record.Run.ChangedIndex})
	}
	return mgr.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Departure{Departure: departure}})
}

// ArchiveInterval is how often the leader checks for finished runs.
const ArchiveInterval = time.Second

// ModelsBySource returns the model versions of a run's team by the id of the run that holds their checkpoint. Versions of
// other teams do not count: they give no access to the checkpoint.
func (mgr *Manager) ModelsBySource(ctx context.Context, t *leader.Term, run *weirv1.Run) (map[string][]*weirv1.ModelVersion, error) {
	var versions []*weirv1.ModelVersion
	t.View(func(m *state.Machine) { versions = m.ModelsSince(run) })
	return mgr.sources.ByRun(ctx, mgr.term.Blobs(), versions)
}

// SweepInterval is the time between sweeps. It is also the grace period for readers of a dropped checkpoint, because a
// sweep uses the list of kept checkpoints from the start of the interval.
const SweepInterval = time.Minute

// sweep deletes the files of dropped checkpoints and of removed and expired runs, until ctx is canceled. A
// deposed leader can safely keep sweeping for a moment; see checkpoint.Sweep.
func (mgr *Manager) sweep(ctx context.Context) {
	swept := make(map[string][]string) // the manifests that each training job's last sweep kept
	for {
		kept := make(map[string][]string)
		commandCheckpoints := make(map[string][]*weirv1.Checkpoint)
		mgr.term.View(func(m *state.Machine) {
			for _, c := range m.Checkpoints("") {
				if c.File != "" {
					commandCheckpoints[c.Training] = append(commandCheckpoints[c.Training], c)
				}
				kept[c.Training] = append(kept[c.Training], c.Manifest)
			}
		})
		wait.Until(ctx, nil, time.Now().Add(SweepInterval))
		if ctx.Err() != nil {
			return
		}
		if splitbrain.Check(ctx, mgr.term) != nil {
			continue // Another timeline may need even the checkpoints that this one has dropped.
		}
		for training, manifests := range kept {
			if commandCheckpoints[training] != nil {
				if !slices.Equal(manifests, swept[training]) && mgr.sweepCommand(ctx, training, commandCheckpoints[training]) {
					swept[training] = manifests
				}
				continue
			}
			if !slices.Equal(manifests, swept[training]) && mgr.isInUse(manifests[len(manifests)-1]) && mgr.sweepTraining(ctx, training, manifests) {
				swept[training] = manifests
			}
		}
		maps.DeleteFunc(swept, func(training string, _ []string) bool { return kept[training] == nil })
		if mgr.term.Alarms().DeletionHold() != "" {
			continue
		}
		if err := catchUp(ctx, mgr.purgeRemoved); err != nil && ctx.Err() == nil {
			mgr.term.Logger().Warn("cannot delete the files of removed runs yet", "error", err)
		}
		if err := catchUp(ctx, mgr.expireFiles); err != nil && ctx.Err() == nil {
			mgr.term.Logger().Warn("cannot delete the logs and checkpoints of expired runs", "error", err)
		}
	}
}

// catchUp repeats a bounded round of deletions for as long as the round reports a backlog. It stops after SweepInterval,
// so that the child runs of a large loop do not delay the rest of the sweep for long.
func catchUp(ctx context.Context, round func(context.Context) (more bool, err error)) error {
	for start := time.Now(); ; {
		if more, err := round(ctx); err != nil || !more || time.Since(start) >= SweepInterval {
			return err
		}
	}
}

// isInUse reports whether the state still lists a checkpoint. A job's newest checkpoint is dropped only if it is
// corrupt. The job then rewrites the files of later versions, which a sweep with the stale list would delete.
func (mgr *Manager) isInUse(manifest string) (inUse bool) {
	mgr.term.View(func(m *state.Machine) {
		inUse = slices.ContainsFunc(m.Checkpoints(""), func(c *weirv1.Checkpoint) bool { return c.Manifest == manifest })
	})
	return inUse
}

// sweepTraining deletes the dropped checkpoints of a training job. It returns false if it should be retried.
func (mgr *Manager) sweepTraining(ctx context.Context, training string, kept []string) bool {
	deleted, err := checkpoint.Sweep(ctx, mgr.term.Blobs(), training, kept)
	if err != nil && ctx.Err() == nil {
		mgr.term.Logger().Warn("cannot delete old checkpoints", "training", training, "error", err)
	}
	if len(deleted) > 0 {
		mgr.term.Logger().Info("old checkpoints deleted", "training", training, "objects", len(deleted), "bytes", totalBytes(deleted))
	}
	// Retrying does not repair corruption, which was logged above.
	return err == nil || errors.Is(err, checkpoint.ErrDamaged) || errors.Is(err, blob.ErrNotFound)
}

// sweepCommand deletes the old checkpoints of a command step, and reports whether it succeeded.
func (mgr *Manager) sweepCommand(ctx context.Context, step string, kept []*weirv1.Checkpoint) bool {
	id, _, _ := strings.Cut(step, "/")
	isStale := false
	mgr.term.View(func(m *state.Machine) { isStale = m.RunByID(id) != nil && isRenumbered(kept, m.CheckpointsFor(step)) })
	if isStale {
		return false
	}
	_, err := command.Sweep(ctx, mgr.term.Blobs(), step, kept)
	if err != nil && ctx.Err() == nil {
		mgr.term.Logger().Warn("cannot delete old checkpoints of a command", "step", step, "error", err)
	}
	return err == nil
}

// deletePrefixes deletes a run's directory below each prefix, and reports whether it succeeded.
func (mgr *Manager) deletePrefixes(ctx context.Context, id string, prefixes ...string) (deleted bool) {
	deleted = true
	for _, dir := range prefixes {
		deleted = mgr.deleteAll(ctx, id, dir+id+"/") && deleted
	}
	return deleted
}

// deleteAll deletes one directory of a run, and reports whether it succeeded.
func (mgr *Manager) deleteAll(ctx context.Context, id, dir string) (gone bool) {
	err := blob.DeleteAll(ctx, mgr.term.Blobs(), dir)
	if err != nil && ctx.Err() == nil {
		mgr.term.Logger().Warn("cannot delete the files of an expired run", "run", id, "folder", dir, "error", err)
	}
	return err == nil
}

func totalBytes(objects []blob.Object) (total int64) {
	for _, object := range objects {
		total += object.Bytes
	}
	return total
}

const (
	// maxExpiredPerRound and maxPurgedPerRound limit the runs whose files are deleted before the progress is committed.
	maxExpiredPerRound, maxPurgedPerRound = 200, 1000
	// purgeConcurrency is how many runs are purged at once. Each takes several requests to the store.
	purgeConcurrency = 8
)

// expireFiles deletes the logs and checkpoints of the oldest runs past the retention period, unless they are still
// needed. By default it keeps their final checkpoints. It reports whether more such runs may remain.
func (mgr *Manager) expireFiles(ctx context.Context) (more bool, err error) {
	keepsOutputs := mgr.term.Config().KeepsOutputs
	if mgr.term.Config().Keep < 0 || (keepsOutputs && !mgr.term.Has(rules.Chains)) {
		return false, nil
	}
	now, err := mgr.term.Clock().DeletionTime(ctx)
	if err != nil {
		return false, err
	}
	limit := now.Add(-mgr.term.Config().Keep)
	var from time.Time
	var previouslySpared, live []string
	mgr.term.View(func(m *state.Machine) {
		from, previouslySpared = m.Expiry()
		if keepsOutputs {
			from, previouslySpared = m.Thinned()
		}
	})
	ended, until, err := mgr.term.Archive().Ended(ctx, from, limit, maxExpiredPerRound)
	if err != nil {
		return false, err
	}
	// Reading the records one by one would decode their batch once per run.
	records, err := mgr.term.Archive().RecordsUncached(ctx, ended)
	if err != nil {
		return false, err
	}
	mgr.term.View(func(m *state.Machine) { live = stateview.EndedBetween(m, from, until) })
	candidates := slices.Concat(previouslySpared, ended, live)
	slices.Sort(candidates)
	var spared []string
	for _, id := range slices.Compact(candidates) {
		gone, err := mgr.expireRun(ctx, id, records[id].GetRun())
		if err != nil {
			return false, err
		}
		if !gone {
			spared = append(spared, id)
		}
	}
	if len(ended)+len(live) == 0 && slices.Equal(spared, previouslySpared) {
		return false, nil
	}
	expiry := &weirv1.Expiry{Until: timestamppb.New(until), Spared: spared, KeepsOutputs: keepsOutputs}
	err = mgr.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Expiry{Expiry: expiry}})
	return len(ended) >= maxExpiredPerRound, err
}

// expireRun deletes the files of a run unless they are needed. It holds the runs lock to exclude a concurrent retry.
// run may be nil or an earlier record: only its number, team and submission time are read, which never change.
func (mgr *Manager) expireRun(ctx context.Context, id string, run *weirv1.Run) (gone bool, err error) {
	unlock, err := mgr.term.LockRuns(ctx)
	if err != nil {
		return false, err
	}
	defer unlock()
	needed := false
	mgr.term.View(func(m *state.Machine) { needed = m.NeedsFiles(id) })
	if needed {
		return false, nil
	}
	if run == nil {
		if run, err = mgr.runs.Load(ctx, id); err != nil && !errors.Is(err, rules.ErrNotFound) {
			return false, err
		}
	}
	var models map[string][]*weirv1.ModelVersion
	if run != nil {
		if models, err = mgr.ModelsBySource(ctx, mgr.term, run); err != nil {
			return false, err
		}
		mgr.term.View(func(m *state.Machine) {
			needed = m.IsReused(run.Number) || slices.ContainsFunc(models[id], m.KeepsCheckpoint)
		})
		if needed {
			return false, nil
		}
	}
	if mgr.term.Config().KeepsOutputs {
		return true, mgr.thinRun(ctx, id, models[id])
	}
	if err := mgr.sources.Thin(ctx, mgr.term.Blobs(), id, models[id]); err != nil {
		return false, err
	}
	if !mgr.deletePrefixes(ctx, id, "logs/", "usage/") || (run != nil && !mgr.deleteAll(ctx, id, model.TrainingsOf(run.Number)+"/")) {
		return false, errors.New("cannot delete all files of an expired run")
	}
	return true, nil
}

// thinRun deletes the logs and the superseded checkpoints of a run. models were exported from its checkpoints.
func (mgr *Manager) thinRun(ctx context.Context, id string, models []*weirv1.ModelVersion) error {
	checkpoints, err := mgr.runs.Checkpoints(ctx, id)
	if err != nil && !errors.Is(err, rules.ErrNotFound) {
		return err
	}
	if err := mgr.sources.DeleteSuperseded(ctx, mgr.term.Blobs(), id, retain.Final(checkpoints), models); err != nil {
		return err
	}
	if !mgr.deletePrefixes(ctx, id, "logs/", "usage/") {
		return errors.New("cannot delete all logs of an expired run")
	}
	return nil
}

// purgeRemoved deletes the files of runs that were removed at least one sweep ago, so that readers have finished and
// the last lines of their logs have arrived. It reports whether more such runs may remain.
func (mgr *Manager) purgeRemoved(ctx context.Context) (more bool, err error) {
	var due []*weirv1.RemovedRun
	mgr.term.View(func(m *state.Machine) { due = m.PurgeableRuns(time.Now().Add(-SweepInterval), maxPurgedPerRound) })
	if len(due) == 0 {
		return false, nil
	}
	if err := mgr.flushLogArchive(ctx); err != nil {
		return false, err
	}
	ids := make([]string, len(due)) // empty for a run that was not purged
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(purgeConcurrency)
	for i, run := range due {
		group.Go(func() error {
			err := gc.Purge(groupCtx, mgr.term.Blobs(), run)
			if err == nil {
				ids[i] = run.Id
			}
			return err
		})
	}
	failed := group.Wait()
	purged := &weirv1.RunsPurged{Ids: slices.DeleteFunc(ids, func(id string) bool { return id == "" })}
	if len(purged.Ids) == 0 {
		return false, failed
	}
	err = mgr.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_RunsPurged{RunsPurged: purged}})
	return len(due) == maxPurgedPerRound, errors.Join(failed, err)
}
