// Package restore rebuilds the data directory of one coordinator while the cluster is down: from a backup file, from the
// log archive, or from a surviving log. The cluster then continues on a new timeline (LA1 to LA5). Start with Run.
// Bootstrap does the same from within a coordinator that starts without a log (LA6).
package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/coordinator/backup"
	"github.com/weir-ml/weir/coordinator/internal/adoption"
	"github.com/weir-ml/weir/coordinator/internal/audit"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/coordinator/internal/reconcile"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/model/private"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Options selects the source of a restore and the coordinator to rebuild. Unless it is a rehearsal, no coordinator
// may be running.
type Options struct {
	// Directory is the coordinator's data directory.
	Directory string
	// ID is the coordinator's id. It may be empty if the state lists only one coordinator.
	ID string
	// Backup is restored into Directory, which must have no log. If it is nil, the log in Directory is used and the
	// other coordinators are considered lost.
	Backup *backup.Backup
	// FromStore restores from the log archive in Blobs, into a Directory without a log. It is implied if there is no
	// Backup and no log, but a Secret. Cluster selects among several archives that the secret decrypts.
	FromStore       bool
	Secret, Cluster string
	// Timeline selects the timeline to restore from the archive. It is required if the cluster has continued on several.
	Timeline string
	// Blobs is the cluster's blob store, which is checked for data written or deleted after the state. Nil skips the
	// check.
	Blobs blob.Store
	// Rehearsal, if set, is an empty store. The restore then only reads Blobs, and creates a separate cluster with a copy
	// of the data in this store. Start that cluster with a new secret.
	Rehearsal blob.Store
	// Dialer connects to the former coordinators, to check that they have stopped. Default: TCP.
	Dialer Dialer
	Logger *slog.Logger
}

// Result describes the restored cluster.
type Result struct {
	// ID is the id of the restored coordinator, and Before lists all former coordinators.
	ID     string
	Before []string
	// Counts of the objects in the state. Going counts the unfinished runs.
	Runs, Going, Models, Deployments, Schedules int
	// Missing lists the model versions whose files are not in the store.
	Missing []string
	// Secrets lists the stored secrets as TEAM/NAME.
	Secrets []string

	// FromStore is set if the state came from the log archive. ArchiveIsNewer is set if the state came from another
	// source and the archive has a newer state.
	FromStore, ArchiveIsNewer bool
	// StateTime is when the state was current; zero if unknown.
	StateTime time.Time
	// NextRun and NextVersion are the first numbers that the cluster will assign.
	NextRun, NextVersion uint64
	// Activity after StateTime that the store has evidence of: runs, directories of exported models, and other API
	// calls.
	LostRuns, Unregistered, LaterCalls []string
	// Revoked lists the revocations that were applied again, Skipped the schedule firings that were dropped.
	Revoked, Skipped []string
	// Streams describes where each streaming job continues.
	Streams []string
	// Problems describes damage in the store.
	Problems []string
}

// Run prepares a single coordinator from which the cluster continues, on a new timeline. Others then join it.
func Run(ctx context.Context, r Options) (*Result, error) {
	storage, closeStorage, err := consensus.OpenStorage(r.Directory, consensus.NewRaftLogger(r.Logger))
	if err != nil {
		return nil, err
	}
	restored, err := r.restore(ctx, storage, nil)
	return restored, errors.Join(err, closeStorage())
}

