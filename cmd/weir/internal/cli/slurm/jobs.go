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

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/slurm/launch"
)

// This file holds the code that sbatch, srun and salloc share.

// currentTicket returns the ticket of the job in which this process runs, if any.
func currentTicket() (launch.Ticket, bool) {
	ticket, err := launch.ReadTicket(os.Getenv(launch.TicketVariable))
	return ticket, err == nil
}

// withTicket connects to the coordinators with a job's ticket, as the job's owner, and calls f.
func withTicket(ctx context.Context, ticket launch.Ticket, f func(ctx context.Context, client weirv1.ControlClient) error) error {
	cfg := control.Config{Addresses: ticket.Coordinators, Token: ticket.Token, Keys: pki.NewKeyring(nil, nil)}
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

// readRequest builds a job request from the script's directives, the environment and the command line, in increasing
// order of precedence. It prints the resulting notes unless --quiet is set.
func readRequest(inv *invocation, options slurm.Options, script []slurm.Setting, notes ...string) (*batch.Request, error) {
	numFromEnv := len(options.FromEnvironment(os.LookupEnv))
	request, err := batch.Read(time.Now(), script, inv.Settings[:numFromEnv], inv.Settings[numFromEnv:])
	if err != nil {
		return nil, reportOptionError(inv, err)
	}
	if request.Has("quiet") {
		return request, nil
	}
	for _, note := range append(notes, request.Notes...) {
		inv.notef("%s", note)
	}
	return request, nil
}

// reportOptionError prints an invalid option value as Slurm does, and returns an error with its exit code. Other errors
// are returned unchanged.
func reportOptionError(inv *invocation, err error) error {
	var optionErr batch.UsageError
	switch {
	case !errors.As(err, &optionErr):
		return err
	case optionErr.Fatal:
		inv.notef("fatal: %s", optionErr.Text)
	default:
		inv.errorf("%s", optionErr.Text)
	}
	return exitcode.Silent(optionErr.Code)
}

// setSubmitContext records the working directory, host and umask of the submission in spec.
func setSubmitContext(spec *weirv1.JobSpec) error {
	cwd, err := syscall.Getwd() // with symbolic links resolved, as in Slurm
	if err != nil {
		return fmt.Errorf("getcwd failed: %w", err)
	}
	host, _ := os.Hostname() // optional
	spec.SubmitDirectory, spec.SubmitHost, spec.Umask = cwd, host, new(currentUmask())
	if !filepath.IsAbs(spec.Directory) {
		spec.Directory = filepath.Join(cwd, spec.Directory)
	}
	return nil
}

// currentUmask returns the process's umask. Reading it changes it briefly, so no other goroutine may be creating files.
func currentUmask() uint32 {
	umask := syscall.Umask(0o077)
	syscall.Umask(umask)
	return uint32(umask)
}

// submitJob submits a job request. failure is Slurm's prefix for the last line of a submission error.
func submitJob(
	ctx context.Context, inv *invocation, client weirv1.ControlClient, request *batch.Request, variables batch.Environment, failure string,
) (*weirv1.Job, error) {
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
			inv.notef("%s", warning)
		}
	}
	if request.Has("verbose") {
		inv.notef("job %d gets %s, %s, %s and %s, in team %s with %s priority", job.Id, humanize.Amount(int(job.NodeCount), "node"),
			humanize.Amount(int(job.Cpus), "CPU"), humanize.Amount(int(job.Gpus), "GPU"), slurm.FormatSize(job.MemoryBytes), job.Team, job.Priority)
	}
	if !request.Has("test-only") {
		return job, nil
	}
	var start time.Time
	if job.ExpectedAt != nil {
		start = job.ExpectedAt.AsTime().Local()
	}
	inv.notef("Job %d to start at %s using %d processors on nodes %s in partition %s", job.Id, slurm.FormatTime(start), job.Cpus,
		cmp.Or(slurm.CompressHosts(job.Nodes), "(busy)"), cmp.Or(job.Spec.GetPartition(), slurm.DefaultPartition))
	return nil, exitcode.Silent(0)
}

// failedSubmission formats a rejected submission as Slurm does, with failure before the last line of the message.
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

// watchJob calls f with a job's current state and after each change, until f returns true or the job finishes. It
// reconnects after a leader change, and returns the last update.
func watchJob(ctx context.Context, client weirv1.ControlClient, id uint64, f func(*weirv1.WatchJobResponse) bool) (last *weirv1.WatchJobResponse, err error) {
	login.StopExplaining(client) // A job may wait for days.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		stream, err := client.WatchJob(ctx, &weirv1.WatchJobRequest{Id: id})
		for err == nil {
			var next *weirv1.WatchJobResponse
			if next, err = stream.Recv(); err == nil {
				last = next
				if f(last) {
					return last, nil
				}
			}
		}
		if errors.Is(err, io.EOF) {
			return last, nil
		} else if status.Code(err) != codes.Unavailable {
			return last, err
		}
		if !wait.Sleep(ctx, watchRetryDelay) {
			return last, ctx.Err()
		}
	}
}

// watchRetryDelay is the delay before a broken watch stream is reopened.
const watchRetryDelay = 100 * time.Millisecond
