package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runs/filter"
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/internal/apijson"
)

func newRunListCommand() *cobra.Command {
	var opts runListOptions
	cmd := &cobra.Command{
		Use:   "ls [FILTER]",
		Short: "List and search runs",
		Long: `List runs: active runs first, then the most recent. The search covers the entire run history.

FILTER is one or more conditions joined by "and". A condition tests metrics.NAME,
params.NAME, tags.NAME or an attribute with =, !=, <, <=, >, >=, like, ilike, in (...) or
is null. Params are the workflow's inputs and the settings of its steps. You can omit the
step name and other leading components: params.batch also matches params.train.batch.

Attributes: ` + strings.Join(filter.Attributes(), ", ") + ".",
		Example: `  weir run ls
  weir run ls "metrics.auc > 0.7 and tags.team = 'ads'" --sort "metrics.auc desc"
  weir run ls "workflow like 'clicks%' and started > '2026-03-01'" -c params.batch,metrics.auc
  weir run ls "state = 'failed'" --limit 0 -o csv > failed.csv`,
		Args: cobra.ArbitraryArgs,
		RunE: opts.run,
	}
	flags := cmd.Flags()
	flags.StringSliceVarP(&opts.columns, "columns", "c", nil, "extra columns, such as params.batch,metrics.auc")
	flags.StringVar(&opts.sort, "sort", "", `sort order, such as "metrics.auc desc"`)
	flags.IntVarP(&opts.limit, "limit", "n", 50, "maximum number of runs to list; 0 lists all")
	flags.StringVar(&opts.of, "of", "", "list only the child runs of this `run`")
	flags.BoolVar(&opts.mine, "mine", false, "list only runs that you submitted")
	flags.BoolVar(&opts.children, "children", false, "also list child runs, such as the runs of a sweep")
	flags.StringVarP((*string)(&opts.format), "output", "o", "text", "output format: text, wide, name, json, yaml or csv")
	return cmd
}

type runListOptions struct {
	columns  []string
	sort     string
	limit    int
	children bool
	mine     bool
	of       string
	format   outputFormat
}

func (opts *runListOptions) run(cmd *cobra.Command, args []string) error {
	wanted, err := filter.Parse(strings.Join(args, " "))
	if err != nil {
		return usageError("filter: %w", err)
	}
	if opts.sort != "" {
		if wanted.Order, err = filter.ParseOrder(opts.sort); err != nil {
			return usageError("--sort: %w", err)
		}
	}
	if opts.mine {
		wanted.Conditions = append(wanted.Conditions, filter.Is(filter.User, loginName()))
	}
	request := &weirv1.ListRunsRequest{Summaries: true, Children: opts.children, Whole: opts.format == "json" || opts.format == "yaml"}
	fields := make([]filter.Field, len(opts.columns))
	for i, column := range opts.columns {
		if fields[i], err = filter.ParseField(column); err != nil {
			return usageError("--columns %s: %w", column, err)
		}
	}
	return withCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		if opts.of != "" {
			response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: opts.of})
			if err != nil {
				return err
			}
			wanted.Conditions = append(wanted.Conditions, filter.Begins(filter.Parent, response.GetRun().GetId()+"/"))
		}
		request.Filter = wanted.String()
		list, err := findRuns(ctx, client, request, opts.limit)
		if err != nil {
			return err
		}
		if opts.format == "csv" {
			return writeRunCSV(cmd.OutOrStdout(), list.runs, fields)
		}
		if err := listRuns(list, fields, time.Now()).write(cmd.OutOrStdout(), opts.format); err != nil {
			return err
		}
		if more := int(list.total) - len(list.runs); more > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "… and %d more; use --limit 0 to list all, or add a filter (see --help)\n", more)
		}
		if list.hint != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), "note: "+list.hint)
		}
		return nil
	})
}

// runList is what a cluster has found.
type runList struct {
	runs []*weirv1.RunSummary
	// whole has the runs themselves, if they were asked for.
	whole []*weirv1.Run
	total uint64
	hint  string
	// filtered is whether some of the cluster's runs may have been left out.
	filtered bool
}

