package registry

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/workflow"
)

// NewOperatorCommand returns the command 'weir operator'.
func NewOperatorCommand() *cobra.Command {
	versions := workflows.versionsCommand("no registered workflows; register one with 'weir operator add FILE'")
	versions.Use = "versions [NAME]"
	cmdline.WithExamples(versions, "weir operator versions", "weir operator versions train-clicks")
	return cmdline.NewGroup("operator", "List operators, and register workflows as reusable operators",
		newOperatorListCommand(), newOperatorShowCommand(), newOperatorAddCommand(), versions, workflows.aliasCommand(), workflows.removeCommand())
}

func newOperatorListCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Short:   "List built-in operators and registered workflows",
		Example: "  weir operator ls",
		Args:    cobra.NoArgs,
		RunE:    listOperators,
	}
}

func listOperators(cmd *cobra.Command, _ []string) error {
	rows := [][]string{{"OPERATOR", "DESCRIPTION"}}
	for _, operator := range workflow.Operators() {
		sentence, _, _ := strings.Cut(operator.Doc, ". ")
		rows = append(rows, []string{operator.Name, strings.TrimSuffix(sentence, ".")})
	}
	listErr := login.WithCluster(cmd.Context(), func(ctx context.Context, control weirv1.ControlClient) error {
		response, err := control.ListVersions(ctx, &weirv1.ListVersionsRequest{Kind: workflows.Name})
		for _, v := range response.GetVersions() {
			rows = append(rows, []string{fmt.Sprintf("%s@%d", v.GetName(), v.GetVersion()), "a registered workflow " + output.Join(v.GetAliases())})
		}
		return err
	})
	if err := output.Table(cmd.OutOrStdout(), rows); err != nil {
		return err
	}
	if listErr != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "cannot list registered workflows: %v\n", listErr)
	}
	return nil
}

func newOperatorShowCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "show NAME",
		Short: "Show the settings and outputs of an operator",
		Long:  "Show the settings and outputs of a built-in operator, a workflow file or a registered workflow.",
		Example: `  weir operator show train
  weir operator show ./train-clicks.yaml
  weir operator show train-clicks@latest`,
		Args: cobra.ExactArgs(1),
		RunE: showOperator,
	}
}

func showOperator(cmd *cobra.Command, args []string) error {
	out := cmd.OutOrStdout()
	for _, operator := range workflow.Operators() {
		if operator.Name == args[0] {
			return printOperator(out, &operator)
		}
	}
	text, files, err := readWorkflow(cmd.Context(), args[0])
	if err != nil {
		return err
	}
	iface, err := workflow.Describe(args[0], text, files)
	if err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	return printInterface(out, args[0], iface)
}

// readWorkflow returns the text of a workflow file or a registered workflow, and the workflows that it references.
func readWorkflow(ctx context.Context, name string) (text string, files map[string]string, err error) {
	if content, err := os.ReadFile(name); err == nil {
		return string(content), workflow.Gather(string(content), func(other string) (string, error) {
			content, err := os.ReadFile(filepath.Join(filepath.Dir(name), filepath.FromSlash(other)))
			return string(content), err
		}), nil
	}
	registered, ok := workflow.ParseName(name)
	if !ok {
		return "", nil, exitcode.Usagef("%s: no such operator or file; list the operators with 'weir operator ls'", name)
	}
	var found struct {
		Spec  string            `json:"spec"`
		Files map[string]string `json:"files"`
	}
	err = login.WithCluster(ctx, func(ctx context.Context, control weirv1.ControlClient) error {
		response, err := control.ListVersions(ctx, &weirv1.ListVersionsRequest{Kind: workflows.Name, Name: registered.Base})
		if err != nil {
			return err
		}
		for _, v := range response.GetVersions() { // oldest first, so the last match wins
			if registered.Version == workflow.Latest || registered.Number() == v.GetVersion() || slices.Contains(v.GetAliases(), registered.Version) {
				if err := json.Unmarshal([]byte(v.GetValue()), &found); err != nil {
					return err
				}
				text, files = found.Spec, found.Files
			}
		}
		if text == "" {
			return exitcode.Usagef("workflow %s not found", name)
		}
		return nil
	})
	return text, files, err
}

