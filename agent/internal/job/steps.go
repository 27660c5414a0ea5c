package job

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/weir-ml/weir/agent/internal/rendezvous"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/portrange"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/slurm/launch"
)

// The first node of a job numbers the job's steps, allocates their CPUs and reports them. For srun and salloc, it also
// ties the allocation to the client that holds it.

const (
	// maxReportedSteps is how many of the most recently changed steps a report includes. The leader remembers the
	// earlier ones.
	maxReportedSteps = 100
	// holderTimeout is how long an allocation waits for the srun or salloc that requested it.
	holderTimeout = 30 * time.Second
	// nodeDialTimeout is how long the first node tries to reach a node that srun has lost.
	nodeDialTimeout = 5 * time.Second
	// maxStepName bounds the length of a reported step name.
	maxStepName = 128
)

// stepTable is the first node's state for the steps of its job. It is guarded by Job.mu.
type stepTable struct {
	usage *batch.Usage
	next  uint32
	// freed is closed and replaced whenever a step releases its CPUs.
	freed  chan struct{}
	recent []*weirv1.JobStep
	// addresses caches the addresses of the job's nodes by name.
	addresses map[string]string
	// held is set once a client holds the allocation.
	held bool
}

func newStepTable(place *weirv1.JobPlace) stepTable {
	return stepTable{usage: batch.NewUsage(place.Spec, place.Layout), freed: make(chan struct{}), addresses: make(map[string]string)}
}

// listen opens the job's port on this node, publishes its address in the blob store, and writes the ticket file with
// which srun connects.
func (j *Job) listen(ctx context.Context) error {
	listener, err := j.host.Ports.Listen(j.host.Host, portrange.ListenTCP)
	if err != nil {
		return fmt.Errorf("find a port for job steps: %w", err)
	}
	j.address = net.JoinHostPort(j.host.Host, strconv.Itoa(listener.Addr().(*net.TCPAddr).Port))
	j.steps.addresses[j.node()] = j.address
	ticket := launch.Ticket{
		Job: j.placement.Id, Key: j.placement.Key, Token: j.placement.Token, Coordinators: j.host.Coordinators(), Authority: j.host.Authority(),
	}
	if len(j.placement.Layout.Nodes) > 1 {
		err = j.host.Store.PutUnsynced(ctx, j.addressKey(int(j.placement.Node)), []byte(j.address))
	}
	if err == nil {
		ticket.Address, err = j.addressOf(ctx, j.placement.Layout.Nodes[0])
	}
	if err == nil {
		err = ticket.Write(j.baseEnv[launch.TicketVariable])
	}
	if err != nil {
		_ = listener.Close() // it was never used
		return fmt.Errorf("exchange the addresses of the job's nodes: %w", err)
	}
	j.server = grpc.NewServer(grpc.Creds(launch.Credentials(j.placement.Key)), grpc.WaitForHandlers(true), grpc.ConnectionTimeout(10*time.Second))
	weirv1.RegisterJobNodeServiceServer(j.server, j)
	j.serve = func() { _ = j.server.Serve(listener) } // srun reports a failure to connect
	return nil
}

func (j *Job) addressKey(node int) string {
	return rendezvous.AddressKey(j.spec.TaskId) + "." + strconv.Itoa(node)
}

