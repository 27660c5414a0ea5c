package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/login"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/slurm"
	"github.com/weir-ml/weir/internal/slurm/batch"
	"github.com/weir-ml/weir/internal/slurm/launch"
)

// What sbatch, srun and salloc have in common.

// ownTicket returns that of the job within which this process runs, if there is one.
func ownTicket() (launch.Ticket, bool) {
	ticket, err := launch.ReadTicket(os.Getenv(launch.TicketVariable))
	return ticket, err == nil
}

// withTicket calls the coordinators from within a job, as its owner.
func withTicket(ctx context.Context, ticket launch.Ticket, f func(ctx context.Context, client weirv1.ControlClient) error) error {
	cfg := control.Config{Addresses: ticket.Coordinators, Token: ticket.Token, Keys: pki.NewKeyring(nil, nil), Older: func() bool { return ticket.Authority == "" }}
	if ticket.Authority != "" {
		pins, err := pki.ParsePins(ticket.Authority)
		if err != nil {
			return fmt.Errorf("invalid job ticket: %w", err)
		}
		cfg.Keys = pki.NewKeyring(pins, nil)
	}
	client, err := control.New(cfg)
	if err != nil {
		return err
	}
	defer client.Close()
	return exitcode.FromRPC(f(ctx, client.Control()))
}

// readRequest returns what the options of a call ask for, over those of a script, and prints the notes about them.
func readRequest(call *invocation, options slurm.Options, script []slurm.Setting, notes ...string) (*batch.Request, error) {
	variables := len(options.FromEnvironment(os.LookupEnv))
	request, err := batch.Read(time.Now(), script, call.Settings[:variables], call.Settings[variables:])
	if err != nil {
		return nil, reportOptionError(call, err)
	}
	if request.Has("quiet") {
		return request, nil
	}
	for _, note := range append(notes, request.Notes...) {
		call.notef("%s", note)
	}
	return request, nil
}

// reportOptionError prints a wrong value of an option, and returns the error with its exit code. Other errors pass.
func reportOptionError(call *invocation, err error) error {
	var mistake batch.Mistake
	switch {
	case !errors.As(err, &mistake):
		return err
	case mistake.Fatal:
		call.notef("fatal: %s", mistake.Text)
	default:
		call.errorf("%s", mistake.Text)
	}
	return exitcode.Silent(mistake.Code)
}

// setSubmitContext says in a spec where it is submitted.
func setSubmitContext(spec *weirv1.JobSpec) error {
	here, err := syscall.Getwd() // without links, as Slurm has it
	if err != nil {
		return fmt.Errorf("getcwd failed: %w", err)
	}
	host, _ := os.Hostname() // The job can do without.
	spec.SubmitDirectory, spec.SubmitHost, spec.Umask = here, host, proto.Uint32(ownUmask())
	if !filepath.IsAbs(spec.Directory) {
		spec.Directory = filepath.Join(here, spec.Directory)
	}
	return nil
}

// ownUmask is called before this process has goroutines that make files.
func ownUmask() uint32 {
	umask := syscall.Umask(0o077)
	syscall.Umask(umask)
	return uint32(umask)
}

// submitJob submits what a request asks for. failure begins the last line of an error, which Slurm's words end.
func submitJob(ctx context.Context, call *invocation, client weirv1.ControlClient, request *batch.Request, variables batch.Environment, failure string) (*weirv1.Job, error) {
	response, err := client.SubmitJob(ctx, &weirv1.SubmitJobRequest{
		RequestId: cmdline.NewRequestID(), Spec: request.Spec, Terms: request.Terms, Array: request.Value("array"), Priority: request.Priority,
		Environment: variables.Bytes(), TestOnly: request.Has("test-only"),
	})
	if err != nil {
		return nil, failedSubmission(err, request, failure)
	}
	job := response.GetJob()
	if !request.Has("quiet") {
		for _, warning := range response.GetWarnings() {
			call.notef("%s", warning)
		}
	}
	if request.Has("verbose") {
		call.notef("job %d gets %s, %s, %s and %s, in team %s with %s priority", job.Id, humanize.Amount(int(job.NodeCount), "node"),
			humanize.Amount(int(job.Cpus), "CPU"), humanize.Amount(int(job.Gpus), "GPU"), slurm.FormatSize(job.MemoryBytes), job.Team, job.Priority)
	}
	if !request.Has("test-only") {
		return job, nil
	}
	var start time.Time
	if job.ExpectedAt != nil {
		start = job.ExpectedAt.AsTime().Local()
	}
	call.notef("Job %d to start at %s using %d processors on nodes %s in partition %s", job.Id, slurm.FormatMoment(start), job.Cpus,
		cmp.Or(slurm.CompressHosts(job.Nodes), "(busy)"), cmp.Or(job.Spec.GetPartition(), slurm.DefaultPartition))
	return nil, exitcode.Silent(0)
}

// failedSubmission puts the words for a failure in front of the last line of a refusal.
func failedSubmission(err error, request *batch.Request, failure string) error {
	message := status.Convert(err).Message()
	switch status.Code(err) {
	case codes.InvalidArgument:
	case codes.PermissionDenied:
		message += "\n" + map[bool]string{true: batch.BadAccount, false: "Access/permission denied"}[request.Has("account")]
	default:
		return err
	}
	last := strings.LastIndexByte(message, '\n') + 1
	return errors.New(message[:last] + failure + ": " + message[last:])
}

// watchJob calls f with a job at once and after each change of its state, until f returns true or the job is over. It outlasts changes of
// the leader, and returns the last that it has heard.
func watchJob(ctx context.Context, client weirv1.ControlClient, id uint64, f func(*weirv1.WatchJobResponse) bool) (last *weirv1.WatchJobResponse, err error) {
	login.StopExplaining(client) // A job may wait for days.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		stream, err := client.WatchJob(ctx, &weirv1.WatchJobRequest{Id: id})
		for err == nil {
			var next *weirv1.WatchJobResponse
			if next, err = stream.Recv(); err == nil {
				if last = next; f(last) {
					return last, nil
				}
			}
		}
		if errors.Is(err, io.EOF) {
			return last, nil
		} else if status.Code(err) != codes.Unavailable {
			return last, err
		}
		select {
		case <-ctx.Done():
			return last, ctx.Err()
		case <-time.After(watchRetryDelay):
		}
	}
}

// watchRetryDelay is the pause before a watch that broke begins again.
const watchRetryDelay = 100 * time.Millisecond
