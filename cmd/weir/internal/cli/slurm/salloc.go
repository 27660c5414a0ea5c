//lint:file-ignore ST1005 Errors have Slurm's words, which scripts look for.

package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/slurm/launch"
)

func sallocCommand() command {
	return command{
		name: "salloc", usage: "[OPTIONS] [COMMAND [ARGS]]", short: "Allocate nodes for an interactive shell or a command",
		examples: []string{"weir salloc --nodes 2 --time 30"},
		description: `Wait for an allocation, then run COMMAND, or your shell, on this machine. Each srun inside it
starts tasks on the allocated nodes. The allocation is released when the command exits.`,
		options: batch.SallocOptions, startsProgram: true, run: salloc,
	}
}

func salloc(ctx context.Context, inv *invocation) error {
	request, err := readRequest(inv, batch.SallocOptions, nil)
	if err != nil {
		return err
	}
	command := inv.Args
	if len(command) == 0 {
		command = []string{cmp.Or(os.Getenv("SHELL"), "/bin/sh")}
	}
	request.Spec.Name = cmp.Or(request.Spec.Name, "interactive")
	ticket, err := allocate(ctx, inv, request, "Job submit/allocate failed")
	if err != nil {
		return err
	}
	job := launch.Open(ticket)
	defer job.Close()
	allocation, err := job.Hold(context.WithoutCancel(ctx))
	if err != nil {
		return abandon(ctx, ticket.Job, err)
	}
	notef := noteFunc(inv, request)
	notef("Granted job allocation %d", ticket.Job)
	code, err := runInAllocation(inv, command, request.Spec.Directory, ticket, allocation)
	if !wait.IsClosed(allocation.Ended) {
		notef("Relinquishing job allocation %d", ticket.Job)
		allocation.Release(int32(code), 0)
	}
	return cmp.Or(err, exitcode.Silent(code))
}

// noteFunc returns inv.notef, or a function that does nothing if --quiet is set.
func noteFunc(inv *invocation, request *batch.Request) func(format string, args ...any) {
	if request.Has("quiet") {
		return func(string, ...any) {}
	}
	return inv.notef
}

// runInAllocation runs salloc's command and returns its exit code. As in Slurm, the command keeps running if the
// allocation is revoked.
func runInAllocation(inv *invocation, words []string, dir string, ticket launch.Ticket, allocation *launch.Allocation) (code int, err error) {
	tempDir, err := os.MkdirTemp("", "weir-salloc-")
	if err != nil {
		return exitcode.Failed, err
	}
	defer os.RemoveAll(tempDir) // The ticket is useless after the job.
	variables := batch.ParseEnvironment(os.Environ())
	if variables["SLURM_JOB_ID"] != "" { // Drop the variables of an enclosing job.
		maps.DeleteFunc(variables, func(name, _ string) bool { return strings.HasPrefix(name, "SLURM_") })
	}
	maps.Copy(variables, batch.ParseEnvironment(allocation.Environment))
	variables[launch.TicketVariable], variables["PATH"] = filepath.Join(tempDir, "ticket"), tempDir+string(filepath.ListSeparator)+variables["PATH"]
	if _, err = createLinks(tempDir); err == nil {
		err = errors.Join(ticket.Write(variables[launch.TicketVariable]), os.Setenv("PATH", variables["PATH"]))
	}
	if err != nil {
		return exitcode.Failed, err
	}
	command := exec.Command(words[0], words[1:]...)
	command.Dir, command.Env, command.Stdin, command.Stdout, command.Stderr = dir, variables.List(), inv.stdin, inv.stdout, inv.stderr
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGTERM)
	defer signal.Stop(signals)
	if err := command.Start(); err != nil {
		return exitcode.Failed, fmt.Errorf("Unable to exec command %q: %w", words[0], errors.Unwrap(err))
	}
	exited := make(chan struct{})
	go func() { // exits before runInAllocation returns
		defer close(exited)
		_ = command.Wait() // ProcessState has the result.
	}()
	for revoked := allocation.Ended; ; {
		select {
		case received := <-signals:
			if received == syscall.SIGHUP || received == syscall.SIGTERM { // The terminal delivers SIGINT and SIGQUIT to the command directly.
				_ = command.Process.Signal(syscall.SIGHUP) // The process may have exited.
			}
		case <-revoked:
			revoked = nil
			if allocation.Ending == weirv1.JobState_JOB_STATE_TIMEOUT {
				inv.notef("Job %d has exceeded its time limit and its allocation has been revoked.", ticket.Job)
			} else {
				inv.notef("Job allocation %d has been revoked.", ticket.Job)
			}
		case <-exited:
			if status := command.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
				return 128 + int(status.Signal()), nil
			}
			return command.ProcessState.ExitCode(), nil
		}
	}
}

