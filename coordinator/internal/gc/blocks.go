package gc

import (
	"context"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/access"
)

// The block cache is charged to no team, so it cannot keep one from working. A step decodes a missing block again, so
// blocks need no grace period either.

// blocksInUseFor is how long after their last touch blocks may still be in use. A touched key's timestamp may lag by a day.
const blocksInUseFor = 25 * time.Hour

// blockPolicy decides which files of the block cache a pass deletes.
type blockPolicy struct {
	now time.Time
	// isRequested is set if an admin has asked for the space, and isFull if the store has none.
	isRequested, isFull bool
	// cutoff is the time of the last use before which a file has expired.
	cutoff time.Time
	// created has the time from which each team exists. isBusy marks the teams that have an unfinished run.
	created map[string]time.Time
	isBusy  map[string]bool
}

func (b *blockPolicy) readTeams(s *weirv1.ClusterState) {
	b.created = make(map[string]time.Time)
	for _, team := range s.Access.GetTeams() {
		b.created[team.Name] = team.GetCreatedAt().AsTime()
	}
	b.created[rbac.DefaultTeam] = time.Time{} // It is older than its record.
	b.isBusy = make(map[string]bool)
	for _, run := range s.Runs {
		if run.EndedAt == nil {
			b.isBusy[access.TeamName(run.Team)] = true
		}
	}
}

// isGarbage reports whether to delete a file. fitsQuota reports whether its team's quota has room for it.
func (b *blockPolicy) isGarbage(u unit, fitsQuota bool) bool {
	created, teamExists := b.created[u.team]
	if !teamExists || u.newest.Before(created) || b.isFull {
		return true
	}
	if b.isBusy[u.team] && b.now.Sub(u.newest) < blocksInUseFor { // The run would only decode it again.
		return false
	}
	return b.isRequested || !fitsQuota || u.newest.Before(b.cutoff)
}

// collectBlocks settles the block cache, once the usage of all teams is known. The most recently used files get the room
// that a quota leaves.
func (p *pass) collectBlocks(ctx context.Context, policy *blockPolicy, quotas map[string]uint64) error {
	slices.SortStableFunc(p.blocks, func(a, b unit) int { return b.newest.Compare(a.newest) })
	kept := make(map[string]uint64) // bytes by team
	for _, u := range p.blocks {
		team := u.team
		fitsQuota := quotas[team] == 0 || p.tally.Teams[team].bytes()+kept[team]+u.bytes <= quotas[team]
		if !policy.isGarbage(u, fitsQuota) {
			kept[team] += u.bytes
			continue
		}
		u.team = ""
		u.writtenBefore = u.newest.Add(time.Second) // A file that has been used since the walk stays. Listings may round times.
		if err := p.settle(ctx, u, true); err != nil {
			return err
		}
	}
	return p.flush(ctx)
}