// addressOf returns the address of one of the job's nodes, and blocks until that node has published it.
func (j *Job) addressOf(ctx context.Context, node string) (address string, err error) {
	j.mu.Lock()
	address = j.steps.addresses[node]
	j.mu.Unlock()
	if address != "" {
		return address, nil
	}
	if address, err = j.host.AwaitAddress(ctx, j.addressKey(slices.Index(j.placement.Layout.Nodes, node))); err != nil {
		return "", err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.steps.addresses[node] = address
	return address, nil
}

var (
	errNotFirst  = status.Error(codes.FailedPrecondition, "this is not the first node of the job")
	errJobEnding = status.Error(codes.FailedPrecondition, "Job/step already completing or completed")
)

// OpenStep allocates CPUs to a step for the lifetime of the stream.
func (j *Job) OpenStep(stream weirv1.JobNodeService_OpenStepServer) error {
	if j.placement.Node != 0 {
		return errNotFirst
	}
	request, err := stream.Recv()
	if err != nil {
		return err
	}
	grant, step, err := j.awaitResources(stream, request)
	if err != nil {
		return err
	}
	end := &weirv1.JobStep{State: weirv1.JobState_JOB_STATE_CANCELLED, Signal: int32(slurm.SignalNumber("SIGKILL"))} // unless srun reports the result
	j.resendStatus()
	defer j.resendStatus()
	defer func() { j.closeStep(grant, step, end) }()
	for _, node := range grant.Nodes {
		if node.Address, err = j.addressOf(stream.Context(), node.Name); err != nil {
			return err
		}
	}
	if err := stream.Send(&weirv1.StepGrant{Number: step.Number, Nodes: grant.Nodes}); err != nil {
		return err
	}
	last, err := stream.Recv()
	end = cmp.Or(last.GetEnd(), end)
	if end.State == weirv1.JobState_JOB_STATE_NODE_FAIL {
		j.checkNodes(stream.Context(), grant.Nodes, end.Nodes)
	}
	return err
}

// checkNodes terminates the job if it has lost a node. The coordinators take longer to notice, and the script would
// continue meanwhile as after an ordinary step failure. shuttingDown lists the nodes that have announced their
// shutdown. The others are probed, since they may be unreachable only from srun.
func (j *Job) checkNodes(ctx context.Context, nodes []*weirv1.StepNode, shuttingDown []string) {
	index := slices.IndexFunc(nodes, func(node *weirv1.StepNode) bool {
		if slices.Contains(shuttingDown, node.Name) {
			return true
		}
		connection, err := (&net.Dialer{Timeout: nodeDialTimeout}).DialContext(ctx, "tcp", node.Address)
		if err == nil {
			_ = connection.Close() // nothing was sent
		}
		return err != nil && ctx.Err() == nil
	})
	j.mu.Lock()
	lost := index >= 0 && !j.closed
	if lost {
		j.exit = &weirv1.Exit{Code: 1, WithNode: true, Message: "the job lost node " + nodes[index].Name}
		j.kill = time.AfterFunc(taskspec.Grace(j.spec), func() { j.Signal(unix.SIGKILL) })
	}
	j.mu.Unlock()
	if lost {
		j.Signal(unix.SIGTERM)
	}
}

// awaitResources blocks until the job has resources for a step, and starts the step. If it has to wait, it first sends
// srun an empty grant.
func (j *Job) awaitResources(stream weirv1.JobNodeService_OpenStepServer, request *weirv1.StepRequest) (*batch.Grant, *weirv1.JobStep, error) {
	for notified := false; ; notified = true {
		grant, step, freed, err := j.tryStartStep(request)
		if grant != nil || err != nil {
			return grant, step, err
		}
		if !notified {
			if err := stream.Send(new(weirv1.StepGrant)); err != nil {
				return nil, nil, err
			}
		}
		select {
		case <-freed:
		case <-j.ended:
		case <-stream.Context().Done():
			return nil, nil, context.Cause(stream.Context())
		}
	}
}

// tryStartStep starts a step if it fits. Otherwise it returns a channel that is closed when resources are released.
func (j *Job) tryStartStep(request *weirv1.StepRequest) (grant *batch.Grant, step *weirv1.JobStep, freed <-chan struct{}, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return nil, nil, nil, errJobEnding
	}
	if grant, err = j.steps.usage.Acquire(request); err != nil {
		return nil, nil, nil, status.Error(codes.InvalidArgument, err.Error())
	} else if grant == nil {
		return nil, nil, j.steps.freed, nil
	}
	step = &weirv1.JobStep{
		Number: j.steps.next, Name: fmt.Sprintf("%.*s", maxStepName, request.GetName()), State: weirv1.JobState_JOB_STATE_RUNNING, Cpus: grant.CPUs,
		StartedAt: timestamppb.Now(),
	}
	for _, node := range grant.Nodes {
		step.Nodes = append(step.Nodes, node.Name)
		step.Tasks = step.Tasks + uint32(len(node.Ranks))
	}
	j.steps.next++
	j.recordStep(step)
	return grant, step, nil, nil
}

// closeStep releases a step's resources and records its result.
func (j *Job) closeStep(grant *batch.Grant, step, end *weirv1.JobStep) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.steps.usage.Release(grant)
	close(j.steps.freed)
	j.steps.freed = make(chan struct{})
	step = proto.CloneOf(step)
	step.State, step.ExitCode, step.Signal, step.EndedAt = end.State, end.ExitCode, end.Signal, timestamppb.Now()
	step.CpuSeconds = end.CpuSeconds
	step.PeakMemoryBytes = end.PeakMemoryBytes
	j.recordStep(step)
}

// recordStep adds a step to the next report. The caller holds j.mu.
func (j *Job) recordStep(step *weirv1.JobStep) {
	recent := append(slices.DeleteFunc(j.steps.recent, func(s *weirv1.JobStep) bool { return s.Number == step.Number }), step)
	j.steps.recent = slices.Delete(recent, 0, max(len(recent)-maxReportedSteps, 0))
}

// awaitHolder starts a timer that ends the allocation if no srun or salloc claims it.
func (j *Job) awaitHolder() {
	timer := time.AfterFunc(holderTimeout, func() {
		if j.claim() {
			j.releaseAllocation(&weirv1.Exit{Code: 1, Message: "the srun or salloc that requested the job has exited, or cannot reach " + j.address})
		}
	})
	j.cleanups = append(j.cleanups, func() { timer.Stop() })
}

// claim reports whether the caller is the first to claim the allocation.
func (j *Job) claim() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	first := !j.steps.held
	j.steps.held = true
	return first
}

// releaseAllocation ends the allocation with the given exit.
func (j *Job) releaseAllocation(exit *weirv1.Exit) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.closed {
		j.exit = exit
		closeAll(j.release)
	}
}

// Hold keeps the allocation until the client releases it or disconnects.
func (j *Job) Hold(stream weirv1.JobNodeService_HoldServer) error {
	if j.placement.Node != 0 || j.runsScript() || !j.claim() {
		return status.Error(codes.FailedPrecondition, "the job's allocation is held by another process")
	}
	exit := &weirv1.Exit{Code: 1, Message: "the srun or salloc that held the job has exited"}
	err := stream.Send(&weirv1.HoldAnswer{Environment: batch.Variables(j.placement, j.spec.GetResources().GetMemoryBytes()).List()})
	if err != nil {
		j.releaseAllocation(exit)
		return err
	}
	released := make(chan *weirv1.HoldRequest, 1)
	go func() { // exits with the stream
		request, _ := stream.Recv() // nil if the client has disconnected
		released <- request
	}()
	select {
	case request := <-released:
		if request != nil {
			exit = &weirv1.Exit{Code: request.ExitCode}
		}
		if signal := request.GetSignal(); signal > 0 {
			exit = &weirv1.Exit{Code: 128 + signal, Signal: unix.SignalName(unix.Signal(signal))}
		}
		j.releaseAllocation(exit)
		return nil
	case <-j.ended:
		j.mu.Lock()
		endState := cmp.Or(j.endState(), weirv1.JobState_JOB_STATE_CANCELLED)
		j.mu.Unlock()
		return stream.Send(&weirv1.HoldAnswer{Ending: endState})
	}
}
