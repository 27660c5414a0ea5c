package liveness

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestSecondAgentWithSameNameIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHeartbeats()
		ctx, cancel := context.WithCancelCause(t.Context())
		first, err := h.Connect("n", cancel)
		if err != nil {
			t.Fatal(err)
		}
		failOnCancel := func(error) { t.Error("the newer stream was canceled") }
		<-time.After(2 * time.Second)
		if _, err := h.Connect("n", failOnCancel); status.Code(err) != codes.AlreadyExists {
			t.Errorf("a second agent: %v", err)
		}
		<-time.After(2 * time.Second)
		second, err := h.Connect("n", failOnCancel)
		if err != nil {
			t.Errorf("reconnect while the first stream hangs: %v", err)
		}
		if !errors.Is(context.Cause(ctx), errMustRegister) {
			t.Errorf("the hung stream was not canceled: %v", context.Cause(ctx))
		}
		h.SetRegistered(first, true) // a registration that was in flight
		h.closeLostStreams(func() []string { return nil })
		h.Disconnect("n", first)
		h.Disconnect("n", second)
		h.closeLostStreams(func() []string { return nil })
		if _, err := h.Connect("n", failOnCancel); err != nil {
			t.Errorf("reconnect right after a disconnect: %v", err)
		}
	})
}

func TestAwaySinceUsesLastHeartbeat(t *testing.T) {
	now := time.Unix(1000, 0)
	ago := func(s int) *timestamppb.Timestamp { return timestamppb.New(now.Add(-time.Duration(s) * time.Second)) }
	for _, test := range []struct {
		name    string
		node    *weirv1.Node
		silence time.Duration
		want    *timestamppb.Timestamp
	}{
		{"heartbeats arrive", &weirv1.Node{Connected: true}, time.Second, nil},
		{"silent within its lease", &weirv1.Node{Connected: true}, 5 * time.Second, ago(5)},
		{"lease expired", &weirv1.Node{AwaySince: ago(2)}, 12 * time.Second, ago(12)},
		{"the leader is newer than the silence", &weirv1.Node{AwaySince: ago(60)}, 5 * time.Second, ago(60)},
		{"it was stopped", &weirv1.Node{Stopped: true, AwaySince: ago(4)}, 5 * time.Second, ago(4)},
	} {
		if got := AwaySince(test.node, test.silence, now); !proto.Equal(got, test.want) {
			t.Errorf("%s: away since %v, want %v", test.name, got.AsTime(), test.want.AsTime())
		}
	}
}
