package slurm

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/slurm/format"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/slurm"
)

func scancelCommand() command {
	return command{
		name: "scancel", usage: "[OPTIONS] [ID...]", short: "Cancel jobs, or send them a signal", run: scancel,
		examples: []string{"weir scancel 17", "weir scancel --me --state PENDING"},
		description: "An ID identifies a job or job array (17), array tasks (17_3, 17_[1-4]) or a job step (17.0).\n" +
			"A job must match all options that are given.",
		options: slurm.Options{
			{Long: "account", Short: 'A', Value: "TEAM", Variable: "SCANCEL_ACCOUNT", Help: "only jobs of this team"},
			{Long: "me", Help: "only your own jobs"},
			{Long: "name", Short: 'n', Value: "NAME", Aliases: []string{"jobname"}, Variable: "SCANCEL_NAME", Help: "only jobs with this name"},
			{Long: "nodelist", Short: 'w', Value: "HOSTS", Help: "only jobs on these nodes"},
			{Long: "partition", Short: 'p', Value: "NAME", Variable: "SCANCEL_PARTITION", Help: "only jobs in this partition"},
			{Long: "qos", Short: 'q', Value: "NAME", Variable: "SCANCEL_QOS", Help: "only jobs with this priority: low, normal or high"},
			{Long: "state", Short: 't', Value: "STATE", Variable: "SCANCEL_STATE", Help: "only jobs in this state: PENDING, RUNNING or SUSPENDED"},
			{Long: "user", Short: 'u', Value: "NAME", Variable: "SCANCEL_USER", Help: "only jobs of this user"},
			{Long: "signal", Short: 's', Value: "SIGNAL", Help: "send this signal to the tasks that srun started, and do not cancel the job"},
			{Long: "batch", Short: 'b', Help: "signal only the batch script's shell"},
			{Long: "full", Short: 'f', Help: "signal all processes of the job"},
			{Long: "interactive", Short: 'i', Help: "ask for confirmation for each job"},
			{Long: "verbose", Short: 'v', Help: "print each job, including unknown and finished ones"},
			{Long: "quiet", Short: 'Q', Help: "do not report unknown or finished jobs as errors"},
			{Long: "clusters", Short: 'M', Value: "NAMES", Aliases: []string{"cluster"}, Variable: "SLURM_CLUSTERS"},
			{Long: "reservation", Short: 'R', Value: "NAME"},
			{Long: "wckey", Value: "NAME"},
			{Long: "ctld"},
			{Long: "hurry", Short: 'H'},
		},
	}
}

func scancel(ctx context.Context, inv *invocation) error {
	filter, err := format.NewFilter(inv.Line)
	if err != nil {
		return err
	}
	if filter.States, err = format.ParseStates(inv.List("state")); err != nil {
		return inv.failf("Invalid job state specified: %s\nValid job states are PENDING, RUNNING, and SUSPENDED", inv.Value("state"))
	}
	signal := "SIGKILL"
	if inv.Has("signal") {
		if signal, err = slurm.ParseSignal(inv.Value("signal")); err != nil {
			return inv.failf("Unknown job signal: %s", inv.Value("signal"))
		}
	}
	needsSearch := filter.IsRestrictive() || inv.Has("interactive")
	if filter.IDs, err = slurm.ParseJobIDs(strings.Join(inv.Args, " ")); err != nil {
		return err
	}
	if !filter.IsRestrictive() {
		return errors.New("No job identification provided") //lint:ignore ST1005 Slurm's words
	}
	return withCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) error {
		ids := filter.IDs
		if needsSearch {
			if ids, err = findToCancel(ctx, client, inv, filter); err != nil {
				return err
			}
		}
		return signalJobs(ctx, client, inv, ids, signal)
	})
}

// findToCancel returns the active jobs that match the filter. With --interactive, it asks the user to confirm each.
func findToCancel(ctx context.Context, client weirv1.ControlClient, inv *invocation, filter format.Filter) (ids []slurm.JobID, err error) {
	view, err := newView(ctx, client)
	if err != nil {
		return nil, err
	}
	jobs, err := listJobs(ctx, client, filter.Request(view))
	if err != nil {
		return nil, err
	}
	input := bufio.NewScanner(inv.stdin)
	for _, match := range filter.Targets(jobs, view) {
		if inv.Has("interactive") {
			fmt.Fprintf(inv.stdout, "Cancel job_id=%s name=%s partition=%s [y/n]? ", match.ID, match.Name, match.Partition)
			if !input.Scan() || !strings.HasPrefix(strings.ToLower(input.Text()), "y") {
				continue
			}
		}
		ids = append(ids, match.ID)
	}
	return ids, nil
}

