package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

func newScheduleCommand() *cobra.Command {
	list := func(ctx context.Context, client weirv1.ControlClient, args []string) (listing, error) {
		response, err := client.ListSchedules(ctx, &weirv1.ListSchedulesRequest{Name: optional(args)})
		if err == nil && len(args) > 0 && len(response.GetSchedules()) == 0 {
			return listing{}, usageError("schedule %q not found; list schedules with 'weir schedule ls'", args[0])
		}
		return listSchedules(response.GetSchedules(), time.Now()), err
	}
	cmd := newGroupCommand("schedule", "Run workflows on a cron schedule or on events",
		newScheduleAddCommand(),
		addExamples(newListCommand("ls [NAME]", "List schedules with their next and last run times", cobra.MaximumNArgs(1), list),
			"weir schedule ls", "weir schedule ls nightly -o wide"),
		newScheduleChangeCommand("pause", "Pause a schedule; triggers that fire while it is paused are skipped", "is paused", weirv1.ScheduleAction_SCHEDULE_ACTION_PAUSE),
		newScheduleChangeCommand("resume", "Resume a paused schedule", "is active again", weirv1.ScheduleAction_SCHEDULE_ACTION_RESUME),
		newScheduleChangeCommand("trigger", "Start a scheduled workflow now", "was triggered", weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER),
		newScheduleChangeCommand("take-over", "Take ownership of a schedule, and reactivate it if it is suspended", "now runs as you", weirv1.ScheduleAction_SCHEDULE_ACTION_TAKE_OVER),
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
starts.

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

The workflow's files are uploaded now and are not read again. For data that changes,
register a dataset with 'weir data add' and refer to it by name.`,
		Example: "  weir schedule add nightly.yaml -p epochs=3",
		Args:    cobra.ExactArgs(1),
		RunE:    opts.run,
	}
	addParameterFlag(cmd, &opts.parameters)
	return cmd
}

type scheduleAddOptions struct{ parameters []string }

func (opts *scheduleAddOptions) run(cmd *cobra.Command, args []string) error {
	submission, err := prepare(cmd.Context(), args[0], opts.parameters)
	if err != nil {
		return err
	}
	warn(cmd.ErrOrStderr(), submission)
	return withCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		if err := submission.Store(ctx, client, tellUpload()); err != nil {
			return err
		}
		response, err := client.PutSchedule(ctx, &weirv1.PutScheduleRequest{RequestId: newRequestID(), Run: submission.Request})
		if err != nil {
			return err
		}
		s, verb := response.GetSchedule(), "is scheduled"
		if response.GetReplaced() {
			verb = "replaces its previous schedule"
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s %s: %s\n", s.GetName(), verb, strings.Join(workflow.DescribeStarts(s.GetStarts()), "; "))
		if err == nil && s.GetNext() != nil {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "  next     %s\n", formatNext(s, time.Now()))
		}
		if err == nil {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "  run now  weir schedule trigger %s\n", s.GetName())
		}
		if err != nil {
			return err
		}
		notes, err := awaitedInVain(ctx, client, s.GetStarts())
		for _, note := range notes {
			fmt.Fprintf(cmd.OutOrStdout(), "  note     %s\n", note)
		}
		return err
	})
}

// awaitedInVain says what there is not yet of that for which a workflow starts. It may come, or be misspelt: then nothing would ever start.
func awaitedInVain(ctx context.Context, client weirv1.ControlClient, starts []*weirv1.Start) (notes []string, err error) {
	for _, start := range starts {
		for _, awaited := range []struct {
			of   named
			text string
		}{{namedData, start.GetData()}, {namedModels, start.GetModel()}} {
			if awaited.text == "" {
				continue
			}
			base, alias, _ := strings.Cut(awaited.text, "@")
			numbers, aliases, err := awaited.of.numbers(ctx, client, base)
			switch {
			case err != nil:
				return notes, err
			case len(numbers) == 0:
				notes = append(notes, fmt.Sprintf("%s %s does not exist yet (see 'weir %s ls')", awaited.of.noun, base, awaited.of.kind))
			case alias != "" && alias != workflow.Latest && aliases[alias] == 0:
				notes = append(notes, fmt.Sprintf("%s %s has no alias %s yet", awaited.of.noun, base, alias))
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
	return &cobra.Command{
		Use: verb + " NAME", Short: short, Args: cobra.ExactArgs(1),
		Example: "  weir schedule " + verb + " nightly",
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			_, err := client.ChangeSchedule(ctx, &weirv1.ChangeScheduleRequest{RequestId: newRequestID(), Name: args[0], Action: action})
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s %s\n", args[0], done)
			return err
		}),
	}
}

// formatNext says when a workflow starts next, on the clock of whoever asks.
func formatNext(s *weirv1.Schedule, now time.Time) string {
	switch next := s.GetNext().AsTime(); {
	case s.GetSuspended() != "":
		return "suspended"
	case s.GetPaused():
		return "paused"
	case s.GetNext() == nil:
		return "-"
	default:
		return fmt.Sprintf("%s, in %s", next.Local().Format("Mon 2 Jan 15:04"), formatDuration(next.Sub(now)))
	}
}

func listSchedules(schedules []*weirv1.Schedule, now time.Time) listing {
	l := listing{
		value: messages(schedules), empty: "no schedules; create one with 'weir schedule add FILE'",
		head: []string{"SCHEDULE", "STARTS", "NEXT", "LAST RUN", "WAITING", "PROBLEM", "DROPPED", "OVERLAP", "ADDED", "OWNER"}, narrow: 6,
	}
	for _, s := range schedules {
		last := "-"
		if s.GetRunNumber() > 0 {
			last = fmt.Sprintf("%d, %s", s.GetRunNumber(), formatAge(s.GetRunAt(), now))
			if s.GetRunState() != weirv1.RunState_RUN_STATE_UNSPECIFIED {
				last = fmt.Sprintf("%d %s, %s", s.GetRunNumber(), word(s.GetRunState()), formatAge(s.GetRunAt(), now))
			}
		}
		problem, _, _ := strings.Cut(s.GetProblem(), "\n")
		l.rows = append(l.rows, []string{
			s.GetName(), strings.Join(workflow.DescribeStarts(s.GetStarts()), "; "), formatNext(s, now), last, strconv.Itoa(len(s.GetWaiting())), orDash(problem),
			strconv.FormatUint(s.GetDropped(), 10), s.GetOverlap(), formatAge(s.GetCreatedAt(), now), orDash(s.GetUser()),
		})
	}
	return l
}
