package auth

import (
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestSubjectNamesTheChangedResource(t *testing.T) {
	for _, c := range []struct {
		request, response proto.Message
		want              string
	}{
		{&weirv1.DeployRequest{Deployments: []string{`{"model":"words@1","name":"offers"}`, `{"model":"pets"}`}}, nil, "model words@1 as offers, model pets as pets"},
		{
			&weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "data", Name: "clicks", Value: "secret"}},
			&weirv1.AddVersionResponse{Version: &weirv1.NamedVersion{Version: 3}}, "data clicks, version 3",
		},
		{&weirv1.PutScheduleRequest{}, &weirv1.PutScheduleResponse{Schedule: &weirv1.Schedule{Name: "nightly"}}, "schedule nightly"},
		{&weirv1.ChangeDeploymentRequest{Name: "offers", Action: weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK}, nil, "name offers, rollback"},
	} {
		if got := subjectOf(c.request, c.response); got != c.want {
			t.Errorf("%T: got subject %q, want %q", c.request, got, c.want)
		}
	}
}
