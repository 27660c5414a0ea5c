package coordinator

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

type recordingStream struct {
	grpc.ServerStream
	sent any
}

func (s *recordingStream) SendMsg(message any) error {
	s.sent = message
	return nil
}

func TestOnlyUsersReceiveRewordedMessages(t *testing.T) {
	const stored = "try 1 of 2 failed: no"
	event := &weirv1.Event{Message: stored}
	failure, err := status.New(codes.Aborted, stored).WithDetails(&weirv1.LeaderHint{Address: "leader"})
	if err != nil {
		t.Fatal(err)
	}
	for method, want := range map[string]string{
		weirv1.Control_GetRun_FullMethodName:                      "attempt 1 of 2 failed: no",
		"/" + weirv1.NodeService_ServiceDesc.ServiceName + "/Any": stored,
	} {
		response, err := rewordUnary(t.Context(), nil, &grpc.UnaryServerInfo{FullMethod: method}, func(context.Context, any) (any, error) {
			return event, nil
		})
		if err != nil || response.(*weirv1.Event).Message != want {
			t.Errorf("%s: got %v, %v; want %q", method, response, err, want)
		}
		stream := new(recordingStream)
		s := status.Convert(rewordStream(nil, stream, &grpc.StreamServerInfo{FullMethod: method}, func(_ any, stream grpc.ServerStream) error {
			if err := stream.SendMsg(event); err != nil {
				return err
			}
			return failure.Err()
		}))
		if stream.sent.(*weirv1.Event).Message != want || s.Message() != want || s.Code() != codes.Aborted || len(s.Details()) != 1 {
			t.Errorf("%s: the stream sent %v and ended with %v; want %q", method, stream.sent, s, want)
		}
	}
}
