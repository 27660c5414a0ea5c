package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/text/apijson"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/forest"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/state/chain"
	"github.com/weir-ml/weir/workflow"
)

// NewModelCommand returns the command 'weir model', with more subcommands from other packages.
func NewModelCommand(more ...*cobra.Command) *cobra.Command {
	list := func(ctx context.Context, client weirv1.ControlClient, _ []string) (output.List, error) {
		response, err := client.ListModels(ctx, &weirv1.ListModelsRequest{})
		if err == nil {
			err = addScores(ctx, client, response.GetVersions())
		}
		return listModels(response.GetVersions(), output.ShortDigest), err
	}
	var format output.Format
	show := &cobra.Command{
		Use:   "show MODEL[@VERSION]",
		Short: "Show a model's versions, full digests and signature",
		Long: `Show the versions of a model, its signature (inputs and outputs) and an example request.
The signature is shown for the specified version (default: the latest). Inputs are
listed in the order that 'weir predict' expects. Classes are listed in the same order as
in the output.`,
		Example: `  weir model show digits
  weir model show digits@champion -o json`,
		Args: cobra.ExactArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			return showModel(ctx, client, args[0], format, cmd.OutOrStdout())
		}),
	}
	output.AddListFlag(show, &format)
	group := cmdline.NewGroup("model", "Manage the model registry",
		cmdline.WithExamples(cmdline.NewList("ls", "List all model versions", cobra.NoArgs, list), "weir model ls", "weir model ls -o wide"), show,
		newModelPushCommand(), newModelPullCommand(), Models.aliasCommand(), Models.shareCommand(), Models.removeCommand())
	group.AddCommand(more...)
	return group
}

func listModels(versions []*weirv1.ModelVersion, digest func(string) string) output.List {
	l := output.List{
		Value: output.Messages(versions), EmptyMessage: "no models in the registry; add one with an 'export' step or 'weir model push'",
		Header:         []string{"MODEL", "VERSION", "ALIASES", "SERVED BY", "DIGEST", "CREATED", "RUN INPUTS", "USED BY RUNS", "SCORE", "RUN", "STEP", "FILES"},
		DefaultColumns: 9,
	}
	for _, v := range versions {
		l.Rows = append(l.Rows, []string{
			v.GetModel(), formatVersion(v), output.Join(v.GetAliases()), output.JoinFirst(v.GetDeployments()),
			digest(v.GetDigest()), output.Age(v.GetCreatedAt(), time.Now()), formatSources(v.GetLineage()),
			formatUses(v.GetLineage()), formatScore(v), v.GetRunId(), v.GetStep(), v.GetPrefix(),
		})
	}
	return l
}

// formatVersion returns the number of a version, and marks one that is not part of the chain that serves.
func formatVersion(v *weirv1.ModelVersion) string {
	number := strconv.FormatUint(v.GetVersion(), 10)
	switch {
	case len(v.GetRejections()) > 0:
		return number + " (rolled back)"
	case v.GetIntermediate():
		return number + " (replay)"
	case v.GetHeldBack():
		return number + " (held back)"
	}
	return number
}

