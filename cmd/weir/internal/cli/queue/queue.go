// Package queue implements 'weir queue': it explains why steps wait, reads and writes the queue settings, and compares
// settings by replaying a trace of jobs.
//
// Start with NewCommand. The scheduler and the simulator are in package state/schedule and below it.
package queue

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/workflow"
)

// NewCommand returns the command 'weir queue'.
func NewCommand() *cobra.Command {
	var format output.Format
	request := new(weirv1.ListQueueRequest)
	cmd := &cobra.Command{
		Use:   "queue",
		Short: "Show queued steps, why they are waiting and their estimated start times",
		Long: `List the steps that are waiting for nodes, in scheduling order: steps that fit in their
team's quota come first, then steps that have waited longer than 'max_wait', then the rest by
priority and fair share. Nodes are reserved for the first step that cannot start with the
available resources. Later steps are backfilled only if they cannot delay that step.

START is estimated from time limits and the throughput of training jobs. It is "-" if
the step is waiting behind a job whose end time cannot be estimated.

Runs that continue the same model take turns. Those that wait for theirs are listed last.`,
		Example: `  weir queue
  weir queue --user ann -o wide
  weir queue why 12`,
		Args: cobra.NoArgs,
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
			response, err := client.ListQueue(ctx, request)
			if err != nil {
				return err
			}
			if err := listQueue(response, format == "wide", time.Now()).Write(cmd.OutOrStdout(), format); err != nil {
				return err
			}
			if shown := len(response.Gangs); shown < int(response.Matching) {
				fmt.Fprintf(cmd.ErrOrStderr(), "showing %s of %s; use --limit or --user to see others\n",
					humanize.Count(shown), humanize.Count(int(response.Matching)))
			}
			return nil
		}),
	}
	cmd.Flags().StringVar(&request.Person, "user", "", "show only this user's steps")
	cmd.Flags().Uint32Var(&request.Limit, "limit", 50, "maximum number of steps to list, up to 5,000")
	output.AddListFlag(cmd, &format)
	cmd.AddCommand(newQueueWhyCommand(), newQueuePriorityCommand(), newQueueSharesCommand(),
		newQueueSettingsCommand(), newQueueSetCommand(), newQueueSimulateCommand())
	return cmd
}

// waitCauses holds the short descriptions for the REASON column.
var waitCauses = map[weirv1.WaitCause]string{
	weirv1.WaitCause_WAIT_CAUSE_RESERVATION:  "next: nodes are reserved",
	weirv1.WaitCause_WAIT_CAUSE_PREEMPTION:   "next: preempting other work",
	weirv1.WaitCause_WAIT_CAUSE_ROOM:         "insufficient resources",
	weirv1.WaitCause_WAIT_CAUSE_TURN:         "resources reserved for others",
	weirv1.WaitCause_WAIT_CAUSE_PERSON_LIMIT: "user limit",
	weirv1.WaitCause_WAIT_CAUSE_TEAM_LIMIT:   "team limit",
	weirv1.WaitCause_WAIT_CAUSE_QUOTA:        "other teams' quotas",
	weirv1.WaitCause_WAIT_CAUSE_NODES:        "no suitable nodes",
	weirv1.WaitCause_WAIT_CAUSE_PAUSE:        "start time not reached",
}

func listQueue(response *weirv1.ListQueueResponse, wide bool, now time.Time) output.List {
	l := output.List{
		Value: response, EmptyMessage: "the queue is empty",
		Header: []string{"RUN", "STEP", "#", "WORKFLOW", "USER", "TEAM", "PRIORITY", "NEEDS", "WAITED", "START", "REASON"},
	}
	if response.Total > 0 {
		l.EmptyMessage = fmt.Sprintf("no matching steps in the queue; other queued steps: %s", humanize.Count(int(response.Total)))
	}
	for _, g := range response.Gangs {
		run := strconv.FormatUint(g.Run, 10)
		step := g.Step
		reason := waitCauses[g.Cause]
		if g.Run == 0 {
			run, step = "-", g.Name
		}
		if wide || reason == "" {
			reason = g.Reason
		}
		l.Rows = append(l.Rows, []string{
			run, step, strconv.Itoa(int(g.Position)), output.OrDash(output.OneLine(g.Workflow)),
			output.OrDash(output.OneLine(g.Person)), output.OrDash(g.Team), workflow.PriorityName(g.Priority),
			describeNeeds(g), output.Duration(now.Sub(g.Since.AsTime())), describeStart(g, now), output.OneLine(reason),
		})
	}
	for _, g := range response.Turns {
		l.Rows = append(l.Rows, []string{
			strconv.FormatUint(g.Run, 10), "-", "-", output.OrDash(output.OneLine(g.Workflow)), output.OrDash(output.OneLine(g.Person)),
			output.OrDash(g.Team), workflow.PriorityName(g.Priority), "its turn", output.Duration(now.Sub(g.Since.AsTime())), "-", output.OneLine(g.Reason),
		})
	}
	return l
}

