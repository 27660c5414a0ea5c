package serving

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/notify"
)

// NewDeploymentCommand returns the command 'weir deployment'.
func NewDeploymentCommand() *cobra.Command {
	list := func(ctx context.Context, client weirv1.ControlClient, _ []string) (output.List, error) {
		deployments, err := listAllDeployments(ctx, client, new(weirv1.ListDeploymentsRequest))
		return ListDeployments(deployments), err
	}
	cmd := cmdline.NewGroup("deployment", "Inspect, scale, promote and roll back deployments",
		cmdline.WithExamples(cmdline.NewList("ls", "List deployments", cobra.NoArgs, list), "weir deployment ls", "weir deployment ls -o json"),
		newDeploymentShowCommand(),
		newDeploymentLogsCommand(),
		newDeploymentRequestsCommand(),
		cmdline.WithExamples(newDeploymentChangeCommand("promote DEPLOYMENT", "Promote the candidate to serve all requests",
			`Complete a rollout: the candidate replaces the current version without failed requests.
If the deployment was created from an alias such as digits@champion, the alias moves to
the new version.`, weirv1.DeploymentAction_DEPLOYMENT_ACTION_PROMOTE), "weir deployment promote digits"),
		cmdline.WithExamples(newDeploymentChangeCommand("rollback DEPLOYMENT", "Abort a rollout, or roll back to the previous version",
			`During a rollout, remove the candidate and send all requests to the current version.
Otherwise, replace the current version with the one that served before it.

The deployment rejects that version, and the aliases that its run has set return. A warm
start that would continue it, or lose its records, stops until you keep or drop them.`, weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK),
			"weir deployment rollback digits", "weir deployment rollback digits --reason 'latency regression'", "weir deployment rollback clicks --drop-data"),
		newDataChoiceCommand("keep-data", "Let warm starts continue a version that was rolled back",
			`Keep what the rolled-back versions of a deployment have learned. The next warm start
continues the newest of them, and its result can be deployed.`, weirv1.DataChoice_DATA_CHOICE_KEEP),
		newDataChoiceCommand("drop-data", "Let warm starts continue without the records of a version that was rolled back",
			`Drop the records that only the rolled-back versions of a deployment have learned. The next
warm start continues the version before them, and skips those records from then on.`, weirv1.DataChoice_DATA_CHOICE_DROP),
		cmdline.WithExamples(newDeploymentChangeCommand("traffic DEPLOYMENT SHARE", "Set the candidate's share of the traffic",
			"Set the fraction of requests that the candidate receives during a rollout. SHARE is\ngreater than 0 and less than 1, such as 0.25 or 25%.",
			weirv1.DeploymentAction_DEPLOYMENT_ACTION_TRAFFIC), "weir deployment traffic digits 25%"),
		cmdline.WithExamples(newDeploymentChangeCommand("scale DEPLOYMENT REPLICAS", "Set the number of replicas or the autoscaling range",
			`Set the number of replicas. A replica is a serving process that keeps the model in memory.

REPLICAS is a number such as 2, or an autoscaling range such as 1..8. With 0 (scale to
zero), the model is loaded when a request arrives.`, weirv1.DeploymentAction_DEPLOYMENT_ACTION_SCALE),
			"weir deployment scale digits 2", "weir deployment scale digits 1..8"),
		&cobra.Command{
			Use: "rm DEPLOYMENT...", Short: "Remove deployments, keeping their models in the registry", Args: cobra.MinimumNArgs(1),
			Example: "  weir deployment rm digits",
			RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
				return removeDeployments(ctx, client, cmd.OutOrStdout(), args)
			}),
		})
	return cmd
}

// removeDeployments removes the named deployments. It continues after a failure and returns all errors.
func removeDeployments(ctx context.Context, client weirv1.ControlClient, out io.Writer, names []string) error {
	var problems []error
	for _, name := range names {
		if _, err := client.DeleteDeployment(ctx, &weirv1.DeleteDeploymentRequest{RequestId: cmdline.NewRequestID(), Name: name}); err != nil {
			problems = append(problems, exitcode.FromRPC(err))
			if ctx.Err() != nil {
				break
			}
			continue
		}
		if _, err := fmt.Fprintf(out, "stopping deployment %s\n", name); err != nil {
			return err
		}
	}
	err := errors.Join(problems...)
	if exit := (exitcode.Error{}); errors.As(err, &exit) {
		return exitcode.Wrap(exit.Code, errors.New(err.Error())) // all messages, with the first error's exit code
	}
	return err
}

