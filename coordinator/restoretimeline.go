package coordinator

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/logarchive"
	"github.com/weir-ml/weir/coordinator/internal/reconcile"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/workflow"
)

// indexGap is how many log indexes a restore skips for each incarnation. Indexes identify rollouts and deployment
// changes, so those of the lost entries must not recur.
const indexGap = 10_000_000_000

// fromArchive loads the newest state that the log archive has.
func (r *Restoring) fromArchive(ctx context.Context, listing *logarchive.Listing, m *state.Machine) (place, []string, error) {
	ring, err := openRing(r.Directory, r.Secret) // A data directory that has lost only its log knows later secrets.
	if err != nil {
		return place{}, nil, err
	}
	for _, secret := range ring.known() {
		var key *logarchive.Key
		var stream logarchive.Stream
		if key, err = logarchive.NewKey(secret); err != nil {
			break
		}
		if stream, err = listing.Select(key.Name(), r.Cluster); err == nil {
			replayed, err := logarchive.Replay(ctx, r.Blobs, listing, stream, key, m)
			return place{replayed.Index, replayed.Term, replayed.Time}, replayed.Problems, err
		}
	}
	return place{}, nil, err
}

// startTimeline applies the recovery to a state that ends at last, with numbers that were never assigned, then the
// revocations that the store knows. It completes the report.
func (r *Restoring) startTimeline(
	ctx context.Context, m *state.Machine, last place, listing *logarchive.Listing, recovery *weirv1.Recovery, restored *Restored,
) error {
	evidence, err := reconcile.Gather(ctx, r.Blobs, m, last.time)
	if err != nil {
		return fmt.Errorf("read the store: %w", err)
	}
	before, now := logarchive.Timeline(m.LogArchive().GetTimeline()), time.Now()
	newer := listing.LastIndex(before.Cluster()) > last.index
	if before == "" && r.Backup != nil { // The cluster may have been upgraded after the backup.
		stream, err := listing.Select(logarchive.KeyName(pki.Digest(r.Backup.About.Cluster)), "")
		before, newer = stream.Timeline, err == nil
	}
	recovery.Incarnation = max(m.Incarnation(), listing.Incarnation()) + 1
	runFloor, versionFloor := evidence.Floors(m, listing)
	reservation := logarchive.Reservation{
		Timeline: logarchive.NewTimeline(before.Cluster(), recovery.Incarnation),
		Runs:     runFloor + state.RunBlock, Versions: versionFloor + state.VersionBlock,
	}
	recovery.VersionFloor, recovery.Numbers = versionFloor, &weirv1.ReserveNumbers{
		Timeline: string(reservation.Timeline), RunFloor: runFloor, RunLimit: reservation.Runs, VersionLimit: reservation.Versions,
	}
	if !last.time.IsZero() {
		recovery.StateTime = timestamppb.New(last.time)
	}
	restored.StateTime, restored.NextRun, restored.NextVersion = last.time, runFloor+1, versionFloor+1
	restored.LostRuns, restored.LaterCalls, restored.Skipped = evidence.LostRuns(), evidence.LaterCalls(), skippedFirings(m, now)
	restored.Problems = slices.Concat(restored.Problems, evidence.Problems)
	restored.ArchiveIsNewer = newer && !r.FromStore

	index := last.index + 1 + uint64(recovery.Incarnation-m.Incarnation())*indexGap
	entry := &weirv1.Entry{Format: state.Format, Time: timestamppb.New(now), Command: &weirv1.Entry_Recovery{Recovery: recovery}}
	if result := m.Apply(index, entry); result.Err != nil {
		return result.Err
	}
	restored.Revoked = evidence.Revoke(m)
	if result := m.Apply(m.Index()+1, auditRestore(m, last.time, now)); result.Err != nil {
		return result.Err
	}
	if r.Blobs == nil {
		return nil
	}
	return reservation.Write(ctx, r.Blobs)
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

// skippedFirings describes the schedule firings that a recovery drops because they may have run.
func skippedFirings(m *state.Machine, now time.Time) (skipped []string) {
	for _, s := range m.Schedules("") {
		count := uint64(len(s.Waiting))
		if clock, err := workflow.NewClock(s.Starts); err == nil && len(clock) > 0 && !s.Paused {
			if instant, missed := clock.Last(s.Decided.AsTime(), now); !instant.IsZero() {
				count += 1 + missed
			}
		}
		if count > 0 {
			skipped = append(skipped, fmt.Sprintf("%s (%d)", s.Name, count))
		}
	}
	return skipped
}
