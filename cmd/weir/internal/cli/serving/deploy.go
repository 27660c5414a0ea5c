// Package serving implements the commands deploy, deployment and predict.
//
// The first two call the coordinators. 'weir predict' is an Open Inference Protocol client: it asks the coordinators
// for the addresses of gateways and replicas, and sends its records there in batches.
package serving

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow"
)

// maxDeployments is the maximum number of deployments per request. Longer lists are sent in batches.
const maxDeployments = 5000

// NewDeployCommand returns the command 'weir deploy'.
func NewDeployCommand() *cobra.Command {
	var opts deployOptions
	cmd := &cobra.Command{
		Use:   "deploy MODEL[@VERSION]",
		Short: "Deploy a model version, or start a rollout",
		Long: `Serve a model version from the registry. VERSION is a number or an alias, and defaults to
the latest version. The new version replaces the current one without failed requests. If
it cannot be loaded, the current version keeps serving.

Settings that you omit, such as --replicas and --log, keep their values; changed settings
are printed. The command returns when all connected gateways have switched to the new
version. If some gateways take longer than 10 seconds to switch, the command lists them in a
warning and returns.

To evaluate the new version (the candidate) alongside the current one, start a rollout:
  --canary         increase its traffic in steps; roll back on errors, latency or quality
  --traffic 0.1    send it 10% of the requests until you promote it or roll back
  --test           run an A/B test on the outcomes that clients report (feedback)
  --shadow         mirror requests to it and discard its responses
--canary and --test accept the same values as the 'canary' and 'test' settings of a
'deploy' step. Pass the values with an equals sign: '--canary=SETTINGS'.

--follow-run serves each new checkpoint of a running training job, without an export.
With --hold-on-spike, the deployment stays at the last checkpoint before a segment of the
job's stream whose loss is far above that of its predecessors.

--file deploys several models from a YAML or JSON list. Each entry has the settings of a
'deploy' step, and flags provide defaults for all entries. For example:

  [{model: digits@3, replicas: 2}, {model: clicks@champion}]`,
		Example: `  weir deploy digits@3

  # Autoscale between 1 and 8 replicas
  weir deploy digits@champion --name live --replicas 1..8

  # Start a canary rollout, with default or custom settings
  weir deploy digits@latest --canary
  weir deploy digits@latest --canary='{steps: [0.1, 0.5], pause: 5m}'

  # Serve the checkpoints of a running training job
  weir deploy --follow-run last --name live`,
		Args: func(cmd *cobra.Command, args []string) error {
			for _, flag := range []string{"canary", "test", "shadow"} {
				if len(args) > 1 && cmd.Flags().Changed(flag) {
					return fmt.Errorf("--%s: settings must follow an equals sign; write --%[1]s='%s'", flag, args[len(args)-1])
				}
			}
			return cobra.MaximumNArgs(1)(cmd, args)
		},
		RunE: opts.run,
	}
	flags := cmd.Flags()
	flags.StringVarP(&opts.file, "file", "f", "", "YAML or JSON file with a list of deployments; - reads standard input")
	flags.StringVar(&opts.name, "name", "", "deployment name (default: the model name)")
	flags.StringVar(&opts.replicas, "replicas", "", "number of replicas, such as 2, or an autoscaling range, such as 1..8 (default: unchanged, initially 1)")
	flags.IntVar(&opts.shards, "shards", 0, "number of processes among which each replica divides the embedding table (default: unchanged, initially 1)")
	flags.BoolVar(&opts.isolated, "isolated", false, "run the deployment in dedicated serving processes")
	flags.StringVar(&opts.memory, "memory", "", "memory per process, such as 2GiB; implies dedicated serving processes")
	flags.StringVar(&opts.image, "image", "", "Kubernetes: container image with the software that the model needs, such as Python (default: unchanged)")
	flags.Var(&opts.traffic, "traffic", "`fraction` of requests to send to the candidate, such as 0.1 or 10%")
	flags.StringVar(&opts.canary, "canary", "", "start a canary rollout, which rolls back automatically on errors or high latency")
	flags.StringVar(&opts.test, "test", "", "start an A/B test against the current version; the outcomes that clients report (feedback) determine the winner")
	flags.StringVar(&opts.shadow, "shadow", "", "mirror all requests, or the given fraction, to the candidate")
	flags.StringVar(&opts.by, "by", "", "input field to use as the sticky routing key, such as \"user\"; requests with the same value go to the same version")
	flags.Var(&opts.log, "log", "`fraction` of requests and responses to write to the request log; 0 disables logging (default: unchanged)")
	flags.StringSliceVar(&opts.keep, "keep", nil,
		"request `columns` to add to the request log although the model does not read them, such as order_id (default: unchanged)")
	flags.StringVar(&opts.labels, "labels", "",
		"labels that feedback supplies for logged requests, such as '{click: {window: 1h, otherwise: 0}}'; requires --log (default: unchanged)")
	flags.StringVar(&opts.drift, "drift", "",
		"drift settings of columns, such as '{thresholds: {age: 0.3}, mute: [zip]}'; '{}' removes all (default: unchanged)")
	flags.StringVar(&opts.notify, "notify", "",
		"`destinations` to notify of drift and decided rollouts, such as oncall,chat or '[{to: oncall, events: [drift]}]'; '' removes all (default: unchanged)")
	flags.BoolVar(&opts.follow, "follow", false, "redeploy automatically whenever the alias, such as digits@latest, moves to another version")
	flags.StringVar(&opts.followRun, "follow-run", "",
		"serve each checkpoint of this run's training job; use RUN/STEP, such as 17/train, if the run has several training jobs")
	flags.BoolVar(&opts.holdOnSpike, "hold-on-spike", false, "with --follow-run, keep the last good checkpoint when a segment of the stream has a loss spike")
	flags.BoolVar(&opts.changeInputs, "change-inputs", false, "allow the new version to have different inputs or classes than the current version")
	flags.BoolVar(&opts.noWait, "no-wait", false, "return without waiting until the version is serving")
	flags.Lookup("canary").NoOptDefVal, flags.Lookup("test").NoOptDefVal, flags.Lookup("shadow").NoOptDefVal = "{}", "{}", "true"
	return cmd
}