// listAllDeployments returns all pages of the deployments that match a request.
func listAllDeployments(ctx context.Context, client weirv1.ControlClient, request *weirv1.ListDeploymentsRequest) (all []*weirv1.Deployment, err error) {
	for {
		response, err := client.ListDeployments(ctx, request)
		if err != nil {
			return nil, err
		}
		all = append(all, response.GetDeployments()...)
		if len(response.GetDeployments()) == 0 || uint64(len(all)) >= response.GetTotal() {
			return all, nil
		}
		request.After = all[len(all)-1].GetName()
	}
}

func newDeploymentShowCommand() *cobra.Command {
	var format output.Format
	cmd := &cobra.Command{
		Use: "show DEPLOYMENT", Short: "Show a deployment's status, latency, live accuracy, drift and history", Args: cobra.ExactArgs(1),
		Example: `  weir deployment show digits
  weir deployment show digits -o json`,
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			response, err := client.ShowDeployment(ctx, &weirv1.ShowDeploymentRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return format.Write(cmd.OutOrStdout(), response, func(w io.Writer) error {
				records, _ := client.ShowRecords(ctx, &weirv1.ShowRecordsRequest{Name: args[0]}) // optional: on error, the section is omitted
				return printDeployment(w, response, records, time.Now())
			})
		}),
	}
	output.AddFlag(cmd, &format)
	return cmd
}

// printDeployment prints a deployment's summary, followed by its metrics, replicas and history.
func printDeployment(w io.Writer, status *weirv1.ShowDeploymentResponse, records *weirv1.ShowRecordsResponse, now time.Time) error {
	d := status.GetDeployment()
	fmt.Fprintln(w, status.GetSummary())
	if problem := d.GetGatewayProblem(); problem != "" {
		fmt.Fprintln(w, "warning:", problem)
	}
	if status.GetVerdict() != "" {
		fmt.Fprintln(w, status.GetVerdict())
	}
	if checks := status.GetTrial().GetChecks(); checks != "" {
		fmt.Fprintln(w, checks)
	}
	rows := [][]string{{"VERSION", "TRAFFIC", "REQUESTS/S", "FAILED", "REFUSED", "P50", "P99", "REJECTED (4XX)"}}
	for _, v := range status.GetVersions() {
		traffic := formatPercent(v.GetShare())
		if v.GetShadow() {
			traffic = "shadow " + traffic
		}
		row := []string{fmt.Sprintf("%s@%d", v.GetModel(), v.GetVersion()), traffic, "-", "-", "-", "-", "-", "-"}
		if v.GetRequests() > 0 {
			row = append(row[:2], humanize.ThreeDigits(v.GetRequestsPerSecond()), formatPercent(v.GetFailed()), formatPercent(v.GetRefused()),
				formatMilliseconds(v.GetMedianSeconds()), formatMilliseconds(v.GetP99Seconds()), formatPercent(v.GetRejected()))
		}
		rows = append(rows, row)
	}
	if len(rows) > 1 {
		fmt.Fprintln(w)
		if err := output.Table(w, rows); err != nil {
			return err
		}
	}
	for _, v := range status.GetVersions() {
		if r := v.GetTopRejection(); r != nil {
			fmt.Fprintf(w, "Most frequent 4xx of %s@%d: %d %s (%s)\n",
				v.GetModel(), v.GetVersion(), r.GetStatus(), output.OneLine(r.GetMessage()), humanize.Amount(int(r.GetRequests()), "request"))
		}
	}
	if err := printFeedback(w, status.GetFeedback()); err != nil {
		return err
	}
	printLabels(w, d.GetName(), status.GetLabels())
	if err := printRecords(w, records); err != nil {
		return err
	}
	fmt.Fprintf(w, "\nreplicas  %s\n", describeReplicas(d))
	if d.GetImage() != "" {
		fmt.Fprintf(w, "image     %s\n", d.GetImage())
	}
	if d.GetShards() > 0 {
		fmt.Fprintf(w, "shards    %d per replica\n", d.GetShards())
	}
	printProcesses(w, d)
	if share := d.GetSettings().GetLog(); share > 0 {
		fmt.Fprintf(w, "log       %s of requests\n", formatPercent(share))
	}
	if columns := d.GetSettings().GetKeepColumns(); len(columns) > 0 {
		fmt.Fprintf(w, "keep      %s\n", output.OneLine(strings.Join(columns, ", ")))
	}
	if settings := d.GetSettings().GetDrift(); settings != nil {
		fmt.Fprintf(w, "drift     %s\n", output.OneLine(workflow.DescribeDrift(settings)))
	}
	if subscriptions := d.GetSettings().GetNotify(); len(subscriptions) > 0 {
		fmt.Fprintf(w, "notify    %s\n", notify.Describe(subscriptions))
	}
	if alias := d.GetSettings().GetFollow(); alias != "" {
		fmt.Fprintf(w, "follows   %s@%s (redeployed whenever the alias moves)\n", d.GetModel(), alias)
	}
	urls := baseURLs(d)
	for _, url := range urls {
		fmt.Fprintf(w, "address   %s/v2/models/%s/infer\n", url, d.GetName())
	}
	if len(urls) > 0 {
		base := urls[0] + "/v2/models/" + d.GetName()
		fmt.Fprintf(w, "json      %[1]s/predict\ndocs      %[1]s/docs\n", base)
	}
	if len(d.GetNotes()) == 0 {
		return nil
	}
	history := [][]string{{"WHEN", "VERSION", "EVENT", "BY", ""}}
	for _, note := range slices.Backward(d.GetNotes()) {
		var by []string
		if note.GetUser() != "" {
			by = append(by, note.GetUser())
		}
		if note.GetRun() != 0 {
			by = append(by, fmt.Sprintf("run %d", note.GetRun()))
		}
		history = append(history, []string{
			output.Age(note.GetTime(), now), fmt.Sprintf("%s@%d", note.GetModel(), note.GetVersion()),
			note.GetWhat(), output.Join(by), output.OneLine(note.GetText()),
		})
	}
	fmt.Fprintln(w)
	return output.Table(w, history)
}