// restore writes the restored state to storage. checkMembers, if not nil, can first reject the coordinators of the state.
func (r *Options) restore(ctx context.Context, storage *consensus.Storage, checkMembers func([]*weirv1.Coordinator) error) (*Result, error) {
	known, err := raft.HasExistingState(storage.Logs, storage.Stable, storage.Snapshots)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", r.Directory, err)
	}
	listing := new(logarchive.Listing)
	if r.Blobs != nil {
		if listing, err = logarchive.List(ctx, r.Blobs); err != nil {
			return nil, err
		}
	}
	r.FromStore = r.FromStore || (r.Backup == nil && !known && r.Secret != "" && r.Blobs != nil)
	if r.Rehearsal != nil {
		if err := r.checkRehearsal(ctx); err != nil {
			return nil, err
		}
	}
	machine := state.New()
	var last logPosition
	var problems []string
	switch {
	case (r.Backup != nil || r.FromStore) && known:
		return nil, fmt.Errorf("%s already contains a coordinator's Raft log; restore into an empty directory", r.Directory)
	case r.Backup != nil:
		err = machine.Restore(r.Backup.State)
		last = logPosition{machine.Index(), r.Backup.About.Term, r.Backup.About.Made}
	case r.FromStore && r.Blobs == nil:
		return nil, errors.New("the blob store does not exist; pass the URL of the cluster's store as --storage")
	case r.FromStore && r.Secret == "":
		return nil, errors.New(`restoring from the blob store requires the cluster secret; pass your copy of a coordinator's file "secret" as --secret-file`)
	case r.FromStore:
		r.ID = cmp.Or(r.ID, "c1")
		last, problems, err = r.fromArchive(ctx, listing, machine)
	case !known:
		return nil, fmt.Errorf("%s contains no Raft log; restore from the blob store (--storage and --secret-file), "+
			"from a backup file, or from the data directory of a surviving coordinator (--dir)", r.Directory)
	default:
		last, err = replay(machine, storage)
	}
	if err == nil && checkMembers != nil {
		err = checkMembers(machine.Coordinators())
	}
	if err != nil {
		return nil, err
	}
	self, restored, err := r.describe(machine)
	if err != nil {
		return nil, err
	}
	if r.Rehearsal == nil {
		if err := r.checkStopped(ctx, machine, listing); err != nil {
			return nil, err
		}
	}
	if open := listing.OpenTimelines(adoption.ClusterID(machine)); len(open) > 1 {
		problems = append(problems, fmt.Sprintf("the cluster has continued on %d timelines; this state is from %s, and lacks the changes of the others",
			len(open), machine.LogArchive().GetTimeline()))
	}
	restored.FromStore, restored.Problems = r.FromStore, problems
	isOwn, err := r.hasOwnStore(ctx, machine, listing)
	if err != nil {
		return nil, fmt.Errorf("check the blob store: %w", err)
	}
	if !isOwn && r.Rehearsal != nil {
		return nil, errors.New("the blob store is missing or not this cluster's, so the rehearsal would have no data; mount it or correct --storage")
	}
	if !isOwn { // Compared with an empty mount point, all checkpoints would seem to be deleted.
		r.Blobs = nil
		restored.Problems = append(restored.Problems, fmt.Sprintf("the blob store is missing or not this cluster's, so later changes and revocations "+
			"were not looked up; mount it or correct --storage and restore again, or if it is lost, run 'weir store adopt URL --cluster %s'",
			adoption.ClusterID(machine)))
	}
	recovery := &weirv1.Recovery{Coordinator: self, Rehearsal: r.Rehearsal != nil, Streams: make(map[string]*weirv1.Stream)}
	recovery.WithoutSecret = recovery.Rehearsal || (r.Backup != nil && r.Backup.Secret == "")
	if r.Blobs != nil {
		if err := r.compareWithStore(ctx, machine, last.time, recovery, restored); err != nil {
			return nil, fmt.Errorf("check the blob store: %w", err)
		}
		deleted, err := gc.DeletedSince(ctx, r.Blobs, machine, last.time)
		if err != nil {
			return nil, fmt.Errorf("check the blob store for deleted files: %w", err)
		}
		restored.Problems = append(restored.Problems, deleted...)
	}
	if err := r.startTimeline(ctx, machine, last, listing, recovery, restored); err != nil {
		return nil, err
	}
	return restored, writeSnapshot(machine, storage, max(last.term, 1), raft.Server{ID: raft.ServerID(self.Id), Address: raft.ServerAddress(self.RaftAddress)})
}

