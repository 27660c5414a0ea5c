package reconcile

import (
	"context"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/audit"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
)

// forkMargin covers the clock skew between two timelines, and the time that a restore takes after it has read the audit log.
const forkMargin = 10 * time.Minute

// RevokeRetired applies the revocations of a retired timeline to a running cluster, and describes them. Both timelines have
// appended to one audit log, so it replays all revocations since they diverged. Repeating the cluster's own has no effect.
func RevokeRetired(ctx context.Context, t *leader.Term, retired logarchive.Retirement) (revoked, problems []string, err error) {
	var revocations []*weirv1.AuditRecord
	var restores []time.Time
	problems, err = audit.Scan(ctx, t.Blobs(), 0, func(record *weirv1.AuditRecord) {
		if record.Action == RestoreAction {
			restores = append(restores, record.Time.AsTime())
		} else if record.Problem == "" && IsRevocation(record) {
			revocations = append(revocations, record)
		}
	})
	if err != nil {
		return nil, nil, err
	}
	if len(restores) > 0 {
		slices.SortFunc(restores, time.Time.Compare)
		since := restores[max(len(restores)-max(retired.NumRestores, 1), 0)].Add(-forkMargin)
		revocations = slices.DeleteFunc(revocations, func(record *weirv1.AuditRecord) bool { return record.Time.AsTime().Before(since) })
	}
	// With the current time as stateTime, a rejection cancels no run: it may be this timeline's own, and have been retried.
	r := &revoker{view: t.ViewAll, stateTime: time.Now(), revokesJoinTokens: t.Has(rules.Chains)}
	r.commit = func(entry *weirv1.Entry) bool {
		if err != nil {
			return false
		}
		var result state.Result
		result, err = t.Propose(ctx, entry)
		return err == nil && result.Err == nil
	}
	revoked = r.replay(revocations)
	return revoked, problems, err
}
