package runs

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/text/apijson"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
)

func newRunListCommand() *cobra.Command {
	var opts listOptions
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
	flags.StringVar(&opts.parent, "of", "", "list only the child runs of this `run`")
	flags.BoolVar(&opts.mine, "mine", false, "list only runs that you submitted")
	flags.BoolVar(&opts.children, "children", false, "also list child runs, such as the runs of a sweep")
	flags.StringVarP((*string)(&opts.format), "output", "o", "text", "output format: text, wide, name, json, yaml or csv")
	return cmd
}

type listOptions struct {
	columns  []string
	sort     string
	limit    int
	children bool
	mine     bool
	parent   string
	format   output.Format
}

func (opts *listOptions) run(cmd *cobra.Command, args []string) error {
	query, err := filter.Parse(strings.Join(args, " "))
	if err != nil {
		return exitcode.Usagef("filter: %w", err)
	}
	if opts.sort != "" {
		if query.Order, err = filter.ParseOrder(opts.sort); err != nil {
			return exitcode.Usagef("--sort: %w", err)
		}
	}
	if opts.mine {
		query.Conditions = append(query.Conditions, filter.Is(filter.User, login.User()))
	}
	request := &weirv1.ListRunsRequest{Summaries: true, Children: opts.children, Whole: opts.format == "json" || opts.format == "yaml"}
	fields := make([]filter.Field, len(opts.columns))
	for i, column := range opts.columns {
		if fields[i], err = filter.ParseField(column); err != nil {
			return exitcode.Usagef("--columns %s: %w", column, err)
		}
	}
	if !request.Whole && opts.format != "csv" { // A table needs few of the parameters. Without a column, the response has all.
		request.Columns = append([]string{filter.Number}, opts.columns...)
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		if opts.parent != "" {
			response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: opts.parent})
			if err != nil {
				return err
			}
			query.Conditions = append(query.Conditions, filter.HasPrefix(filter.Parent, response.GetRun().GetId()+"/"))
		}
		request.Filter = query.String()
		list, err := findRuns(ctx, client, request, opts.limit)
		if err != nil {
			return err
		}
		if opts.format == "csv" {
			return writeRunCSV(cmd.OutOrStdout(), list.runs, fields)
		}
		if err := listRuns(list, fields, time.Now()).Write(cmd.OutOrStdout(), opts.format); err != nil {
			return err
		}
		if omitted := int(list.total) - len(list.runs); omitted > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "… and %d more; use --limit 0 to list all, or add a filter (see --help)\n", omitted)
		}
		if list.hint != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), "note: "+list.hint)
		}
		return nil
	})
}

// runList is the result of a search for runs.
type runList struct {
	runs []*weirv1.RunSummary
	// full holds the complete runs, if they were requested.
	full  []*weirv1.Run
	total uint64
	hint  string
	// filtered reports whether the search had a filter.
	filtered bool
}

// findRuns fetches pages until it has limit runs, or all runs if limit is 0.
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
		list.runs = append(list.runs, response.GetSummaries()...)
		list.full = append(list.full, response.GetRuns()...)
		list.total, list.hint = response.GetTotal(), response.GetHint()
		request.PageToken = response.GetNextPageToken()
		if request.PageToken == "" || (limit > 0 && len(list.runs) >= limit) {
			return list, nil
		}
	}
}

// ActiveRuns returns the unfinished runs, up to 1000.
func ActiveRuns(ctx context.Context, client weirv1.ControlClient) ([]*weirv1.RunSummary, error) {
	list, err := findRuns(ctx, client, &weirv1.ListRunsRequest{Summaries: true}, 1000)
	return slices.DeleteFunc(list.runs, func(run *weirv1.RunSummary) bool { return run.GetEndedAt() != nil }), err
}