// maxShownProcesses limits the serving processes in text output. JSON output has all of them.
const maxShownProcesses = 8

// printProcesses lists a deployment's serving processes, and whether each has loaded the current version.
func printProcesses(w io.Writer, d *weirv1.Deployment) {
	for i, task := range d.GetTasks() {
		if i == maxShownProcesses {
			fmt.Fprintf(w, "          and %d more\n", len(d.GetTasks())-i)
			return
		}
		state := "is loading the model"
		if i < len(d.GetReadyVersions()) && d.GetReadyVersions()[i] == d.GetVersion() {
			state = "is ready"
		}
		if shards := d.GetShards(); shards > 0 {
			state += fmt.Sprintf(" (shard %d)", task.GetIndex()%shards)
		}
		fmt.Fprintf(w, "process   %d on %s %s\n", task.GetPid(), task.GetNode(), state)
	}
}

func formatPercent(share float64) string { return humanize.ThreeDigits(share*100) + " %" }

func formatMilliseconds(seconds float64) string { return humanize.ThreeDigits(seconds*1000) + " ms" }

func newDeploymentChangeCommand(use, short, long string, action weirv1.DeploymentAction) *cobra.Command {
	opts := deploymentChangeOptions{action: action}
	cmd := &cobra.Command{
		Use: use, Short: short, Long: long, Args: cobra.ExactArgs(len(strings.Fields(use)) - 1),
		RunE: opts.run,
	}
	if opts.action != weirv1.DeploymentAction_DEPLOYMENT_ACTION_SCALE {
		cmd.Flags().StringVar(&opts.reason, "reason", "", "reason to record in the deployment's history")
	}
	if opts.action == weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK {
		cmd.Flags().BoolVar(&opts.keepData, "keep-data", false, "let warm starts continue the version, as 'weir deployment keep-data' does")
		cmd.Flags().BoolVar(&opts.dropData, "drop-data", false, "let warm starts continue without its records, as 'weir deployment drop-data' does")
		cmd.MarkFlagsMutuallyExclusive("keep-data", "drop-data")
	}
	return cmd
}