// queuedAfter is how long a job waits for nodes before the user is notified that it is queued.
const queuedAfter = 500 * time.Millisecond

// allocate submits an interactive job for srun or salloc, and blocks until it has nodes. If it stops waiting, it
// cancels the job.
func allocate(ctx context.Context, inv *invocation, request *batch.Request, failure string) (ticket launch.Ticket, err error) {
	request.Spec.Kind, request.Spec.Command = weirv1.JobKind_JOB_KIND_INTERACTIVE, toValidUTF8(inv.Args[:min(len(inv.Args), 1)])
	if err := setSubmitContext(request.Spec); err != nil {
		return ticket, err
	}
	timeoutSeconds, err := strconv.ParseUint(cmp.Or(request.Value("immediate"), "1"), 10, 31)
	if err != nil {
		return ticket, reportOptionError(inv, batch.UsageError{Text: "Invalid --immediate specification", Code: 255})
	}
	notef := noteFunc(inv, request)
	err = withCluster(control.WithTeam(ctx, request.Value("account")), func(ctx context.Context, client weirv1.ControlClient) error {
		job, err := submitJob(context.WithoutCancel(ctx), inv, client, request, nil, failure)
		if err != nil {
			return err
		}
		var notified sync.WaitGroup
		notified.Add(1)
		queuedTimer := time.AfterFunc(queuedAfter, func() {
			defer notified.Done()
			if inv.name == "salloc" {
				notef("Pending job allocation %d", job.Id)
			}
			notef("job %d queued and waiting for resources", job.Id)
		})
		waitCtx := ctx
		if request.Has("immediate") {
			var cancel context.CancelFunc
			waitCtx, cancel = context.WithTimeout(ctx, time.Duration(max(timeoutSeconds, 1))*time.Second)
			defer cancel()
		}
		last, err := watchJob(waitCtx, client, job.Id, func(r *weirv1.WatchJobResponse) bool { return r.Address != "" })
		waited := !queuedTimer.Stop()
		if waited {
			notified.Wait()
		}
		ticket = (launch.Ticket{Job: job.Id, Address: last.GetAddress(), Key: last.GetKey()})
		switch {
		case ticket.Address != "" && waited:
			notef("job %d has been allocated resources", job.Id)
		case ticket.Address != "":
		case ctx.Err() != nil || (err == nil && last.GetJob().GetOutcome() == weirv1.JobState_JOB_STATE_CANCELLED):
			inv.notef("Job allocation %d has been revoked", job.Id)
			return abandon(ctx, job.Id, exitcode.Silent(exitcode.Failed))
		case waitCtx.Err() != nil:
			return abandon(ctx, job.Id, fmt.Errorf("%s: Requested nodes are busy", failure))
		case err != nil:
			return abandon(ctx, job.Id, err)
		default:
			return fmt.Errorf("%s: %s", failure, last.GetJob().GetDetail())
		}
		return nil
	})
	return ticket, err
}

// abandon cancels a job that its srun or salloc cannot use, and returns reason. Canceling is best effort: a job that no
// client holds ends soon after it starts.
func abandon(ctx context.Context, id uint64, reason error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), login.ConnectTimeout)
	defer cancel()
	_ = withCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) error {
		_, err := client.ChangeJobs(ctx, &weirv1.ChangeJobsRequest{
			RequestId: cmdline.NewRequestID(), Jobs: []*weirv1.JobID{{Id: id}}, Change: &weirv1.JobChange{Verb: weirv1.JobChange_VERB_CANCEL},
		})
		return err
	})
	return reason
}