// signalJobs signals or cancels jobs, with one change for all whole jobs and one for each named job step.
func signalJobs(ctx context.Context, client weirv1.ControlClient, inv *invocation, ids []slurm.JobID, signal string) (failure error) {
	var steps []string
	for _, id := range ids {
		steps = append(steps, id.Step)
		if inv.Has("verbose") && signal == "SIGKILL" {
			inv.notef("Terminating job %s", id)
		} else if inv.Has("verbose") {
			inv.notef("Signal %d to job %s", slurm.SignalNumber(signal), id)
		}
	}
	for _, step := range slices.Compact(slices.Sorted(slices.Values(steps))) {
		change := signalChange(inv, step, signal)
		refusals, err := changeJobs(ctx, client, slices.DeleteFunc(slices.Clone(ids), func(id slurm.JobID) bool { return id.Step != step }), change)
		if err != nil {
			return err
		}
		for _, refusal := range refusals {
			unknownOrEnded := refusal.GetCause() == weirv1.JobRefusal_CAUSE_UNKNOWN_JOB || refusal.GetCause() == weirv1.JobRefusal_CAUSE_ENDED
			ignorable := unknownOrEnded && (change.GetVerb() == weirv1.JobChange_VERB_CANCEL || inv.Has("quiet"))
			if !ignorable || inv.Has("verbose") {
				inv.errorf("Kill job error on job id %s: %s", refusedID(refusal), refusal.GetMessage())
			}
			if !ignorable {
				failure = exitcode.Silent(exitcode.Failed)
			}
		}
	}
	return failure
}

// signalChange returns the change that delivers a signal. SIGKILL cancels the job, unless it targets a single srun
// step. An explicit --signal=KILL also ends the grace period of a job that is already canceled.
func signalChange(inv *invocation, step, name string) *weirv1.JobChange {
	signal := &weirv1.JobSignal{Name: name}
	switch number, err := strconv.ParseUint(step, 10, 32); {
	case err == nil:
		signal.Step = new(uint32(number))
	case name == "SIGKILL" && inv.Has("signal"):
		signal.Target = weirv1.JobSignal_TARGET_ALL
		return &weirv1.JobChange{Verb: weirv1.JobChange_VERB_CANCEL, Signal: signal}
	case name == "SIGKILL":
		return &weirv1.JobChange{Verb: weirv1.JobChange_VERB_CANCEL}
	case inv.Has("full"):
		signal.Target = weirv1.JobSignal_TARGET_ALL
	case inv.Has("batch") || step == "batch":
		signal.Target = weirv1.JobSignal_TARGET_BATCH
	}
	return &weirv1.JobChange{Verb: weirv1.JobChange_VERB_SIGNAL, Signal: signal}
}

// jobsPerChange bounds the size of a request and of its Raft log entry.
const jobsPerChange = 500

// changeJobs applies a change to jobs in batches, and returns a refusal for each job that was not changed.
func changeJobs(ctx context.Context, client weirv1.ControlClient, ids []slurm.JobID, change *weirv1.JobChange) (refusals []*weirv1.JobRefusal, err error) {
	for chunk := range slices.Chunk(ids, jobsPerChange) {
		request := &weirv1.ChangeJobsRequest{RequestId: cmdline.NewRequestID(), Change: change}
		for _, id := range chunk {
			request.Jobs = append(request.Jobs, &weirv1.JobID{Id: id.Number, Indices: id.Indices})
		}
		response, err := client.ChangeJobs(ctx, request)
		if err != nil {
			return nil, err
		}
		refusals = append(refusals, response.GetRefusals()...)
	}
	return refusals, nil
}

func refusedID(refusal *weirv1.JobRefusal) slurm.JobID {
	return slurm.JobID{Number: refusal.GetJob().GetId(), Indices: refusal.GetJob().GetIndices()}
}