func describeNeeds(g *weirv1.QueuedGang) string {
	needs := strings.Replace(schedule.FromProto(g.Needs).String(), " and ", ", ", 1)
	if g.Processes > 1 {
		return fmt.Sprintf("%s in %d processes", needs, g.Processes)
	}
	return needs
}

func describeStart(g *weirv1.QueuedGang, now time.Time) string {
	if g.Expected == nil {
		return "-"
	}
	if remaining := g.Expected.AsTime().Sub(now); remaining >= time.Second {
		return "in " + output.Duration(remaining)
	}
	return "soon"
}

func newQueueWhyCommand() *cobra.Command {
	var opts whyOptions
	cmd := &cobra.Command{
		Use:   "why [RUN]",
		Short: "Explain why a run is queued and how to start it sooner",
		Long:  "Show the queue position of a run's steps, what they are waiting for, and how to start them\nsooner.\n\n" + cmdline.RunHelp,
		Example: `  weir queue why
  weir queue why 12`,
		Args: cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(opts.run),
	}
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type whyOptions struct{ format output.Format }

func (opts *whyOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	const maxSteps = 3
	response, err := client.ListQueue(ctx, &weirv1.ListQueueRequest{Run: cmdline.RunOrLast(args), Limit: maxSteps})
	if err != nil {
		return err
	}
	return opts.format.Write(cmd.OutOrStdout(), response, func(w io.Writer) error {
		if len(response.Gangs) == 0 {
			return printNotQueued(ctx, client, cmdline.RunOrLast(args), w)
		}
		for i, g := range response.Gangs {
			if i > 0 {
				fmt.Fprintln(w)
			}
			printWaitReason(w, g, response.Total, time.Now())
		}
		if omitted := int(response.Matching) - len(response.Gangs); omitted > 0 {
			fmt.Fprintf(w, "\nOther queued steps of this run: %s.\n", humanize.Count(omitted))
		}
		return nil
	})
}

func printWaitReason(w io.Writer, g *weirv1.QueuedGang, total uint32, now time.Time) {
	fmt.Fprintf(w, "%s is number %s of %s in the queue and has waited %s for %s.\n", g.Name, humanize.Count(int(g.Position)), humanize.Count(int(total)),
		output.Duration(now.Sub(g.Since.AsTime())), describeNeeds(g))
	start := "unknown"
	if g.Expected != nil {
		start = fmt.Sprintf("%s, at %s; sooner if other work finishes early", describeStart(g, now), g.Expected.AsTime().Local().Format(time.DateTime))
	}
	for _, part := range []struct {
		label string
		lines []string
	}{{"Reason", []string{g.Reason}}, {"Start", []string{start}}, {"Order", g.Grounds}, {"Advice", g.Advice}} {
		for _, line := range part.lines {
			fmt.Fprintf(w, "  %-7s %s\n", part.label, output.OneLine(line))
			part.label = ""
		}
	}
}

// printNotQueued prints the status of a run that has no queued step, and its latest preemptions.
func printNotQueued(ctx context.Context, client weirv1.ControlClient, name string, w io.Writer) error {
	found, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: name})
	if err != nil {
		return err
	}
	run := found.GetRun()
	explanation, err := client.ExplainRun(ctx, &weirv1.ExplainRunRequest{Run: run.GetId()})
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "Run %d has no step in the queue: %s\n", run.GetNumber(), output.OneLine(explanation.GetSentence()))
	const maxEvents = 5
	var preemptions []*weirv1.Event
	for _, event := range run.GetEvents() {
		if event.Kind == weirv1.EventKind_EVENT_KIND_PREEMPTED {
			preemptions = append(preemptions, event)
		}
	}
	for _, event := range preemptions[max(len(preemptions)-maxEvents, 0):] {
		fmt.Fprintf(w, "  %s: %s\n", output.Age(event.Time, time.Now()), output.OneLine(event.Message))
	}
	return nil
}

func newQueuePriorityCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "priority RUN low|normal|high",
		Short: "Change the priority of a run",
		Long: `Change the priority of a run and its child runs. Higher-priority work is scheduled first
and preempts lower-priority training jobs.`,
		Example: "  weir queue priority 12 high",
		Args:    cobra.ExactArgs(2),
		RunE:    setPriority,
	}
}

func setPriority(cmd *cobra.Command, args []string) error {
	priority, err := workflow.ParsePriority(args[1])
	if err != nil {
		return exitcode.Usagef("%v", err)
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.SetPriority(ctx, &weirv1.SetPriorityRequest{RequestId: cmdline.NewRequestID(), Run: args[0], Priority: priority})
		if err != nil {
			return err
		}
		capped := ""
		if response.Granted != priority {
			capped = ", the highest that the queue settings allow for its owner"
		}
		return output.Printf(cmd.OutOrStdout(), "run %d now has priority %s%s\n",
			response.GetRun().GetNumber(), workflow.PriorityName(response.Granted), capped)
	})
}

