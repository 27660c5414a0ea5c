package launch

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Job is a client for the nodes of a running job. It is safe for concurrent use.
type Job struct {
	ticket Ticket

	mu    sync.Mutex // guards conns
	conns map[string]*grpc.ClientConn
}

// Open returns a client for the job that a ticket identifies. It connects to nodes lazily.
func Open(ticket Ticket) *Job {
	return &Job{ticket: ticket, conns: make(map[string]*grpc.ClientConn)}
}

// Close closes all connections, which makes the nodes stop everything that was started through them.
func (j *Job) Close() {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, conn := range j.conns {
		_ = conn.Close() // fails only if it is already closed
	}
}

// node returns the client for the node at address. It sets no gRPC keepalive and relies on TCP's, because a job and its
// srun may be suspended for hours.
func (j *Job) node(address string) (weirv1.JobNodeServiceClient, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.conns[address] == nil {
		connection, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(Credentials(j.ticket.Key)), grpc.WithNoProxy())
		if err != nil {
			return nil, err
		}
		j.conns[address] = connection
	}
	return weirv1.NewJobNodeServiceClient(j.conns[address]), nil
}

// userError converts a gRPC error from a node to a message for the user.
func userError(address string, err error) error {
	if status.Code(err) == codes.Unavailable {
		return fmt.Errorf("cannot reach the node at %s; either the job has finished, or this machine cannot reach the node's task ports", address)
	}
	return errors.New(status.Convert(err).Message())
}

// Allocation is a job that runs for as long as the client holds it, as with salloc.
type Allocation struct {
	// Environment holds the job's environment variables.
	Environment []string
	// Ended is closed when the job ends. Ending then holds the reason: 0 after Release, or NODE_FAIL if the first node
	// was lost.
	Ended  <-chan struct{}
	Ending weirv1.JobState
	stream weirv1.JobNodeService_HoldClient
}

// Hold keeps the job running until Release or Close.
func (j *Job) Hold(ctx context.Context) (*Allocation, error) {
	firstNode, err := j.node(j.ticket.Address)
	if err != nil {
		return nil, err
	}
	stream, err := firstNode.Hold(ctx)
	if err != nil {
		return nil, userError(j.ticket.Address, err)
	}
	response, err := stream.Recv()
	if err != nil {
		return nil, userError(j.ticket.Address, err)
	}
	ended := make(chan struct{})
	a := &Allocation{Environment: response.Environment, Ended: ended, stream: stream}
	go func() { // exits when the stream closes
		defer close(ended)
		last, err := stream.Recv()
		a.Ending = last.GetEnding()
		if status.Code(err) == codes.Unavailable {
			a.Ending = weirv1.JobState_JOB_STATE_NODE_FAIL
		}
	}()
	return a, nil
}

// Release ends the job with an exit code or signal, and waits for the first node to acknowledge it.
func (a *Allocation) Release(code, signal int32) {
	_ = a.stream.Send(&weirv1.HoldRequest{ExitCode: code, Signal: signal}) // If the job has already ended, Ending reports that.
	<-a.Ended
}
