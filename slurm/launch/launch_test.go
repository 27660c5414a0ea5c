package launch_test

import (
	"bytes"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm/launch"
)

// fakeNode is a first node that grants its job to any authenticated client.
type fakeNode struct {
	weirv1.UnimplementedJobNodeServiceServer
}

func (fakeNode) Hold(stream weirv1.JobNodeService_HoldServer) error {
	return stream.Send(&weirv1.HoldAnswer{Environment: []string{"SLURM_JOB_ID=1"}})
}

func TestNodeRejectsWrongJobKey(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	key := bytes.Repeat([]byte{1}, 32)
	server := grpc.NewServer(grpc.Creds(launch.Credentials(key)), grpc.WaitForHandlers(true))
	weirv1.RegisterJobNodeServiceServer(server, fakeNode{})
	go server.Serve(listener) //nolint:errcheck // Stop ends it, and the calls below detect a failure.
	defer server.Stop()
	for _, clientKey := range [][]byte{key, bytes.Repeat([]byte{2}, 32), nil} {
		job := launch.Open(launch.Ticket{Address: listener.Addr().String(), Key: clientKey})
		_, err := job.Hold(t.Context())
		job.Close()
		if (err == nil) != bytes.Equal(clientKey, key) {
			t.Errorf("with the key %x: %v", clientKey, err)
		}
	}
}

func TestTaskLinesDoNotInterleave(t *testing.T) {
	var out strings.Builder
	step := &weirv1.StepGrant{Nodes: []*weirv1.StepNode{{Ranks: make([]uint32, 11)}}}
	first, last := launch.NewLineWriter(&out, launch.Label(0, step)), launch.NewLineWriter(&out, launch.Label(10, step))
	for i, piece := range []string{"a", "b\nc", "a\n\n", "c"} {
		if _, err := []*launch.LineWriter{first, last}[i%2].Write([]byte(piece)); err != nil {
			t.Fatal(err)
		}
	}
	first.Flush()
	last.Flush()
	if want := "10: b\n 0: aa\n 0: \n10: cc\n"; out.String() != want {
		t.Errorf("%q, want %q", out.String(), want)
	}
}