// newDataChoiceCommand returns a command that decides about the records of rejected versions.
func newDataChoiceCommand(name, short, long string, choice weirv1.DataChoice) *cobra.Command {
	return &cobra.Command{
		Use: name + " DEPLOYMENT", Short: short, Long: long, Args: cobra.ExactArgs(1), Example: "  weir deployment " + name + " clicks",
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			_, err := client.ChangeDeployment(ctx, &weirv1.ChangeDeploymentRequest{
				RequestId: cmdline.NewRequestID(), Name: args[0], Action: weirv1.DeploymentAction_DEPLOYMENT_ACTION_CHOOSE_DATA, Data: choice,
			})
			if err != nil {
				return err
			}
			return output.Printf(cmd.OutOrStdout(), "later warm starts %s the records of what %s has rolled back; "+
				"resume a run that has stopped with 'weir run retry RUN'\n", output.Enum(choice), args[0])
		}),
	}
}

type deploymentChangeOptions struct {
	action weirv1.DeploymentAction
	reason string

	keepData, dropData bool
}

func (opts *deploymentChangeOptions) run(cmd *cobra.Command, args []string) error {
	request := &weirv1.ChangeDeploymentRequest{RequestId: cmdline.NewRequestID(), Name: args[0], Action: opts.action, Reason: opts.reason}
	if opts.keepData {
		request.Data = weirv1.DataChoice_DATA_CHOICE_KEEP
	} else if opts.dropData {
		request.Data = weirv1.DataChoice_DATA_CHOICE_DROP
	}
	switch opts.action {
	case weirv1.DeploymentAction_DEPLOYMENT_ACTION_SCALE:
		request.Replicas = args[1]
	case weirv1.DeploymentAction_DEPLOYMENT_ACTION_TRAFFIC:
		share, err := parseFraction(args[1])
		if err != nil {
			return err
		}
		request.Share = share
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		return changeDeployment(ctx, client, request, cmd.OutOrStdout())
	})
}

// fractionFlag is a flag that accepts 0.1 or 10%. The range of a plain number is validated by its consumer.
type fractionFlag float64

func (f *fractionFlag) String() string { return strconv.FormatFloat(float64(*f), 'g', -1, 64) }

func (f *fractionFlag) Type() string { return "share" }

func (f *fractionFlag) Set(text string) error {
	x, err := strconv.ParseFloat(text, 64)
	if err != nil {
		x, err = parseFraction(text)
	}
	*f = fractionFlag(x)
	return err
}

// parseFraction parses a fraction in (0, 1], written as 0.1 or 10%.
func parseFraction(text string) (float64, error) {
	number, isPercent := strings.CutSuffix(text, "%")
	share, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if isPercent {
		share /= 100
	}
	if err != nil || !(share > 0 && share <= 1) {
		return 0, exitcode.Usagef("invalid share %q; use a value such as 0.1 or 10%%", text)
	}
	return share, nil
}

func changeDeployment(ctx context.Context, client weirv1.ControlClient, request *weirv1.ChangeDeploymentRequest, out io.Writer) error {
	response, err := client.ChangeDeployment(ctx, request)
	if err != nil {
		return err
	}
	if response.GetChange() != 0 { // The change loads another version.
		if err := awaitDeployments(ctx, client, response.GetChange()); err != nil {
			return err
		}
	}
	status, err := client.ShowDeployment(ctx, &weirv1.ShowDeploymentRequest{Name: request.GetName()})
	if err != nil {
		return err
	}
	text := status.GetSummary()
	if request.GetAction() == weirv1.DeploymentAction_DEPLOYMENT_ACTION_SCALE {
		text += " Replicas: " + describeReplicas(status.GetDeployment()) + "."
	}
	return output.Println(out, text)
}

func describeReplicas(d *weirv1.Deployment) string {
	replicas := strconv.Itoa(int(d.GetReplicas()))
	if d.GetLeastReplicas() != d.GetMostReplicas() {
		replicas += fmt.Sprintf(" (autoscaling from %d to %d)", d.GetLeastReplicas(), d.GetMostReplicas())
	}
	return replicas
}