func listRuns(list runList, fields []filter.Field, now time.Time) output.List {
	l := output.List{
		Value: runValues(list), EmptyMessage: "no runs yet; start one with 'weir submit FILE'",
		Header: []string{"RUN", "WORKFLOW", "STATE", "STEPS", "TIME", "SUBMITTED"}, DefaultColumns: 6 + len(fields),
	}
	if list.filtered {
		l.EmptyMessage = "no runs match the filter"
	}
	severalTeams := slices.ContainsFunc(list.runs, func(run *weirv1.RunSummary) bool { return run.GetTeam() != list.runs[0].GetTeam() })
	if severalTeams {
		l.Header = append(l.Header, "TEAM")
		l.DefaultColumns = l.DefaultColumns + 1
	}
	for _, field := range fields {
		l.Header = append(l.Header, strings.ToUpper(field.Name[strings.LastIndexByte(field.Name, '.')+1:]))
	}
	l.Header = append(l.Header, "ID", "SPEC", "USER", "TAGS", "NOTE")
	for _, run := range list.runs {
		state := stateOf(run.GetState(), run.GetPruned()) + exactnessMark(run.GetNotExact())
		row := []string{
			strconv.FormatUint(run.GetNumber(), 10), titleOf(run), state, formatStepCount(run),
			output.Duration(Elapsed(run.GetStartedAt(), run.GetEndedAt(), now)), output.Age(run.GetSubmittedAt(), now),
		}
		if severalTeams {
			row = append(row, run.GetTeam())
		}
		for _, field := range fields {
			value := output.OneLine(fieldOf(run, field))
			if x, err := strconv.ParseFloat(value, 64); err == nil && field.Kind == filter.Metric {
				value = summary.FormatMetric(x)
			}
			row = append(row, value)
		}
		l.Rows = append(l.Rows, append(row, run.GetId(), output.ShortDigest(run.GetSpecSha256()),
			output.OneLine(run.GetUser()), formatTags(run.GetTags()), output.OneLine(run.GetNote())))
	}
	return l
}

// titleOf returns a run's workflow name, followed by its MLflow run name if it has one.
func titleOf(run *weirv1.RunSummary) string {
	if run.GetName() == "" {
		return humanize.Truncate(output.OneLine(run.GetWorkflow()), output.MaxTitle)
	}
	return humanize.Truncate(output.OneLine(run.GetWorkflow()), output.MaxTitle) + " / " + humanize.Truncate(output.OneLine(run.GetName()), output.MaxTitle)
}

func formatStepCount(run *weirv1.RunSummary) string {
	if run.GetSteps() == 0 { // an MLflow run
		return "-"
	}
	return fmt.Sprintf("%d/%d", run.GetStepsEnded(), run.GetSteps())
}

// runValues returns the JSON form of the complete runs, extended with the params and metrics of their summaries.
func runValues(list runList) []any {
	values := make([]any, len(list.full))
	for i, run := range list.full {
		value := apijson.Value(run).(map[string]any)
		if i < len(list.runs) {
			found := apijson.Value(list.runs[i]).(map[string]any)
			value["params"], value["metrics"] = found["params"], found["metrics"]
		}
		values[i] = value
	}
	return values
}

// fieldOf returns the value of a field of a run, or "".
func fieldOf(run *weirv1.RunSummary, field filter.Field) string {
	switch field.Kind {
	case filter.Metric:
		if name, ok := summary.Find(run.GetMetrics(), field.Name); ok {
			return strconv.FormatFloat(run.GetMetrics()[name], 'g', -1, 64)
		}
		return ""
	case filter.Param:
		name, _ := summary.FindParam(run, field.Name)
		return summary.Text(run.GetParams()[name])
	case filter.Tag:
		return run.GetTags()[field.Name]
	}
	return summary.Attribute(run, field.Name)
}

// writeRunCSV writes each run's attributes and the given fields. Without fields, it writes all params, metrics and
// tags.
func writeRunCSV(out io.Writer, runs []*weirv1.RunSummary, fields []filter.Field) error {
	attributes := []filter.Field{}
	for _, name := range filter.Attributes() {
		attributes = append(attributes, filter.Field{Kind: filter.Attribute, Name: name})
	}
	if len(fields) == 0 {
		fields = allFields(runs)
	}
	fields = append(attributes, fields...)
	header := make([]string, len(fields))
	for i, field := range fields {
		header[i] = strings.ReplaceAll(field.String(), "`", "")
	}
	// The column is last and optional, so that programs which read columns by position keep working.
	hasMarks := slices.ContainsFunc(runs, func(run *weirv1.RunSummary) bool { return run.GetNotExact() != "" })
	if hasMarks {
		header = append(header, "not_exact")
	}
	rows := [][]string{header}
	for _, run := range runs {
		var row []string
		for _, field := range fields {
			row = append(row, fieldOf(run, field))
		}
		if hasMarks {
			row = append(row, run.GetNotExact())
		}
		rows = append(rows, row)
	}
	return output.CSV(out, rows)
}

func allFields(runs []*weirv1.RunSummary) []filter.Field {
	found := make(map[filter.Field]bool)
	for _, run := range runs {
		for name := range run.GetParams() {
			found[filter.Field{Kind: filter.Param, Name: name}] = true
		}
		for name := range run.GetMetrics() {
			found[filter.Field{Kind: filter.Metric, Name: name}] = true
		}
		for name := range run.GetTags() {
			found[filter.Field{Kind: filter.Tag, Name: name}] = true
		}
	}
	return slices.SortedFunc(maps.Keys(found), func(a, b filter.Field) int { return strings.Compare(a.String(), b.String()) })
}
