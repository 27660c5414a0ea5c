package runs

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/registry"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/workflow"
)

// NewScheduleCommand returns the command 'weir schedule'.
func NewScheduleCommand() *cobra.Command {
	list := func(ctx context.Context, client weirv1.ControlClient, args []string) (output.List, error) {
		response, err := client.ListSchedules(ctx, &weirv1.ListSchedulesRequest{Name: cmdline.OptionalArg(args)})
		if err == nil && len(args) > 0 && len(response.GetSchedules()) == 0 {
			return output.List{}, errNoSchedule(args[0])
		}
		return listSchedules(response.GetSchedules(), time.Now()), err
	}
	cmd := cmdline.NewGroup("schedule", "Run workflows on a cron schedule or on events",
		newScheduleAddCommand(),
		cmdline.WithExamples(cmdline.NewList("ls [NAME]", "List schedules with their next and last run times", cobra.MaximumNArgs(1), list),
			"weir schedule ls", "weir schedule ls nightly -o wide"),
		newScheduleRunsCommand(), newBackfillCommand(),
		newScheduleChangeCommand("pause", "Pause a schedule; its triggers are skipped, unless it catches up",
			"is paused", weirv1.ScheduleAction_SCHEDULE_ACTION_PAUSE),
		newScheduleChangeCommand("resume", "Resume a paused schedule", "is active again", weirv1.ScheduleAction_SCHEDULE_ACTION_RESUME),
		newScheduleChangeCommand("trigger", "Start a scheduled workflow now", "was triggered", weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER),
		newScheduleChangeCommand("take-over", "Take ownership of a schedule, and reactivate it if it is suspended",
			"now runs as you", weirv1.ScheduleAction_SCHEDULE_ACTION_TAKE_OVER),
		newScheduleChangeCommand("rm", "Remove a schedule, keeping its runs", "was removed", weirv1.ScheduleAction_SCHEDULE_ACTION_REMOVE))
	cmd.Long = `Run workflows automatically. A workflow's 'start' field lists its triggers: a cron
expression, a new dataset or model version, or a successful run of another workflow.

  start: [{cron: "0 3 * * *", zone: Europe/Zurich}]   every day at 03:00
  start: [{data: clicks}]                             on a new version of the dataset
  start: [{model: clicks@champion}]                   when the alias moves
  start: [{run: train-clicks}]                        when that workflow succeeds

If daylight saving time moves the clocks from 02:00 to 03:00, a run that is due at
02:30 starts at 03:00. If a time occurs twice, the schedule fires once. If several
scheduled runs are missed while the coordinators are down, only the most recent one
starts, unless the workflow sets 'catch_up'. 'weir schedule runs' lists dropped triggers.

A run reads its scheduled time as ${run.time} or ${run.date}, and its data interval as
${run.interval_start} and ${run.interval_end}. 'weir schedule backfill' runs past times.

A run never triggers its own schedule. If the workflow cannot start (for example, because a
model or secret is missing), Weir records a failed run and executes any steps that have
'when: failed'.

A schedule runs as the user who added it. If that user is removed, or loses the role that
the workflow needs, the schedule is suspended until a team member takes it over.`
	return cmd
}

func newScheduleAddCommand() *cobra.Command {
	var opts scheduleAddOptions
	cmd := &cobra.Command{
		Use:   "add FILE",
		Short: "Schedule a workflow with the triggers in its 'start' field",
		Long: `Store a workflow and run it whenever a trigger in its 'start' field fires. An existing
schedule with the same name is replaced.

The workflow and its code are stored now. Each run reads the files that its file inputs
have at that time, so the cluster must be able to read them in place: in a bucket, or on
a file system that the coordinators and nodes share. Any other file input is refused,
unless --fixed names it. Every run then gets the files that the input has now.`,
		Example: "  weir schedule add nightly.yaml -p epochs=3\n  weir schedule add nightly.yaml --fixed countries",
		Args:    cobra.ExactArgs(1),
		RunE:    opts.run,
	}
	cmdline.AddParameterFlag(cmd, &opts.parameters)
	cmd.Flags().StringArrayVar(&opts.fixed, "fixed", nil, "file `input` that keeps the files that it has now (repeatable)")
	return cmd
}

type scheduleAddOptions struct{ parameters, fixed []string }

func (opts *scheduleAddOptions) run(cmd *cobra.Command, args []string) error {
	submission, err := cmdline.PrepareWorkflow(cmd.Context(), args[0], opts.parameters)
	if err != nil {
		return err
	}
	output.Warnings(cmd.ErrOrStderr(), submission.Warnings())
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		if err := submission.Store(ctx, client, transfer.UploadProgress()); err != nil {
			return err
		}
		request := &weirv1.PutScheduleRequest{RequestId: cmdline.NewRequestID(), Run: submission.Request, FixedInputs: opts.fixed}
		response, err := client.PutSchedule(ctx, request)
		if err != nil {
			return err
		}
		output.Warnings(cmd.ErrOrStderr(), response.GetWarnings())
		s, verb := response.GetSchedule(), "is scheduled"
		if response.GetReplaced() {
			verb = "replaces its previous schedule"
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s %s: %s\n", s.GetName(), verb, strings.Join(workflow.DescribeStarts(s.GetStarts()), "; "))
		if err == nil && s.GetNext() != nil {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "  next     %s\n", formatNext(s, time.Now()))
		}
		if err == nil && len(s.GetLiveInputs()) > 0 {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "  inputs   %s: listed again for each run\n", strings.Join(s.GetLiveInputs(), ", "))
		}
		if err == nil && len(s.GetFixedInputs()) > 0 {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "  fixed    %s: the same files in every run\n", strings.Join(s.GetFixedInputs(), ", "))
		}
		if t := response.GetTransition(); err == nil && t != nil {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "  interval %s to %s, which joins the old times to the new ones\n", t.IntervalStart, t.IntervalEnd)
		}
		if err == nil {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "  run now  weir schedule trigger %s\n", s.GetName())
		}
		if err != nil {
			return err
		}
		notes, err := missingTriggerSources(ctx, client, s.GetStarts())
		for _, note := range notes {
			fmt.Fprintf(cmd.OutOrStdout(), "  note     %s\n", note)
		}
		return err
	})
}