// printOperator prints the documentation of a built-in operator.
func printOperator(w io.Writer, operator *workflow.Operator) error {
	fmt.Fprintf(w, "%s: %s\n\nsettings\n", operator.Name, operator.Doc)
	for _, field := range operator.Settings.Fields() {
		details := []string{}
		for _, text := range []string{strings.ReplaceAll(field.Value, "`", ""), field.Default} {
			if text != "" {
				details = append(details, text)
			}
		}
		fmt.Fprintf(w, "  %s (%s)\n", field.Name, strings.Join(details, "; "))
		writeWrapped(w, "      ", field.Doc)
	}
	fmt.Fprintln(w, "\noutputs")
	for _, output := range operator.Outputs {
		fmt.Fprintf(w, "  %s (%s)\n", output.Name, output.Kind)
		writeWrapped(w, "      ", output.Doc)
	}
	if operator.OpenOutputs {
		fmt.Fprintln(w, "  any other outputs that the command defines")
	}
	return output.Println(w)
}

// writeWrapped writes text, wrapped at 96 columns and indented.
func writeWrapped(w io.Writer, indent, text string) {
	const width = 96
	line := indent
	for word := range strings.FieldsSeq(text) {
		if len(line)+len(word) > width && line != indent {
			fmt.Fprintln(w, strings.TrimRight(line, " "))
			line = indent
		}
		line += word + " "
	}
	if line != indent {
		fmt.Fprintln(w, strings.TrimRight(line, " "))
	}
}

// printInterface prints the inputs and outputs of a workflow, and an example of a step that uses it.
func printInterface(w io.Writer, name string, iface *workflow.Interface) error {
	fmt.Fprintf(w, "%s: %s\n\ninputs\n", iface.Name, iface.Description)
	rows := [][]string{}
	example := []string{}
	for _, input := range iface.Inputs {
		defaultText := "required"
		if input.Default != "" {
			defaultText = "default " + output.ShortJSON(input.Default)
		} else {
			example = append(example, input.Name+": …")
		}
		rows = append(rows, []string{"  " + input.Name, string(input.Kind), defaultText, input.Description})
	}
	if err := output.Table(w, rows); err != nil {
		return err
	}
	fmt.Fprintln(w, "\noutputs")
	rows = rows[:0]
	for _, output := range iface.Outputs {
		rows = append(rows, []string{"  " + output.Name, string(output.Kind), output.Doc})
	}
	if len(rows) == 0 {
		fmt.Fprintln(w, "  none; declare them under 'outputs' in the workflow")
	}
	if err := output.Table(w, rows); err != nil {
		return err
	}
	if strings.HasSuffix(name, ".yaml") && !strings.Contains(name, "/") {
		name = "./" + name
	}
	with := ""
	if len(example) > 0 {
		with = ", with: {" + strings.Join(example, ", ") + "}"
	}
	return output.Printf(w, "\nusage in a workflow\n  %s: {operator: %s%s}\n", iface.Name, name, with)
}

func newOperatorAddCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "add FILE",
		Short: "Register a workflow as a reusable operator",
		Long: `Register a workflow under its name, together with the workflows that it references and the
files that its commands use. Other workflows can then use it as an operator from any
machine, as train-clicks@3 or train-clicks@latest. Its inputs become the operator's settings.`,
		Example: "  weir operator add train-clicks.yaml",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			submission, err := client.PrepareOperator(cmd.Context(), args[0])
			if err != nil {
				return exitcode.Wrap(exitcode.Usage, err)
			}
			output.Warnings(cmd.ErrOrStderr(), submission.Warnings())
			return login.WithCluster(cmd.Context(), func(ctx context.Context, control weirv1.ControlClient) error {
				version, err := submission.StoreOperator(ctx, control, transfer.UploadProgress())
				if err != nil {
					return err
				}
				return register(ctx, control, version, cmd)
			})
		},
	}
}
