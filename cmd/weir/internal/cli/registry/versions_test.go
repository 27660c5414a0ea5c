package registry

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestUnshareMessageWarnsThatDeploymentsKeepServing(t *testing.T) {
	for _, remaining := range [][]string{nil, {"text"}} {
		for _, revoked := range []bool{false, true} {
			if got := Models.describeSharing("first", "speech", revoked, remaining); strings.Contains(got, "keep serving") != revoked {
				t.Errorf("revoked=%v: got message %q", revoked, got)
			}
		}
	}
}

// twoVersions is a cluster with two versions of the dataset clicks.
type twoVersions struct{ weirv1.ControlClient }

func (twoVersions) ListVersions(_ context.Context, r *weirv1.ListVersionsRequest, _ ...grpc.CallOption) (*weirv1.ListVersionsResponse, error) {
	if r.GetName() != "clicks" {
		return &weirv1.ListVersionsResponse{}, nil
	}
	return &weirv1.ListVersionsResponse{Versions: []*weirv1.NamedVersion{{Name: "clicks", Version: 1, Digest: "monday"}, {Name: "clicks", Version: 2, Digest: "tuesday"}}}, nil
}

func TestFindDuplicateVersion(t *testing.T) {
	for _, c := range []struct{ version, want uint64 }{{1, 0}, {3, 1}} {
		added := &weirv1.NamedVersion{Kind: "data", Name: "clicks", Version: c.version, Digest: "monday"}
		if duplicate, err := findDuplicateVersion(t.Context(), twoVersions{}, added); err != nil || duplicate != c.want {
			t.Errorf("version %d has the content of %d, %v; want %d", c.version, duplicate, err, c.want)
		}
	}
}