// hasOwnStore reports whether Blobs belongs to the cluster whose state is m. If the cluster has never used a store, any
// store qualifies. Unlike a leader's check, this one does not require the referenced data to exist, because an old backup
// may refer to files that were garbage collected.
func (r *Options) hasOwnStore(ctx context.Context, m *state.Machine, listing *logarchive.Listing) (bool, error) {
	cluster := adoption.ClusterID(m)
	if !adoption.HasUsedStore(m) || listing.HasCluster(cluster) {
		return true, nil
	}
	if r.Blobs == nil {
		return false, nil
	}
	marked, err := identity.IsMarked(ctx, r.Blobs, cluster)
	hasOtherArchive := listing.Incarnation() > 0
	if err != nil || marked || hasOtherArchive {
		return marked, err
	}
	// An unmarked store that has lost its archive still has the audit log, with the revocations to apply again.
	records, err := r.Blobs.List(ctx, audit.Prefix)
	return len(records) > 0, err
}

// logPosition is the position of a log entry.
type logPosition struct {
	index, term uint64
	time        time.Time // zero if unknown
}

// replay loads the state of a stopped coordinator: its newest readable snapshot and all later entries.
func replay(machine *state.Machine, storage *consensus.Storage) (last logPosition, err error) {
	snapshots, err := storage.Snapshots.List()
	if err != nil {
		return last, err
	}
	var snapshotErrs []error
	for _, found := range snapshots {
		_, content, err := storage.Snapshots.Open(found.ID)
		if err == nil {
			err = errors.Join(machine.Restore(content), content.Close())
		}
		if err == nil {
			last = logPosition{index: found.Index, term: found.Term}
			break
		}
		snapshotErrs = append(snapshotErrs, err)
	}
	if last.index == 0 && len(snapshotErrs) > 0 {
		return last, fmt.Errorf("no snapshot can be read: %w", errors.Join(snapshotErrs...))
	}
	end, err := storage.Logs.LastIndex()
	if err != nil {
		return last, err
	}
	for index := last.index + 1; index <= end; index++ {
		var log raft.Log
		if err := storage.Logs.GetLog(index, &log); err != nil {
			return last, fmt.Errorf("read entry %d: %w", index, err)
		}
		last = (logPosition{index, log.Term, last.time})
		if log.Type != raft.LogCommand {
			continue
		}
		entry := new(weirv1.Entry)
		if proto.Unmarshal(log.Data, entry) != nil {
			entry = nil // as in fsm.Store.Apply
		} else {
			last.time = entry.GetTime().AsTime()
		}
		if result := machine.Apply(index, entry); errors.Is(result.Err, state.ErrNewer) {
			return last, result.Err
		}
	}
	return last, nil
}

// describe returns the coordinator to restore and a summary of the state.
func (r *Options) describe(m *state.Machine) (*weirv1.Coordinator, *Result, error) {
	restored := &Result{ID: r.ID, Models: len(m.Models("")), Deployments: len(stateview.Deployments(m, "")), Schedules: len(stateview.Schedules(m, ""))}
	for _, member := range m.Coordinators() {
		restored.Before = append(restored.Before, member.Id)
	}
	if restored.ID == "" && len(restored.Before) == 1 {
		restored.ID = restored.Before[0]
	}
	if restored.ID == "" {
		return nil, nil, fmt.Errorf("specify the surviving coordinator with --id; the cluster's coordinators were %s", strings.Join(restored.Before, ", "))
	}
	self := m.Coordinator(restored.ID)
	if self == nil {
		if r.Backup == nil && !r.FromStore {
			return nil, nil, fmt.Errorf("coordinator %s not found; the cluster's coordinators were %s", restored.ID, strings.Join(restored.Before, ", "))
		}
		// The coordinator corrects the addresses at startup.
		self = &weirv1.Coordinator{Id: restored.ID, Address: "127.0.0.1:7070", RaftAddress: "127.0.0.1:7073"}
	}
	for _, id := range m.RunIDs() {
		restored.Runs++
		if run, err := m.FindRun(id); err == nil && !workflow.RunEnded(run.State) {
			restored.Going++
		}
	}
	for _, secret := range m.Directory().Secrets("") {
		if secret.Name != access.JobsKey && secret.Name != access.EarlierSecrets { // No user can set these.
			restored.Secrets = append(restored.Secrets, secret.Team+"/"+secret.Name)
		}
	}
	return self, restored, nil
}

