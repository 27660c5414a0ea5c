package client

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// fakeLeader returns findErr from FindObjects. Unimplemented simulates the first release.
type fakeLeader struct {
	weirv1.ControlClient
	findErr error
}

func (l fakeLeader) FindObjects(context.Context, *weirv1.FindObjectsRequest, ...grpc.CallOption) (*weirv1.FindObjectsResponse, error) {
	return new(weirv1.FindObjectsResponse), l.findErr
}

// A workflow that "weir validate" accepts must not be reported as a user error because the leader runs an old release.
func TestRefusalExplainsOldLeader(t *testing.T) {
	old, invalid := status.Error(codes.Unimplemented, ""), status.Error(codes.InvalidArgument, `unknown field "each"`)
	for _, c := range []struct {
		findErr, submitErr error
		wantHint           bool
	}{
		{old, invalid, true},
		{nil, invalid, false},
		{old, status.Error(codes.ResourceExhausted, "no node has 64 CPU"), false},
	} {
		got := Refusal(t.Context(), fakeLeader{findErr: c.findErr}, c.submitErr)
		if status.Code(got) != status.Code(c.submitErr) || !strings.Contains(got.Error(), status.Convert(c.submitErr).Message()) ||
			strings.Contains(got.Error(), "older release") != c.wantHint {
			t.Errorf("%v becomes %v", c.submitErr, got)
		}
	}
}