// showModel prints the versions of a model, and the signature of the version that name selects, as in flats@2 or
// flats@champion. The default is the latest version.
func showModel(ctx context.Context, client weirv1.ControlClient, name string, format output.Format, out io.Writer) error {
	response, err := client.ListModels(ctx, &weirv1.ListModelsRequest{})
	if err != nil {
		return err
	}
	name, selector, _ := strings.Cut(name, "@")
	var versions chain.Versions
	var names []string
	for _, v := range response.GetVersions() {
		names = append(names, v.GetModel())
		if v.GetModel() == name {
			versions = append(versions, v)
		}
	}
	if err := addScores(ctx, client, versions); err != nil {
		return err
	}
	l := listModels(versions, strings.Clone)
	if len(versions) == 0 {
		return notFoundError("model", name, names)
	}
	version := versions.Get(versions.Latest())
	if selector != "" && selector != workflow.Latest {
		i := slices.IndexFunc(versions, func(v *weirv1.ModelVersion) bool {
			return strconv.FormatUint(v.GetVersion(), 10) == selector || slices.Contains(v.GetAliases(), selector)
		})
		if i < 0 {
			return exitcode.Usagef("model %s: version %q not found; list the versions with 'weir model show %s'", name, selector, name)
		}
		version = versions[i]
	}
	servedAs, err := servingName(ctx, client, version)
	if err != nil {
		return err
	}
	description, describeErr := client.DescribeModel(ctx, &weirv1.DescribeModelRequest{Model: servedAs})
	fields := apijson.Value(version).(map[string]any)
	if describeErr != nil {
		fields["signature_error"] = exitcode.FromRPC(describeErr).Error()
	} else {
		signature := signatureOf(description)
		fields["inputs"], fields["outputs"] = signature.Inputs, signature.Outputs
		if signature.Classes != nil {
			fields["classes"] = signature.Classes
		}
		if signature.Scores != nil {
			fields["score_labels"] = signature.Scores.Names
		}
	}
	l.Value.([]any)[slices.Index(versions, version)] = fields
	if err := l.Write(out, format); err != nil || (format != "text" && format != "") {
		return err
	}
	if describeErr != nil {
		return output.Printf(out, "\ncannot read the signature of version %d: %v\n", version.GetVersion(), exitcode.FromRPC(describeErr))
	}
	return printSignature(out, description, servedAs)
}

// notFoundError returns a usage error that suggests the closest name and lists all names.
func notFoundError(kind, name string, names []string) error {
	slices.Sort(names)
	names = slices.Compact(names)
	hint := ""
	if best := humanize.Closest(name, names); best != "" {
		hint = fmt.Sprintf(" (did you mean %q?)", best)
	}
	return exitcode.Usagef("%s %q not found%s; available: %s", kind, name, hint, cmp.Or(strings.Join(names, ", "), "none"))
}

// servingName returns the name with which to request predictions from a model version. If a deployment serves the version
// and keeps the version's input order, the result is the deployment's name. Otherwise it is MODEL@VERSION.
func servingName(ctx context.Context, client weirv1.ControlClient, version *weirv1.ModelVersion) (string, error) {
	for _, name := range version.GetDeployments() { // The list includes deployments for which the version is only a candidate or pending.
		response, err := client.ListDeployments(ctx, &weirv1.ListDeploymentsRequest{Name: name})
		if err != nil {
			return "", err
		}
		for _, d := range response.GetDeployments() {
			if d.GetModel() == version.GetModel() && d.GetVersion() == version.GetVersion() && d.GetLayout() == nil {
				return name, nil
			}
		}
	}
	return fmt.Sprintf("%s@%d", version.GetModel(), version.GetVersion()), nil
}

// signatureOf converts the inputs and outputs in a DescribeModel response to a signature.
func signatureOf(d *weirv1.DescribeModelResponse) *model.Signature {
	s := &model.Signature{Numbers: int(d.GetNumbers()), Classes: d.GetClasses()}
	for _, in := range d.GetTakes() {
		s.Inputs = append(s.Inputs, model.Port{
			Name: in.GetName(), Datatype: in.GetDatatype(), Shape: in.GetShape(), Kind: model.Kind(in.GetKind()), Optional: in.GetOptional(),
		})
	}
	for _, out := range d.GetGives() {
		s.Outputs = append(s.Outputs, model.Port{Name: out.GetName(), Datatype: out.GetDatatype(), Shape: out.GetShape()})
		if len(out.GetLabels()) > 0 {
			s.Scores = &model.Scores{Names: out.GetLabels()}
		}
	}
	return s
}

// maxListed limits the number of inputs and classes that are printed.
const maxListed = 100