// compareWithStore finds the checkpoints and models that were written or deleted after the state.
func (r *Options) compareWithStore(ctx context.Context, m *state.Machine, stateTime time.Time, recovery *weirv1.Recovery, restored *Result) error {
	for _, id := range m.RunIDs() {
		run, err := m.FindRun(id)
		if err != nil || workflow.RunEnded(run.State) {
			continue
		}
		exists := make(map[string]bool)
		manifests, err := checkpoint.List(ctx, r.Blobs, "checkpoints/"+id+"/")
		if err != nil {
			r.Logger.Warn("some checkpoints cannot be read", "run", run.Number, "error", err)
		}
		for _, found := range manifests {
			raw, stored := found.Sizes()
			exists[found.Key()] = true
			if listed := new(weirv1.Stream); len(found.Stream) > 0 && proto.Unmarshal(found.Stream, listed) == nil {
				recovery.Streams[found.Key()] = listed
			}
			recovery.Checkpoints = append(recovery.Checkpoints, &weirv1.Checkpoint{
				Training: found.Training, Lineage: found.Lineage, Version: found.Version, Manifest: found.Key(), ModelDigest: found.ModelDigest,
				RawBytes: uint64(raw), StoredBytes: uint64(stored), Base: found.Base(),
			})
		}
		for _, step := range run.Steps {
			found, err := command.List(ctx, r.Blobs, id+"/"+step.Name)
			if err != nil {
				return err
			}
			for _, c := range found {
				exists[c.Manifest] = true
			}
			recovery.Checkpoints = append(recovery.Checkpoints, found...)
		}
		for _, known := range m.Checkpoints(id) {
			if !exists[known.Manifest] {
				recovery.Gone = append(recovery.Gone, known.Manifest)
			}
		}
	}
	objects, err := r.Blobs.List(ctx, "models/")
	if err != nil {
		return err
	}
	dirs := make(map[string]bool, len(objects))
	for _, o := range objects {
		dirs[path.Dir(o.Key)] = true
	}
	registered := make(map[string]bool)
	for _, version := range m.Models("") {
		registered[version.Prefix] = true
		if !dirs[version.Prefix] && !slices.ContainsFunc(objects, func(o blob.Object) bool { return strings.HasPrefix(o.Key, version.Prefix+"/") }) {
			restored.Missing = append(restored.Missing, fmt.Sprintf("%s@%d", version.Model, version.Version))
		}
	}
	for _, o := range objects {
		segments := strings.SplitN(o.Key, "/", 4) // models/NAME/DIGEST/FILE
		if _, ok := private.ModelOf(o.Key); ok && len(segments) == 3 {
			continue
		}
		if prefix := path.Join(segments[:len(segments)-1]...); !registered[prefix] && !stateTime.IsZero() && o.Modified.After(stateTime) {
			restored.Unregistered = append(restored.Unregistered, prefix)
			registered[prefix] = true
		}
	}
	return nil
}

// writeSnapshot replaces the coordinator's log with a snapshot of m in which it is the only member.
func writeSnapshot(m *state.Machine, storage *consensus.Storage, term uint64, self raft.Server) error {
	frozen, err := m.Freeze()
	if err != nil {
		return err
	}
	_, transport := raft.NewInmemTransport(self.Address) // The snapshot store needs it to encode addresses.
	defer transport.Close()                              // has no connections
	sink, err := storage.Snapshots.Create(1, m.Index(), term, raft.Configuration{Servers: []raft.Server{self}}, 1, transport)
	if err != nil {
		return fmt.Errorf("write the state: %w", err)
	}
	if err := (fsm.Snapshot{Frozen: frozen}).Persist(sink); err != nil {
		return err
	}
	if storedTerm, err := storage.Stable.GetUint64([]byte("CurrentTerm")); err != nil || storedTerm < term {
		if err := storage.Stable.SetUint64([]byte("CurrentTerm"), term); err != nil { // New entries must not have an older term than the snapshot.
			return err
		}
	}
	if err := storage.AcceptLoss(); err != nil {
		return err
	}
	first, err := storage.Logs.FirstIndex()
	if err != nil {
		return err
	}
	last, err := storage.Logs.LastIndex()
	if err != nil {
		return err
	}
	if last == 0 {
		return nil
	}
	return storage.Logs.DeleteRange(first, last) // The log lists coordinators that no longer exist.
}

