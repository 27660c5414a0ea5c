package ownership

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/security/rbac"
	teamscope "github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/state"
)

// accessFixture is the state of a TLS-only cluster, with helpers that change its access rules.
type accessFixture struct {
	*state.Machine
	t   *testing.T
	now time.Time
}

func newAccessFixture(t *testing.T) accessFixture {
	r := accessFixture{state.New(), t, time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	r.apply(&weirv1.Entry{Command: &weirv1.Entry_Trust{Trust: &weirv1.TrustChange{TlsOnly: true}}})
	return r
}

func (r accessFixture) apply(entry *weirv1.Entry) {
	r.t.Helper()
	entry.Format, entry.Time = state.Format, timestamppb.New(r.now)
	if err := r.Apply(r.Index()+1, entry).Err; err != nil {
		r.t.Fatal(err)
	}
}

func (r accessFixture) team(name, member string, role rbac.Role) {
	r.t.Helper()
	r.apply(&weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: &weirv1.AccessChange{
		Change: &weirv1.AccessChange_Team{Team: &weirv1.ChangeTeamRequest{Team: name, Member: member, Right: weirv1.Right(role)}},
	}}})
}

func bucketEntry(request *weirv1.ChangeBucketAccessRequest) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: &weirv1.AccessChange{Change: &weirv1.AccessChange_Buckets{Buckets: request}}}}
}

func TestDefaultBucketModeDependsOnInitialFormat(t *testing.T) {
	const (
		restricted = weirv1.BucketMode_BUCKET_MODE_RESTRICTED
		open       = weirv1.BucketMode_BUCKET_MODE_OPEN
	)
	for name, c := range map[string]struct {
		initialFormat    uint32
		development      bool
		configured, want weirv1.BucketMode
		warns            bool
	}{
		"new":                    {initialFormat: state.Format, want: restricted},
		"new, opened":            {initialFormat: state.Format, configured: open, want: open},
		"upgraded":               {want: open, warns: true},
		"upgraded, restricted":   {configured: restricted, want: restricted},
		"upgraded, kept open":    {configured: open, want: open},
		"development":            {initialFormat: state.Format, development: true, want: weirv1.BucketMode_BUCKET_MODE_ANY_ENDPOINT},
		"restricted development": {development: true, configured: restricted, want: restricted},
	} {
		r := newAccessFixture(t)
		r.apply(&weirv1.Entry{Command: &weirv1.Entry_Coordinators{Coordinators: &weirv1.Coordinators{FoundedFormat: c.initialFormat}}})
		r.apply(bucketEntry(&weirv1.ChangeBucketAccessRequest{Mode: c.configured}))
		r.apply(bucketEntry(&weirv1.ChangeBucketAccessRequest{Add: []*weirv1.BucketGrant{{Url: "s3://data"}}})) // keeps the mode
		policy, warns := BucketAccess(leader.New(t.Context(), leader.Config{Development: c.development}, leader.Deps{}), r.Machine)
		if policy.Mode != c.want || warns != c.warns {
			t.Errorf("%s: mode %v, warning %v; want %v, %v", name, policy.Mode, warns, c.want, c.warns)
		}
	}
}

func TestBucketGrantsBelongToTheirTeam(t *testing.T) {
	r := newAccessFixture(t)
	r.team("vision", "", rbac.None)
	r.apply(bucketEntry(&weirv1.ChangeBucketAccessRequest{Add: []*weirv1.BucketGrant{{Url: "s3://all"}, {Url: "s3://scans", Team: "vision"}}}))
	count := func(team string) int { return len(r.For(rbac.Teams{team}).Directory().BucketAccess().GetGrants()) }
	if count("vision") != 2 || count(teamscope.DefaultTeam) != 1 || teamscope.DefaultTeam != rbac.DefaultTeam {
		t.Errorf("vision has %d grants and the default team %d; want 2 and 1", count("vision"), count(rbac.DefaultTeam))
	}
	r.apply(&weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: &weirv1.AccessChange{
		Change: &weirv1.AccessChange_Team{Team: &weirv1.ChangeTeamRequest{Team: "vision", Removed: true}},
	}}})
	r.team("vision", "", rbac.None)
	if count("vision") != 1 {
		t.Error("a new team inherits the grants of a removed one")
	}
	r.apply(bucketEntry(&weirv1.ChangeBucketAccessRequest{Remove: []*weirv1.BucketGrant{{Url: "s3://all"}}}))
	if count("vision") != 0 {
		t.Error("a revoked grant remains")
	}
}