// printSignature prints the inputs and outputs of a model version, and an example request.
func printSignature(w io.Writer, d *weirv1.DescribeModelResponse, name string) error {
	s := signatureOf(d)
	if d.GetAbout() != "" {
		fmt.Fprintf(w, "\n%s\n", d.GetAbout())
		if len(s.Outputs) == 0 { // A language model serves no requests.
			return nil
		}
	}
	fmt.Fprintf(w, "\nVersion %d expects %s per record, in this order:\n\n", d.GetVersion(), humanize.Amount(len(s.Inputs), "value"))
	rows := [][]string{{"POSITION", "INPUT", "KIND", "NULLABLE"}}
	for i, input := range s.Inputs[:min(len(s.Inputs), maxListed)] {
		kind, missing := string(input.Kind), "no"
		if kind == "" {
			kind = strings.TrimSpace(input.Datatype + " " + shapeOf(input.Shape))
		}
		if input.Optional {
			missing = "yes"
		}
		rows = append(rows, []string{strconv.Itoa(i + 1), output.OneLine(input.Name), kind, missing})
	}
	if err := output.Table(w, rows); err != nil {
		return err
	}
	if omitted := len(s.Inputs) - maxListed; omitted > 0 {
		fmt.Fprintf(w, "… and %d more; -o json lists all of them\n", omitted)
	}
	if slices.ContainsFunc(s.Inputs, func(input model.Port) bool { return input.Optional }) {
		fmt.Fprintln(w, "\nA request must have every input. If a nullable input has no value, send null.")
	}
	printOutputs(w, s)
	if d.GetCommand()+d.GetCurl() == "" {
		return output.Printf(w, "\nExample request:\n\n  weir predict %s --file records.csv\n", name)
	}
	fmt.Fprintf(w, "\nExample request. %s\n\n", d.GetSource())
	for _, line := range []string{d.GetCommand(), d.GetCurl()} {
		if line == "" {
			continue
		}
		if _, err := fmt.Fprintf(w, "  %s\n", line); err != nil {
			return err
		}
	}
	return nil
}

// printOutputs prints the classes in the order of their probabilities, or the outputs of a model without classes.
func printOutputs(w io.Writer, s *model.Signature) {
	if len(s.Classes) > 0 {
		fmt.Fprintf(w, "\nClasses, in the order of the probabilities: %s.\n", listNames(s.Classes))
		return
	}
	var names []string
	for _, port := range s.Outputs {
		names = append(names, strings.TrimSpace(output.OneLine(port.Name)+" "+shapeOf(port.Shape)))
	}
	fmt.Fprintf(w, "\nOutputs per record: %s.\n", strings.Join(names, ", "))
	if s.Scores != nil {
		fmt.Fprintf(w, "Labels, in the order of the scores: %s.\n", listNames(s.Scores.Names))
	}
}

// listNames joins the first maxListed names. It quotes those that contain the separator.
func listNames(all []string) string {
	var names []string
	for _, name := range all[:min(len(all), maxListed)] {
		name = output.OneLine(name)
		if strings.Contains(name, ",") {
			name = `"` + name + `"`
		}
		names = append(names, name)
	}
	if len(names) < len(all) {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}

func shapeOf(shape []int64) string {
	if len(shape) == 0 {
		return ""
	}
	return strings.ReplaceAll(fmt.Sprint(shape), " ", ", ")
}

func newModelPullCommand() *cobra.Command {
	var opts modelPullOptions
	cmd := &cobra.Command{
		Use:   "pull NAME[@VERSION] [DIR]",
		Short: "Download a model version",
		Long: `Download the files of a model version into a new directory. VERSION is a number, an alias
or "latest" (the default). docs/guides/models.md describes the files.

For a model trained by Weir, LightGBM or XGBoost, '--format onnx' also writes model.onnx,
which you can run in other runtimes or import again with 'weir model push'.`,
		Example: `  weir model pull digits
  weir model pull digits@champion digits --format onnx`,
		Args: cobra.RangeArgs(1, 2),
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.format, "format", "", "additional format to export: onnx")
	return cmd
}

type modelPullOptions struct{ format string }

func (opts *modelPullOptions) run(cmd *cobra.Command, args []string) error {
	if opts.format != "" && opts.format != formatONNX {
		return exitcode.Usagef("--format: unsupported format %q; only %s is supported", opts.format, formatONNX)
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		name := args[0]
		if !strings.Contains(name, "@") {
			name += "@" + workflow.Latest
		}
		dir, content, err := transfer.OpenDownload(ctx, client, &weirv1.ReadFileRequest{Model: name})
		if err != nil {
			return err
		}
		path := dir.GetName()
		if len(args) > 1 {
			path = args[1]
		}
		if err := transfer.Save(dir, content, path); err != nil {
			return err
		}
		if opts.format == formatONNX {
			if err := writeONNX(cmd.ErrOrStderr(), path); err != nil {
				return err
			}
		}
		return output.Println(cmd.OutOrStdout(), path)
	})
}