// indexGap is how many log indexes a restore skips for each incarnation. Indexes identify rollouts and deployment
// changes, so the indexes of lost entries must not be reused.
const indexGap = 10_000_000_000

// fromArchive loads the newest state that the log archive has.
func (r *Options) fromArchive(ctx context.Context, listing *logarchive.Listing, m *state.Machine) (logPosition, []string, error) {
	secrets, err := r.knownSecrets()
	if err != nil {
		return logPosition{}, nil, err
	}
	replayed, err := r.replayArchive(ctx, listing, logarchive.Timeline(r.Timeline), secrets, m)
	for _, retired := range listing.RetiredAfter(logarchive.Timeline(m.LogArchive().GetTimeline())) {
		replayed.Problems = append(replayed.Problems, fmt.Sprintf(
			"the retired timeline %s has later changes; to keep those instead, restore again with --timeline %[1]s", retired))
	}
	return logPosition{replayed.Index, replayed.Term, replayed.Time}, replayed.Problems, err
}

// replayArchive loads a timeline into m, with the first secret that decrypts it. An empty timeline means the open one.
func (r *Options) replayArchive(
	ctx context.Context, listing *logarchive.Listing, timeline logarchive.Timeline, secrets []string, m *state.Machine,
) (replayed logarchive.Replayed, err error) {
	if timeline != "" {
		if listing, err = listing.Only(timeline); err != nil {
			return replayed, err
		}
	}
	var selectErr error // that of the current secret
	for _, secret := range secrets {
		key, err := logarchive.NewKey(secret)
		if err != nil {
			return replayed, err
		}
		stream, err := listing.Select(key.Name(), r.Cluster)
		if err == nil {
			return logarchive.Replay(ctx, r.Blobs, listing, stream, key, m)
		}
		selectErr = cmp.Or(selectErr, err)
	}
	return replayed, cmp.Or(selectErr, errors.New("log archive: the cluster secret is required"))
}

// startTimeline applies the Recovery entry to a state that ends at the log position last, so that the cluster continues
// with numbers that were never assigned. It then reapplies the revocations found in the store, and fills in the remaining
// fields of restored.
func (r *Options) startTimeline(
	ctx context.Context, m *state.Machine, last logPosition, listing *logarchive.Listing, recovery *weirv1.Recovery, restored *Result,
) error {
	evidence, err := reconcile.Gather(ctx, r.Blobs, m, last.time)
	if err != nil {
		return fmt.Errorf("read the store: %w", err)
	}
	previous := logarchive.Timeline(m.LogArchive().GetTimeline())
	now := time.Now()
	newer := listing.LastIndex(previous.Cluster()) > last.index
	if previous == "" && r.Backup != nil { // The cluster may have been upgraded after the backup.
		stream, err := listing.Select(logarchive.KeyName(pki.Digest(r.Backup.About.Cluster)), "")
		previous, newer = stream.Timeline, err == nil
	}
	cluster := previous.Cluster()
	if recovery.Rehearsal {
		cluster = "" // NewTimeline generates an ID.
	}
	recovery.Incarnation = max(m.Incarnation(), listing.Incarnation()) + 1
	runFloor, versionFloor := evidence.Floors(m, listing)
	reservation := logarchive.Reservation{
		Timeline: logarchive.NewTimeline(cluster, recovery.Incarnation),
		Runs:     runFloor + state.RunBlock, Versions: versionFloor + state.VersionBlock,
	}
	recovery.VersionFloor, recovery.Numbers = versionFloor, &weirv1.ReserveNumbers{
		Timeline: string(reservation.Timeline), RunFloor: runFloor, RunLimit: reservation.Runs, VersionLimit: reservation.Versions,
	}
	if !last.time.IsZero() {
		recovery.StateTime = timestamppb.New(last.time)
	}
	restored.StateTime = last.time
	restored.NextRun = runFloor + 1
	restored.NextVersion = versionFloor + 1
	restored.LostRuns, restored.LaterCalls, restored.Skipped = evidence.LostRuns(), evidence.LaterCalls(), skippedFirings(m, now)
	restored.Problems = slices.Concat(restored.Problems, evidence.Problems)
	restored.ArchiveIsNewer = newer && !r.FromStore

	index := last.index + 1 + uint64(recovery.Incarnation-m.Incarnation())*indexGap
	entry := &weirv1.Entry{Format: state.Format, Time: timestamppb.New(now), Command: &weirv1.Entry_Recovery{Recovery: recovery}}
	if result := m.Apply(index, entry); result.Err != nil {
		return result.Err
	}
	restored.Revoked, restored.Streams = evidence.Revoke(m), describeStreams(m)
	if result := m.Apply(m.Index()+1, auditRestore(m, last.time, now)); result.Err != nil {
		return result.Err
	}
	return r.prepareStore(ctx, listing, reservation)
}