// findRuns asks for one page after the other until it has limit runs, or all if that is 0.
func findRuns(ctx context.Context, client weirv1.ControlClient, request *weirv1.ListRunsRequest, limit int) (list runList, err error) {
	list.filtered = request.Filter != ""
	for {
		if limit > 0 {
			request.Limit = uint32(limit - len(list.runs))
		}
		response, err := client.ListRuns(ctx, request)
		if err != nil {
			return list, err
		}
		if len(response.GetSummaries()) == 0 && len(response.GetRuns()) > 0 { // a coordinator of the first release
			if request.Filter != "" {
				return list, errors.New("the coordinators run an older release that cannot filter or sort runs; upgrade them")
			}
			for _, run := range response.GetRuns() {
				list.runs = append(list.runs, summary.Of(run))
			}
			list.whole = response.GetRuns()
			return list, nil
		}
		list.runs = append(list.runs, response.GetSummaries()...)
		list.whole = append(list.whole, response.GetRuns()...)
		list.total, list.hint = response.GetTotal(), response.GetHint()
		request.PageToken = response.GetNextPageToken()
		if request.PageToken == "" || limit > 0 && len(list.runs) >= limit {
			return list, nil
		}
	}
}

// goingRuns returns all runs that have not ended.
func goingRuns(ctx context.Context, client weirv1.ControlClient) ([]*weirv1.RunSummary, error) {
	list, err := findRuns(ctx, client, &weirv1.ListRunsRequest{Summaries: true}, 1000)
	return slices.DeleteFunc(list.runs, func(run *weirv1.RunSummary) bool { return run.GetEndedAt() != nil }), err
}

func listRuns(list runList, fields []filter.Field, now time.Time) listing {
	l := listing{
		value: runValues(list), empty: "no runs yet; start one with 'weir submit FILE'",
		head: []string{"RUN", "WORKFLOW", "STATE", "STEPS", "TIME", "SUBMITTED"}, narrow: 6 + len(fields),
	}
	if list.filtered {
		l.empty = "no runs match the filter"
	}
	severalTeams := slices.ContainsFunc(list.runs, func(run *weirv1.RunSummary) bool { return run.GetTeam() != list.runs[0].GetTeam() })
	if severalTeams {
		l.head, l.narrow = append(l.head, "TEAM"), l.narrow+1
	}
	for _, field := range fields {
		l.head = append(l.head, strings.ToUpper(field.Name[strings.LastIndexByte(field.Name, '.')+1:]))
	}
	l.head = append(l.head, "ID", "SPEC", "USER", "TAGS", "NOTE")
	for _, run := range list.runs {
		row := []string{
			strconv.FormatUint(run.GetNumber(), 10), titleOf(run), word(run.GetState()), stepsOf(run),
			formatDuration(span(run.GetStartedAt(), run.GetEndedAt(), now)), formatAge(run.GetSubmittedAt(), now),
		}
		if severalTeams {
			row = append(row, run.GetTeam())
		}
		for _, field := range fields {
			value := oneLine(fieldOf(run, field))
			if x, err := strconv.ParseFloat(value, 64); err == nil && field.Kind == filter.Metric {
				value = summary.Digits(x)
			}
			row = append(row, value)
		}
		l.rows = append(l.rows, append(row, run.GetId(), short(run.GetSpecSha256()), oneLine(run.GetUser()), tagText(run.GetTags()), oneLine(run.GetNote())))
	}
	return l
}

// maxTitle keeps names on the screen. Those of experiments may have 500 letters.
const maxTitle = 60

// titleOf returns the workflow of a run, and what its program calls it.
func titleOf(run interface {
	GetWorkflow() string
	GetName() string
},
) string {
	if run.GetName() == "" {
		return cut(oneLine(run.GetWorkflow()), maxTitle)
	}
	return cut(oneLine(run.GetWorkflow()), maxTitle) + " / " + cut(oneLine(run.GetName()), maxTitle)
}

func stepsOf(run *weirv1.RunSummary) string {
	if run.GetSteps() == 0 { // A program logs it.
		return "-"
	}
	return fmt.Sprintf("%d/%d", run.GetStepsEnded(), run.GetSteps())
}

// runValues are runs as programs read them: all that there is, and params and metrics by name.
func runValues(list runList) []any {
	values := make([]any, len(list.whole))
	for i, run := range list.whole {
		value := apijson.Value(run).(map[string]any)
		if i < len(list.runs) {
			found := apijson.Value(list.runs[i]).(map[string]any)
			value["params"], value["metrics"] = found["params"], found["metrics"]
		}
		values[i] = value
	}
	return values
}

// fieldOf returns what a run has in a column, or "".
func fieldOf(run *weirv1.RunSummary, field filter.Field) string {
	switch field.Kind {
	case filter.Metric:
		if name, ok := summary.Find(run.GetMetrics(), field.Name); ok {
			return strconv.FormatFloat(run.GetMetrics()[name], 'g', -1, 64)
		}
		return ""
	case filter.Param:
		name, _ := summary.Find(run.GetParams(), field.Name)
		return summary.Text(run.GetParams()[name])
	case filter.Tag:
		return run.GetTags()[field.Name]
	}
	return summary.Attribute(run, field.Name)
}
