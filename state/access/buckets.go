package access

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/proto"
)

// maxBucketGrants bounds the allow-list, which is sent to every worker.
const maxBucketGrants = 1000

// BucketAccess returns the mode that an admin has chosen, if any, and the grants of the teams visible to dir.
func (dir Directory) BucketAccess() *weirv1.BucketAccess {
	stored := dir.state.GetAccess().GetBuckets()
	policy := &weirv1.BucketAccess{Mode: stored.GetMode()}
	for _, grant := range stored.GetGrants() {
		if grant.Team == "" || dir.teams.Has(grant.Team) {
			policy.Grants = append(policy.Grants, proto.CloneOf(grant))
		}
	}
	return policy
}

// changeBuckets applies a request atomically. The leader has validated the URLs.
func (c Change) changeBuckets(request *weirv1.ChangeBucketAccessRequest) error {
	stored := c.state.GetAccess().GetBuckets()
	next := &weirv1.BucketAccess{Mode: cmp.Or(request.GetMode(), stored.GetMode()), Grants: slices.Clone(stored.GetGrants())}
	compare := func(a, b *weirv1.BucketGrant) int {
		return cmp.Or(cmp.Compare(a.GetUrl(), b.GetUrl()), cmp.Compare(a.GetTeam(), b.GetTeam()))
	}
	for _, grant := range request.GetRemove() {
		i, found := slices.BinarySearchFunc(next.Grants, grant, compare)
		if !found {
			return fmt.Errorf("%w: %s: no such grant; 'weir admin buckets ls' lists the grants and their teams", rules.ErrNotFound, grant.GetUrl())
		}
		if grant.GetWrite() && c.Has(rules.BucketWrites) {
			next.Grants[i] = &weirv1.BucketGrant{Url: grant.GetUrl(), Team: grant.GetTeam()}
		} else {
			next.Grants = slices.Delete(next.Grants, i, i+1)
		}
	}
	for _, grant := range request.GetAdd() {
		if team := grant.GetTeam(); team != "" && (team == rbac.Cluster || !c.HasTeam(team)) {
			return &UnknownTeamError{Name: team}
		}
		if i, found := slices.BinarySearchFunc(next.Grants, grant, compare); !found {
			next.Grants = slices.Insert(next.Grants, i, grant)
		} else if grant.GetWrite() && c.Has(rules.BucketWrites) {
			next.Grants[i] = grant
		}
	}
	if len(next.Grants) > maxBucketGrants {
		return fmt.Errorf("%w: bucket grants: the limit is %d; allow whole buckets instead of directories", rules.ErrInvalid, maxBucketGrants)
	}
	c.edit().Buckets = next
	return nil
}

// dropBucketGrants removes the grants of a removed team, so that a new team of the same name does not inherit them.
func (c Change) dropBucketGrants(team string) {
	if policy := c.state.GetAccess().GetBuckets(); policy != nil {
		policy.Grants = slices.DeleteFunc(policy.Grants, func(g *weirv1.BucketGrant) bool { return g.Team == team })
	}
}