const formatONNX = "onnx"

// spellingWarning lists the spellings of a category that an ONNX lookup table cannot enumerate.
const spellingWarning = "warning: unlike serving, model.onnx treats a categorical value as unseen if it has surrounding spaces, " +
	"trailing zeros beyond 6 decimals, or Unicode that is neither NFC nor NFD; trim and normalize such values first"

// writeONNX converts the downloaded model in dir, and writes the result to model.onnx there.
func writeONNX(warnings io.Writer, dir string) error {
	file := filepath.Join(dir, foreign.ONNXFile)
	description, err := os.ReadFile(filepath.Join(dir, model.DescriptionFile))
	if _, statErr := os.Stat(file); statErr == nil { // The model was imported as ONNX.
		if d, err := foreign.Parse(description); err == nil && d.Signature.Decision != nil {
			return fmt.Errorf("downloaded the model to %s, but its %s is the imported file, whose label ignores the decision threshold; "+
				"predict %q if its probability is at least %g",
				dir, foreign.ONNXFile, d.Signature.Classes[d.Signature.Decision.Class], d.Signature.Decision.Threshold)
		}
		return nil
	}
	if err != nil {
		return err
	}
	weights, err := os.ReadFile(filepath.Join(dir, model.WeightsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return writeImportedONNX(warnings, dir, description)
	}
	if err != nil {
		return err
	}
	bundle, m, err := model.UnmarshalBundle(description, weights)
	if err != nil {
		return err
	}
	if bundle.Graph, err = os.ReadFile(filepath.Join(dir, model.NetworkFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if base := bundle.Spec.Program.Base(); base.Digest != "" {
		if bundle.Frozen, err = os.ReadFile(filepath.Join(dir, model.BaseFile)); err != nil {
			return err
		}
		if err := base.Verify(bundle.Frozen); err != nil {
			return err
		}
	}
	content, err := onnx.Write(bundle, m)
	if err != nil {
		return fmt.Errorf("downloaded the model to %s, but cannot convert it to ONNX: %w", dir, err)
	}
	if len(bundle.Schema.Categories) > 0 {
		fmt.Fprintln(warnings, spellingWarning)
	}
	return os.WriteFile(file, content, 0o644)
}

// writeImportedONNX is writeONNX for an imported model in another format.
func writeImportedONNX(warnings io.Writer, dir string, description []byte) error {
	d, err := foreign.Parse(description)
	if err != nil || d.Runtime != foreign.Trees {
		return fmt.Errorf("downloaded the model to %s, but an imported model cannot be converted to ONNX unless it is from LightGBM or XGBoost", dir)
	}
	trees, err := imported.ReadTrees(d, func(name string) ([]byte, error) { return os.ReadFile(filepath.Join(dir, name)) })
	if err != nil {
		return err
	}
	content, err := onnx.WriteTrees(&trees.Forest, d.Signature)
	if err != nil {
		return fmt.Errorf("downloaded the model to %s, but cannot convert it to ONNX: %w", dir, err)
	}
	if slices.ContainsFunc(trees.Features, func(f forest.Feature) bool { return len(f.Categories) > 0 }) {
		fmt.Fprintln(warnings, spellingWarning)
	}
	return os.WriteFile(filepath.Join(dir, foreign.ONNXFile), content, 0o644)
}