type deployOptions struct {
	file                           string
	noWait, holdOnSpike            bool
	shards                         int
	name, replicas, by, followRun  string
	memory, image, notify, drift   string
	isolated, changeInputs, follow bool
	traffic, log                   fractionFlag
	canary, test, shadow, labels   string
	keep                           []string
}

func (opts *deployOptions) run(cmd *cobra.Command, args []string) error {
	settings := make(map[string]any)
	for flag, value := range map[string]any{
		"name": opts.name, "replicas": opts.replicas, "shards": opts.shards, "isolated": opts.isolated, "memory": opts.memory, "traffic": opts.traffic,
		"by": opts.by, "log": opts.log, "change-inputs": opts.changeInputs, "follow": opts.follow,
		"follow-run": opts.followRun, "hold-on-spike": opts.holdOnSpike, "image": opts.image,
	} {
		if cmd.Flags().Changed(flag) {
			settings[strings.ReplaceAll(flag, "-", "_")] = value
		}
	}
	for flag, text := range map[string]string{
		"canary": opts.canary, "test": opts.test, "shadow": opts.shadow, "labels": opts.labels, "replicas": opts.replicas, "drift": opts.drift,
	} {
		if !cmd.Flags().Changed(flag) {
			continue
		}
		var value any
		if err := yaml.Unmarshal([]byte(text), &value); err != nil {
			return exitcode.Usagef("--%s: %s", flag, yaml.FormatError(err, false, false))
		}
		settings[flag] = value
	}
	if cmd.Flags().Changed("keep") {
		settings["keep"] = append([]string{}, opts.keep...) // never null
	}
	if cmd.Flags().Changed("notify") {
		subscriptions, err := parseSubscriptions(opts.notify)
		if err != nil {
			return exitcode.Usagef("--notify: %w", err)
		}
		settings["notify"] = subscriptions
	}
	specs, err := deploymentSpecs(args, opts.file, settings)
	if err != nil {
		return err
	}
	output.Warnings(cmd.ErrOrStderr(), workflow.DeploymentWarnings(specs))
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		return deploy(ctx, client, specs, !opts.noWait, cmd.OutOrStdout())
	})
}

// parseSubscriptions parses a list in YAML, or names separated by commas, into the setting "notify".
func parseSubscriptions(text string) ([]any, error) {
	if strings.HasPrefix(text, "[") {
		return readList([]byte(text))
	}
	subscriptions := []any{} // never null
	for name := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		subscriptions = append(subscriptions, map[string]any{"to": strings.TrimSpace(name)})
	}
	return subscriptions, nil
}

