package coordinator

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
)

func TestUnknownTeamInARequestSuggestsAVisibleName(t *testing.T) {
	withRoles(t, func(t *testing.T, f *rolesFixture) {
		check := func(desc string, err error, want string) {
			if got := status.Convert(err); got.Code() != codes.NotFound || !strings.Contains(got.Message(), want) {
				t.Errorf("%s: %v, want %q", desc, err, want)
			}
		}
		const suggested = `team "visoin" does not exist (did you mean "vision"?)`
		_, err := f.root.ChangeBucketAccess(f.ctx, &weirv1.ChangeBucketAccessRequest{Add: []*weirv1.BucketGrant{{Url: "s3://pub", Team: "visoin"}}})
		check("bucket", err, suggested)
		_, err = f.root.CreateToken(f.ctx, &weirv1.CreateTokenRequest{Person: "lea", Team: "visoin", Right: weirv1.Right_RIGHT_VIEWER})
		check("token", err, suggested)
		share := &weirv1.ShareNameRequest{Kind: "data", Name: "clicks", Team: "visoin"}
		_, err = f.root.ShareName(f.ctx, share)
		check("share", err, suggested)
		_, err = f.user("olga", rbac.DefaultTeam, rbac.Admin).ShareName(f.ctx, share)
		check("share by an outsider", err, `team "visoin" does not exist;`)
	})
}
