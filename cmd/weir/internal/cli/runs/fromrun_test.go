package runs

import (
	"context"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// speechRun is a cluster whose only run belongs to team speech.
type speechRun struct {
	weirv1.ControlClient
	caller *weirv1.GetCallerResponse
}

func (speechRun) GetRun(context.Context, *weirv1.GetRunRequest, ...grpc.CallOption) (*weirv1.GetRunResponse, error) {
	return &weirv1.GetRunResponse{Run: &weirv1.Run{Team: "speech"}}, nil
}

func (s speechRun) GetCaller(context.Context, *weirv1.GetCallerRequest, ...grpc.CallOption) (*weirv1.GetCallerResponse, error) {
	return s.caller, nil
}

func TestDerivedRunStaysInItsTeam(t *testing.T) {
	member := func(role weirv1.Right) *weirv1.GetCallerResponse {
		return &weirv1.GetCallerResponse{Rights: map[string]weirv1.Right{"speech": role, "default": weirv1.Right_RIGHT_ADMIN}}
	}
	admin := &weirv1.GetCallerResponse{Everywhere: weirv1.Right_RIGHT_ADMIN}
	for _, c := range []struct {
		caller     *weirv1.GetCallerResponse
		selected   string
		wantSwitch bool
	}{
		{admin, "", true},
		{admin, "default", false},
		{member(weirv1.Right_RIGHT_SUBMITTER), "", true},
		{member(weirv1.Right_RIGHT_VIEWER), "", false},
	} {
		root := new(cobra.Command)
		root.PersistentFlags().String("team", c.selected, "")
		ctx, err := withTeamOfRun(t.Context(), root, speechRun{caller: c.caller}, "1")
		if switched := ctx != t.Context(); err != nil || switched != c.wantSwitch {
			t.Errorf("%v with --team %q: switched to the run's team: %v, %v", c.caller, c.selected, switched, err)
		}
	}
}