// deploymentSpecs returns the JSON spec of each deployment. The settings from flags are defaults for the entries of
// file.
func deploymentSpecs(args []string, file string, settings map[string]any) ([]string, error) {
	switch {
	case settings["follow_run"] != nil && (file != "" || len(args) > 0):
		return nil, exitcode.Usagef("--follow-run: cannot be combined with a model or --file; name the deployment with --name")
	case settings["follow_run"] != nil:
		content, err := json.Marshal(settings)
		return []string{string(content)}, err
	case file == "" && len(args) == 0:
		return nil, exitcode.Usagef("missing model; pass a version such as digits@3, or --file ('weir model ls' lists the models)")
	case file == "":
		settings["model"] = withDefaultVersion(args[0])
		content, err := json.Marshal(settings)
		return []string{string(content)}, err
	case len(args) > 0:
		return nil, exitcode.Usagef("pass either a model or --file, not both")
	}
	var content []byte
	var err error
	if file == "-" {
		content, err = io.ReadAll(os.Stdin)
	} else {
		content, err = os.ReadFile(file)
	}
	if err != nil {
		return nil, exitcode.Wrap(exitcode.Usage, err)
	}
	list, err := readList(content)
	if err != nil {
		return nil, exitcode.Usagef("%s: %w", cmp.Or(strings.TrimPrefix(file, "-"), "standard input"), err)
	}
	specs := make([]string, len(list))
	for i, item := range list {
		spec, ok := item.(map[string]any)
		if text, isString := item.(string); isString {
			spec, ok = map[string]any{"model": withDefaultVersion(text)}, true
		}
		if !ok {
			return nil, exitcode.Usagef("%s: entry %d is not a deployment; "+
				"expected a model version such as digits@3, or a mapping such as {model: digits@3, replicas: 2}", file, i+1)
		}
		for name, value := range settings {
			if _, isSet := spec[name]; !isSet {
				spec[name] = value
			}
		}
		content, err := json.Marshal(spec)
		if err != nil {
			return nil, exitcode.Usagef("%s: entry %d: %w", file, i+1, err)
		}
		specs[i] = string(content)
	}
	if len(specs) == 0 {
		return nil, exitcode.Usagef("%s: the list of deployments is empty", file)
	}
	return specs, nil
}

// withDefaultVersion appends "@latest" to a model name without a version.
func withDefaultVersion(model string) string {
	if workflow.CheckBase(model) == "" {
		return model + "@" + workflow.Latest
	}
	return model
}

// readList parses a JSON or YAML list. It tries the JSON parser first, which is much faster for 100,000 entries.
func readList(content []byte) (list []any, err error) {
	if trimmed := bytes.TrimSpace(content); bytes.HasPrefix(trimmed, []byte("[")) && json.Unmarshal(trimmed, &list) == nil {
		return list, nil
	}
	if err := yaml.Unmarshal(content, &list); err != nil {
		return nil, errors.New(yaml.FormatError(err, false, true))
	}
	return list, nil
}

// deploy submits deployment specs. If wait is set, it blocks until the new versions are serving.
func deploy(ctx context.Context, client weirv1.ControlClient, specs []string, wait bool, out io.Writer) error {
	var names []string
	var changes []uint64
	for chunk := range slices.Chunk(specs, maxDeployments) {
		response, err := client.Deploy(ctx, &weirv1.DeployRequest{RequestId: cmdline.NewRequestID(), Deployments: chunk})
		if err != nil {
			return err
		}
		output.Warnings(os.Stderr, append(workingCopyWarnings(response.GetWorkingCopies()), response.GetWarnings()...))
		names, changes = append(names, response.GetNames()...), append(changes, response.GetChange())
		if len(specs) > maxDeployments {
			fmt.Fprintf(os.Stderr, "%d of %d deployments accepted\n", len(names), len(specs))
		}
	}
	if !wait {
		for _, name := range names[:min(len(names), 10)] {
			fmt.Fprintf(out, "deploying %s; check its status with 'weir deployment show %[1]s'\n", name)
		}
		return printChangedSettings(ctx, client, changes, out)
	}
	for _, change := range changes {
		if err := awaitDeployments(ctx, client, change); err != nil {
			_ = printChangedSettings(ctx, client, changes, out) // Some settings apply even if the version fails. err takes precedence.
			return err
		}
	}
	var changed strings.Builder // Printed after the first line, which scripts may parse.
	if err := printChangedSettings(ctx, client, changes, &changed); err != nil {
		return err
	}
	if len(names) > 1 {
		return output.Printf(out, "%d deployments are serving; list them with 'weir deployment ls'\n%s", len(names), &changed)
	}
	response, err := client.ShowDeployment(ctx, &weirv1.ShowDeploymentRequest{Name: names[0]})
	if err != nil {
		return err
	}
	return printDeployed(out, response, changed.String())
}

// printChangedSettings prints the settings that these changes of deployments have modified.
func printChangedSettings(ctx context.Context, client weirv1.ControlClient, changes []uint64, out io.Writer) error {
	const what = "settings"
	for _, change := range changes {
		changed, err := listAllDeployments(ctx, client, &weirv1.ListDeploymentsRequest{Change: change, What: what})
		if err != nil {
			return err
		}
		for _, d := range changed {
			for _, note := range d.GetNotes() {
				if note.GetChange() == change && note.GetWhat() == what {
					fmt.Fprintf(out, "%s: %s\n", d.GetName(), output.OneLine(note.GetText()))
				}
			}
		}
	}
	return nil
}