// prepareStore records a new timeline in the store that it will use. No other part of a restore writes to a store.
func (r *Options) prepareStore(ctx context.Context, listing *logarchive.Listing, reservation logarchive.Reservation) error {
	if r.Blobs == nil {
		return nil
	}
	store := r.Blobs
	if r.Rehearsal != nil {
		store = r.Rehearsal
		if err := copyStore(ctx, r.Blobs, store); err != nil {
			return fmt.Errorf("copy the blob store: %w; empty the rehearsal's store before you retry", err)
		}
	}
	if err := identity.Mark(ctx, store, reservation.Timeline.Cluster()); err != nil {
		return err
	}
	if err := listing.ReplaceTimelines(ctx, store, reservation.Timeline); err != nil {
		return err
	}
	return reservation.Write(ctx, store)
}

// auditRestore returns an entry that leaves a record of the restore for the first leader to store.
func auditRestore(m *state.Machine, stateTime, now time.Time) *weirv1.Entry {
	record := &weirv1.AuditRecord{Number: m.AuditBacklog().GetLast() + 1, Time: timestamppb.New(now), Action: reconcile.RestoreAction}
	if !stateTime.IsZero() {
		record.Subject = "state of " + stateTime.UTC().Format(time.RFC3339) + "; later records may be missing"
	}
	backlog := &weirv1.AuditBacklog{Records: []*weirv1.AuditRecord{record}, Last: record.Number}
	return &weirv1.Entry{Format: state.Format, Time: record.Time, Command: &weirv1.Entry_AuditBacklog{AuditBacklog: backlog}}
}

// maxCountedFirings bounds the time that skippedFirings spends on a schedule.
const maxCountedFirings = 100_000

// skippedFirings describes the schedule firings that a recovery drops because they may have run.
func skippedFirings(m *state.Machine, now time.Time) (skipped []string) {
	for _, s := range stateview.Schedules(m, "") {
		count := uint64(len(s.Waiting))
		if table, err := timetable.Of(s); err == nil && !s.Paused {
			count += uint64(len(table.First(s.Decided.AsTime(), now, maxCountedFirings)))
		}
		if count > 0 {
			skipped = append(skipped, fmt.Sprintf("%s (%d)", s.Name, count))
		}
	}
	return skipped
}

// describeStreams reports the segments that the active streams have after a recovery.
func describeStreams(m *state.Machine) (streams []string) {
	for _, id := range m.RunIDs() {
		run, _ := m.FindRun(id) // A missing run has no steps.
		for _, step := range run.GetSteps() {
			if s := step.Stream; s != nil && !workflow.StepEnded(step.State) {
				streams = append(streams, fmt.Sprintf("run %d, step %s, after segment %d", run.Number, step.Name, s.Count))
			}
		}
	}
	return streams
}
