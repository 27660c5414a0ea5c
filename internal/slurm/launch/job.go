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

// Job is one that runs. Its methods may be called from several goroutines at once.
type Job struct {
	ticket Ticket

	mu          sync.Mutex // guards connections
	connections map[string]*grpc.ClientConn
}

// Open returns the job of a ticket. It connects to a node when that is first needed.
func Open(ticket Ticket) *Job {
	return &Job{ticket: ticket, connections: make(map[string]*grpc.ClientConn)}
}

// Close ends all connections. The nodes then end what was started by them.
func (j *Job) Close() {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, connection := range j.connections {
		_ = connection.Close() // fails only for one that is closed
	}
}

// node returns the service at an address. Only the kernel watches the connection: a job may be suspended for hours, with its srun.
func (j *Job) node(address string) (weirv1.JobNodeServiceClient, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.connections[address] == nil {
		connection, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(Credentials(j.ticket.Key)), grpc.WithNoProxy())
		if err != nil {
			return nil, err
		}
		j.connections[address] = connection
	}
	return weirv1.NewJobNodeServiceClient(j.connections[address]), nil
}

// plainly returns what a node has said without the words of gRPC.
func plainly(address string, err error) error {
	if status.Code(err) == codes.Unavailable {
		return fmt.Errorf("cannot reach the node at %s; either the job has finished, or this machine cannot reach the node's task ports", address)
	}
	return errors.New(status.Convert(err).Message())
}

// Allocation is a job that lasts for as long as it is held.
type Allocation struct {
	// Environment has the variables of the job.
	Environment []string
	// Ended is closed when the job has ended, and Ending then says why: it is 0 after Release, and NODE_FAIL if its first node is gone.
	Ended  <-chan struct{}
	Ending weirv1.JobState
	stream weirv1.JobNodeService_HoldClient
}

// Hold keeps the job until Release or Close.
func (j *Job) Hold(ctx context.Context) (*Allocation, error) {
	first, err := j.node(j.ticket.Address)
	if err != nil {
		return nil, err
	}
	stream, err := first.Hold(ctx)
	if err != nil {
		return nil, plainly(j.ticket.Address, err)
	}
	answer, err := stream.Recv()
	if err != nil {
		return nil, plainly(j.ticket.Address, err)
	}
	ended := make(chan struct{})
	a := &Allocation{Environment: answer.Environment, Ended: ended, stream: stream}
	go func() { // ends with the stream
		defer close(ended)
		last, err := stream.Recv()
		if a.Ending = last.GetEnding(); status.Code(err) == codes.Unavailable {
			a.Ending = weirv1.JobState_JOB_STATE_NODE_FAIL
		}
	}()
	return a, nil
}

// Release ends the job with an exit code or a signal, and returns when its first node knows.
func (a *Allocation) Release(code, signal int32) {
	_ = a.stream.Send(&weirv1.HoldRequest{ExitCode: code, Signal: signal}) // If the job has ended, Ending says so.
	<-a.Ended
}