const (
	// gatewayTimeout is how long a command waits for gateways to apply the new routes.
	gatewayTimeout     = 10 * time.Second
	deployPollInterval = 100 * time.Millisecond
	// deployReportInterval is the interval between progress lines while a deployment loads.
	deployReportInterval = 5 * time.Second
)

// awaitDeployments blocks until all deployments of a change serve their new version. The error lists those that failed
// to load it.
func awaitDeployments(ctx context.Context, client weirv1.ControlClient, change uint64) error {
	lastReport := time.Now()
	var loadedAt time.Time // when the wait for the gateways began
	for {
		polledAt := time.Now()
		loading, err := client.ListDeployments(ctx, &weirv1.ListDeploymentsRequest{Change: change, What: "deploying", Limit: 1})
		if err != nil {
			return err
		}
		if loading.GetTotal() == 0 { // All are loaded. The call has already waited a few seconds for the gateways.
			if loadedAt.IsZero() {
				loadedAt = polledAt
			}
			lagging := loading.GetLaggingGateways()
			if len(lagging) == 0 {
				if problem := loading.GetGatewayProblem(); problem != "" {
					fmt.Fprintln(os.Stderr, "warning:", problem)
				}
				break
			}
			if time.Since(loadedAt)+time.Since(polledAt) > gatewayTimeout {
				fmt.Fprintln(os.Stderr, laggingWarning(lagging))
				break
			}
		} else if time.Since(lastReport) > deployReportInterval {
			lastReport = time.Now()
			d := loading.GetDeployments()[0]
			text := fmt.Sprintf("%s is still loading its new version", d.GetName())
			if loading.GetTotal() > 1 {
				text = fmt.Sprintf("%d deployments are still loading", loading.GetTotal())
			}
			if reason := d.GetReason(); reason != "" {
				text += ": " + reason
			}
			fmt.Fprintln(os.Stderr, text)
		}
		if !wait.Sleep(ctx, deployPollInterval) {
			return context.Cause(ctx)
		}
	}
	failed, err := client.ListDeployments(ctx, &weirv1.ListDeploymentsRequest{Change: change, What: "failed", Limit: 10})
	if err != nil || failed.GetTotal() == 0 {
		return err
	}
	var problems []string
	for _, d := range failed.GetDeployments() {
		note := noteOf(d, change)
		text := fmt.Sprintf("%s: version %d cannot be served: %s", d.GetName(), note.GetVersion(), note.GetText())
		if d.GetVersion() != 0 {
			text += fmt.Sprintf("\nversion %d is still serving", d.GetVersion())
		}
		problems = append(problems, text)
	}
	if rest := int(failed.GetTotal()) - len(problems); rest > 0 {
		problems = append(problems, fmt.Sprintf("and %d more", rest))
	}
	return errors.New(strings.Join(problems, "\n"))
}

// laggingWarning names the nodes whose gateways have not confirmed the new routes.
func laggingWarning(nodes []string) string {
	const limit = 10
	names := strings.Join(nodes[:min(len(nodes), limit)], ", ")
	if len(nodes) > limit {
		names += fmt.Sprintf(" and %d more", len(nodes)-limit)
	}
	return fmt.Sprintf("warning: gateway on %s: has not confirmed the change and may still use the previous routes; check the node with 'weir node ls'", names)
}

// noteOf returns a deployment's latest history entry for a change, or nil.
func noteOf(d *weirv1.Deployment, change uint64) *weirv1.DeploymentNote {
	for _, note := range slices.Backward(d.GetNotes()) {
		if note.GetChange() == change {
			return note
		}
	}
	return nil
}

// printDeployed prints the status of a deployment after a change, and the commands to use next.
func printDeployed(out io.Writer, status *weirv1.ShowDeploymentResponse, changedSettings string) error {
	d := status.GetDeployment()
	if _, err := fmt.Fprintf(out, "%s\n%s", status.GetSummary(), changedSettings); err != nil {
		return err
	}
	if checks := status.GetTrial().GetChecks(); checks != "" {
		fmt.Fprintln(out, checks)
	}
	if d.GetTrial() != nil {
		return output.Printf(out, "  status      weir deployment show %s\n"+
			"  promote     weir deployment promote %[1]s\n  roll back   weir deployment rollback %[1]s\n", d.GetName())
	}
	advice := "  predict     weir predict %s --file FILE\n"
	if len(d.GetEarlier()) > 0 {
		advice += "  roll back   weir deployment rollback %[1]s\n"
	}
	return output.Printf(out, advice, d.GetName())
}