func newQueueSharesCommand() *cobra.Command {
	cmd := cmdline.NewList("shares", "Show fair-share usage, quotas and limits by team and user", cobra.NoArgs,
		func(ctx context.Context, client weirv1.ControlClient, _ []string) (output.List, error) {
			response, err := client.ShowShares(ctx, &weirv1.ShowSharesRequest{})
			return listShares(response.GetShares()), err
		})
	cmd.Long = `Show the fair-share usage of each team, followed by its users.

NOW and RECENT are dominant resource shares: the fraction of the cluster's CPU, memory or
GPUs in use, whichever is largest. RECENT is a moving average; the 'half_life' setting
controls its decay. SCORE is the mean of NOW and RECENT, divided by the weight. The team with
the lowest score is scheduled first. Within a team, the user with the lowest score is first.`
	cmd.Example = "  weir queue shares"
	return cmd
}

func listShares(shares []*weirv1.Share) output.List {
	l := output.List{
		Value: output.Messages(shares), EmptyMessage: "no recent usage; 'weir queue settings' shows weights, quotas and limits",
		Header: []string{"TEAM", "USER", "WEIGHT", "NOW", "RECENT", "SCORE", "WAITING", "IN USE", "QUOTA", "LIMIT"},
	}
	for _, s := range shares {
		used := &weirv1.Amount{}
		if u := s.Used; u.GetMemoryBytes() > 0 {
			used = u
			if u.GetGpus() == 0 {
				used = &weirv1.Amount{CpuMillis: u.CpuMillis, MemoryBytes: u.MemoryBytes, Steps: u.Steps}
			}
		}
		describe := func(a *weirv1.Amount) string { return output.OrDash(schedule.DescribeAmount(a)) }
		l.Rows = append(l.Rows, []string{
			s.Team, cmp.Or(output.OneLine(s.Person), "(all)"), humanize.ThreeDigits(s.Allowance.GetWeight()),
			fmt.Sprintf("%.0f %%", 100*s.Now), fmt.Sprintf("%.2f %%", 100*s.Lately),
			fmt.Sprintf("%.4f", s.Score), strconv.Itoa(int(s.Waiting)), describe(used), describe(s.Allowance.GetQuota()), describe(s.Allowance.GetLimit()),
		})
	}
	return l
}

func newQueueSettingsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "settings", Short: "Print the queue settings as YAML that 'weir queue set' accepts", Args: cobra.NoArgs,
		Example: "  weir queue settings > queue.yaml",
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
			response, err := client.ShowShares(ctx, &weirv1.ShowSharesRequest{})
			if err != nil {
				return err
			}
			_, err = io.WriteString(cmd.OutOrStdout(), formatQueueSettings(response.Settings))
			return err
		}),
	}
}

func newQueueSetCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "set FILE",
		Short: "Set fair-share weights, quotas and limits",
		Long: `Replace all queue settings with those in a YAML file; "-" reads standard input. The settings
apply to queued work immediately. Running work continues even if it exceeds a new limit.

  half_life: 7d     # past usage decays by half over this period
  max_wait: 1d      # after waiting this long, a user's next step is scheduled first,
                    # regardless of priority
  teams:
    vision: {weight: 2, quota: {gpus: 16, cpu: 128, memory: 1TiB}, limit: {gpus: 32}}
  people:
    "*": {limit: {cpu: 256, memory: 1TiB, steps: 100}, highest_priority: normal}
    ann: {highest_priority: high}

The 'people' section holds per-user settings, and "*" sets the defaults for every team or
user. 'highest_priority' caps the priority of a team's or user's runs. A quota is
guaranteed to its team; unused quota is lent to preemptible work.

In the output of 'weir queue settings', 'max_wait' is named 'patience'; both names are
accepted. To test settings on past jobs first, use 'weir queue simulate'.

With 'cross_team_preemption: restricted' (the default for new clusters), a run can preempt
other teams' lower-priority work only if 'highest_priority' is set for its team or user.
With 'cross_team_preemption: open', any run can do so. If the file omits this setting, its
value does not change.`,
		Example: `  weir queue settings > queue.yaml
  weir queue set queue.yaml`,
		Args: cobra.ExactArgs(1),
		RunE: setSettings,
	}
}

func setSettings(cmd *cobra.Command, args []string) error {
	settings, err := readQueueSettings(args[0])
	if err != nil {
		return err
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.SetQueueSettings(ctx, &weirv1.SetQueueSettingsRequest{RequestId: cmdline.NewRequestID(), Settings: settings})
		if err != nil {
			return err
		}
		output.Warnings(cmd.ErrOrStderr(), response.Warnings)
		return output.Println(cmd.OutOrStdout(), "updated the queue settings; 'weir queue shares' shows the current usage")
	})
}