// ListDeployments returns the table that 'weir deployment ls' prints.
func ListDeployments(deployments []*weirv1.Deployment) output.List {
	l := output.List{
		Value: output.Messages(deployments), EmptyMessage: "no deployments; create one with 'weir deploy MODEL@VERSION' or a 'deploy' step",
		Header: []string{"DEPLOYMENT", "MODEL", "VERSION", "READY", "ADDRESS", "UPDATED", "CANDIDATE", "RUN"}, DefaultColumns: 7,
	}
	for _, d := range deployments {
		ready, address := 0, "-"
		for i, version := range d.GetReadyVersions() {
			if version != d.GetVersion() || version == 0 {
				continue
			}
			ready++
			if address == "-" && i < len(d.GetTasks()) {
				address = "http://" + d.GetTasks()[i].GetAddress()
			}
		}
		if urls := baseURLs(d); len(urls) > 0 {
			address = urls[0]
		}
		if d.GetGatewaysMissing() {
			ready, address = 0, "(no gateway)"
		} else if d.GetGatewayProblem() != "" && len(d.GetAddresses()) > 0 {
			address += " (a gateway is outdated)"
		}
		candidate := "-"
		if rollout := d.GetTrial(); rollout != nil {
			candidate = fmt.Sprintf("version %d", rollout.GetVersion().GetVersion())
		}
		model, version, wanted := d.GetModel(), strconv.FormatUint(d.GetVersion(), 10), d.GetReplicas()*max(d.GetShards(), 1)
		if first := d.GetNext(); d.GetVersion() == 0 && first != nil {
			model, version = first.GetVersion().GetModel(), fmt.Sprintf("%d (loading)", first.GetVersion().GetVersion())
			wanted = max(first.GetReplicas(), 1) * max(first.GetVersion().GetShards(), 1)
		} else if d.GetVersion() == 0 {
			version = "-"
		}
		l.Rows = append(l.Rows, []string{
			d.GetName(), model, version, fmt.Sprintf("%d/%d", ready, wanted), address,
			output.Age(d.GetUpdatedAt(), time.Now()), candidate, d.GetRunId(),
		})
	}
	return l
}

// maxShownValues limits the slices per column and version. Each serving process may report different values, so their
// union can be large.
const maxShownValues = 20

// printRecords prints a deployment's drift summary, a table of its custom metrics, and a table for each sliced column.
func printRecords(w io.Writer, records *weirv1.ShowRecordsResponse) error {
	if len(records.GetVersions()) == 0 && records.GetDrift() == "" {
		return nil
	}
	if _, err := fmt.Fprintf(w, "\n%s\n", records.GetSummary()); err != nil {
		return err
	}
	metrics := [][]string{{"METRIC", "VERSION", "MEAN", "RECORDS"}}
	columns, names := make(map[string]bool), make(map[string]bool)
	versionOf := func(v *weirv1.RecordFigures) string { return fmt.Sprintf("%s@%d", v.GetModel(), v.GetVersion()) }
	for _, v := range records.Versions {
		for _, name := range slices.Sorted(maps.Keys(v.GetMetrics())) {
			names[name] = true
			metrics = append(metrics, []string{name, versionOf(v), describeMean(v.Metrics[name]), strconv.FormatUint(v.Metrics[name].GetRecords(), 10)})
		}
		for _, s := range v.GetSlices() {
			columns[s.GetColumn()] = true
		}
	}
	tables := [][][]string{metrics}
	for _, column := range slices.Sorted(maps.Keys(columns)) {
		rows := [][]string{append([]string{column, "VERSION", "RECORDS", "PREDICTION"}, slices.Sorted(maps.Keys(names))...)}
		for _, v := range records.Versions {
			count := 0
			for _, s := range v.GetSlices() { // sorted by descending frequency
				if s.GetColumn() != column || count == maxShownValues {
					continue
				}
				count++
				row := []string{
					cmp.Or(output.OneLine(s.GetValue()), "(missing)"), versionOf(v), strconv.FormatUint(s.GetRecords(), 10), describeMean(s.GetPrediction()),
				}
				for _, name := range rows[0][4:] {
					row = append(row, describeMean(s.GetMetrics()[name]))
				}
				rows = append(rows, row)
			}
		}
		tables = append(tables, rows)
	}
	for _, rows := range tables {
		if len(rows) == 1 {
			continue
		}
		fmt.Fprintln(w)
		if err := output.Table(w, rows); err != nil {
			return err
		}
	}
	return nil
}