// missingTriggerSources returns a note for each trigger whose dataset, model, alias or workflow does not exist yet. It
// may be created later, but if the name is misspelled, the schedule never fires.
func missingTriggerSources(ctx context.Context, client weirv1.ControlClient, starts []*weirv1.Start) (notes []string, err error) {
	for _, start := range starts {
		for _, source := range []struct {
			kind registry.Kind
			text string
		}{{registry.Datasets, start.GetData()}, {registry.Models, start.GetModel()}} {
			if source.text == "" {
				continue
			}
			base, alias, _ := strings.Cut(source.text, "@")
			numbers, aliases, err := source.kind.Versions(ctx, client, base)
			switch {
			case err != nil:
				return notes, err
			case len(numbers) == 0:
				notes = append(notes, fmt.Sprintf("%s %s does not exist yet (see 'weir %s ls')", source.kind.Noun, base, source.kind.Name))
			case alias != "" && alias != workflow.Latest && aliases[alias] == 0:
				notes = append(notes, fmt.Sprintf("%s %s has no alias %s yet", source.kind.Noun, base, alias))
			}
		}
		if start.GetRun() != "" {
			response, err := client.ListRuns(ctx, &weirv1.ListRunsRequest{Summaries: true, Filter: fmt.Sprintf("workflow = '%s'", start.GetRun()), Limit: 1})
			if err != nil {
				return notes, err
			}
			if len(response.GetSummaries()) == 0 {
				notes = append(notes, fmt.Sprintf("workflow %s has not run yet", start.GetRun()))
			}
		}
	}
	return notes, nil
}

func newScheduleChangeCommand(verb, short, done string, action weirv1.ScheduleAction) *cobra.Command {
	var logicalTime string
	isTrigger := action == weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER
	cmd := &cobra.Command{
		Use: verb + " NAME", Short: short, Args: cobra.ExactArgs(1),
		Example: "  weir schedule " + verb + " nightly",
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			var before *weirv1.Schedule
			if isTrigger {
				before = findSchedule(ctx, client, args[0])
			}
			request := &weirv1.ChangeScheduleRequest{RequestId: cmdline.NewRequestID(), Name: args[0], Action: action, Time: logicalTime}
			if _, err := client.ChangeSchedule(ctx, request); err != nil {
				return err
			}
			var detail string
			if isTrigger {
				detail = describeTriggered(ctx, client, args[0], before)
			}
			return output.Printf(cmd.OutOrStdout(), "%s %s%s\n", args[0], done, detail)
		}),
	}
	if isTrigger {
		cmd.Flags().StringVar(&logicalTime, "time", "", "logical time of the run: a `date` or time in the schedule's zone (default: now)")
		cmd.Example += "\n  weir schedule trigger nightly --time 2026-03-01"
	}
	return cmd
}

// formatNext formats the next firing of a schedule in local time.
func formatNext(s *weirv1.Schedule, now time.Time) string {
	next := s.GetNext().AsTime()
	switch {
	case s.GetSuspended() != "":
		return "suspended"
	case s.GetPaused():
		return "paused"
	case s.GetNext() == nil:
		return "-"
	default:
		return fmt.Sprintf("%s, in %s", next.Local().Format("Mon 2 Jan 15:04 MST"), output.Duration(next.Sub(now)))
	}
}

func listSchedules(schedules []*weirv1.Schedule, now time.Time) output.List {
	l := output.List{
		Value: output.Messages(schedules), EmptyMessage: "no schedules; create one with 'weir schedule add FILE'",
		Header:         []string{"SCHEDULE", "STARTS", "NEXT", "LAST RUN", "WAITING", "FIXED INPUTS", "PROBLEM", "DROPPED", "OVERLAP", "ADDED", "OWNER", "BACKFILL"},
		DefaultColumns: 7,
	}
	for _, s := range schedules {
		last := "-"
		if s.GetRunNumber() > 0 {
			last = fmt.Sprintf("%d, %s", s.GetRunNumber(), output.Age(s.GetRunAt(), now))
			if s.GetRunState() != weirv1.RunState_RUN_STATE_UNSPECIFIED {
				last = fmt.Sprintf("%d %s, %s", s.GetRunNumber(), output.Enum(s.GetRunState()), output.Age(s.GetRunAt(), now))
			}
		}
		backfill := "-"
		if s.GetBackfill() != nil {
			backfill = describeBackfill(s.Backfill)
		}
		problem, _, _ := strings.Cut(s.GetProblem(), "\n")
		l.Rows = append(l.Rows, []string{
			s.GetName(), strings.Join(workflow.DescribeStarts(s.GetStarts()), "; "),
			formatNext(s, now), last, strconv.Itoa(len(s.GetWaiting())), output.OrDash(strings.Join(s.GetFixedInputs(), ", ")), output.OrDash(problem),
			strconv.FormatUint(s.GetDropped(), 10), s.GetOverlap(), output.Age(s.GetCreatedAt(), now), output.OrDash(s.GetUser()), backfill,
		})
	}
	return l
}