func describeMean(m *weirv1.RecordMean) string {
	if m == nil || m.Mean == nil {
		return "-"
	}
	if math.Abs(*m.Mean) >= 1000 {
		return strconv.FormatFloat(*m.Mean, 'f', 0, 64)
	}
	return humanize.ThreeDigits(*m.Mean)
}

func newDeploymentLogsCommand() *cobra.Command {
	var opts deploymentLogsOptions
	cmd := &cobra.Command{
		Use: "logs DEPLOYMENT", Short: "Print the logs of a deployment's serving processes", Args: cobra.ExactArgs(1),
		Long: "Print the logs of a deployment's serving processes in chronological order. Deployments can\n" +
			"share processes, so the output may include lines from your teams' other deployments.",
		Example: "  weir deployment logs digits --tail 20",
		RunE:    cmdline.Connected(opts.run),
	}
	cmd.Flags().Uint32Var(&opts.tail, "tail", 100, "number of recent lines to print per process; 0 for all")
	return cmd
}

type deploymentLogsOptions struct{ tail uint32 }

func (opts *deploymentLogsOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	response, err := client.ShowDeployment(ctx, &weirv1.ShowDeploymentRequest{Name: args[0]})
	if err != nil {
		return err
	}
	var lines []*weirv1.LogLine
	for _, task := range response.GetDeployment().GetTasks() {
		last, err := cmdline.TailLog(ctx, client, task.GetId(), opts.tail)
		if err != nil {
			return err
		}
		lines = append(lines, last...)
	}
	slices.SortStableFunc(lines, func(a, b *weirv1.LogLine) int {
		return cmp.Or(a.GetTime().AsTime().Compare(b.GetTime().AsTime()), cmp.Compare(a.GetTaskId(), b.GetTaskId()))
	})
	for _, line := range lines {
		fmt.Fprintf(cmd.OutOrStdout(), "%s  %s  %s\n", line.GetTime().AsTime().Local().Format("15:04:05.000"), line.GetTaskId(), line.GetText())
	}
	if len(lines) == 0 {
		fmt.Fprintln(cmd.ErrOrStderr(), "no log lines")
	}
	return nil
}

func newDeploymentRequestsCommand() *cobra.Command {
	var opts deploymentRequestsOptions
	cmd := &cobra.Command{
		Use:   "requests DEPLOYMENT [DIR]",
		Short: "Download a deployment's request log",
		Long: `Download the requests and predictions that a deployment has logged. The deployment's 'log'
setting determines the fraction of requests that is logged.

The log consists of Parquet files with the columns of the training data, plus weir_time,
weir_version, weir_prediction, the probabilities and the columns of the 'keep' setting.
An imported model's own outputs have the prefix weir_output_. You can replay the files
with 'weir predict --file' or use them as data in a workflow.

To join outcomes, use weir_id and weir_record: the request's ID and the record's position
in it. In an A/B test, weir_answer holds the ID of the prediction, not its value.
weir_request_id is the X-Request-Id header, which also appears in logs and traces.

Each replica writes its requests once a minute, so the most recent ones may be missing.
If DIR exists, new files are added to it. Nothing is overwritten.`,
		Example: "  weir deployment requests flats --since 24h\n  weir predict flats@3 --file flats-requests/20270105T093000Z-2-k3f8a2xq.parquet",
		Args:    cobra.RangeArgs(1, 2),
		RunE:    opts.run,
	}
	cmd.Flags().DurationVar(&opts.since, "since", 0, "download only requests newer than this, such as 24h")
	return cmd
}

type deploymentRequestsOptions struct{ since time.Duration }

func (opts *deploymentRequestsOptions) run(cmd *cobra.Command, args []string) error {
	request := &weirv1.ReadFileRequest{Deployment: args[0]}
	if opts.since > 0 {
		request.Since = timestamppb.New(time.Now().Add(-opts.since))
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		file, content, err := transfer.OpenDownload(ctx, client, request)
		if err != nil {
			return err
		}
		path := file.GetName()
		if len(args) > 1 {
			path = args[1]
		}
		added, err := transfer.Merge(file, content, path)
		if err != nil {
			return err
		}
		cmd.PrintErrf("New files: %d. Each replica writes its requests once a minute, so those of the last minute may be missing; "+
			"run this command again later to add them.\n", added)
		return output.Println(cmd.OutOrStdout(), path)
	})
}
