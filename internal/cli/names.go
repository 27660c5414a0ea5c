package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// named is a kind of things with names and versions, as commands speak of them.
type named struct {
	kind string // as the coordinators call it
	noun string
	// numbers returns the versions of a name, oldest first, and the aliases that name them.
	numbers func(ctx context.Context, client weirv1.ControlClient, name string) (numbers []uint64, aliases map[string]uint64, err error)
}

var (
	namedModels = named{"model", "model", func(ctx context.Context, client weirv1.ControlClient, name string) ([]uint64, map[string]uint64, error) {
		response, err := client.ListModels(ctx, &weirv1.ListModelsRequest{Model: name})
		return numbersOf(response.GetVersions(), err)
	}}
	namedData      = named{"data", "dataset", listedNumbers("data")}
	namedWorkflows = named{"workflow", "workflow", listedNumbers("workflow")}
)

func listedNumbers(kind string) func(context.Context, weirv1.ControlClient, string) ([]uint64, map[string]uint64, error) {
	return func(ctx context.Context, client weirv1.ControlClient, name string) ([]uint64, map[string]uint64, error) {
		response, err := client.ListVersions(ctx, &weirv1.ListVersionsRequest{Kind: kind, Name: name})
		return numbersOf(response.GetVersions(), err)
	}
}

func numbersOf[V interface {
	GetVersion() uint64
	GetAliases() []string
}](versions []V, err error,
) ([]uint64, map[string]uint64, error) {
	var numbers []uint64
	aliases := make(map[string]uint64)
	for _, version := range versions {
		numbers = append(numbers, version.GetVersion())
		for _, alias := range version.GetAliases() {
			aliases[alias] = version.GetVersion()
		}
	}
	return numbers, aliases, err
}

// version returns the number of a version that a person names by number, by alias or as the latest.
func (n named) version(ctx context.Context, client weirv1.ControlClient, name, text string) (uint64, error) {
	if number, err := strconv.ParseUint(text, 10, 64); err == nil && number > 0 {
		return number, nil
	}
	numbers, aliases, err := n.numbers(ctx, client, name)
	switch {
	case err != nil:
		return 0, err
	case len(numbers) == 0:
		return 0, usageError("%s %q not found; 'weir %s ls' lists the names", n.noun, name, n.command())
	case text == workflow.Latest:
		return numbers[len(numbers)-1], nil
	case aliases[text] == 0:
		return 0, usageError("%s %s has no version %q; use a number, an alias or latest", n.noun, name, text)
	}
	return aliases[text], nil
}

// command returns the name of the command that manages this kind.
func (n named) command() string {
	if n.kind == namedWorkflows.kind {
		return "operator"
	}
	return n.kind
}

const noVersion = "none"

func (n named) aliasCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "alias NAME ALIAS VERSION",
		Short: "Point an alias, such as champion, at a version",
		Long: `Point NAME@ALIAS at a version of a ` + n.noun + `. VERSION is a number, another alias or
"latest"; "none" removes the alias.

Active runs keep the version that they started with. Moving an alias triggers any schedule
that watches it.`,
		Example: `  weir ` + n.command() + ` alias digits champion 3
  weir ` + n.command() + ` alias digits champion none`,
		Args: cobra.ExactArgs(3),
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) (err error) {
			request := &weirv1.SetAliasRequest{RequestId: newRequestID(), Kind: n.kind, Name: args[0], Alias: args[1]}
			if args[2] != noVersion {
				if request.Version, err = n.version(ctx, client, args[0], args[2]); err != nil {
					return err
				}
			}
			response, err := client.SetAlias(ctx, request)
			if err != nil {
				return err
			}
			before := "previously unset"
			if response.GetPrevious() > 0 {
				before = fmt.Sprintf("previously version %d", response.GetPrevious())
			}
			message := fmt.Sprintf("%s@%s now points to version %d (%s)", args[0], args[1], request.Version, before)
			if request.Version == 0 {
				message = fmt.Sprintf("removed the alias %s@%s (%s)", args[0], args[1], before)
			}
			if _, err := fmt.Fprintln(cmd.OutOrStdout(), message); err != nil || n.kind != namedModels.kind || request.Version == 0 {
				return err
			}
			return tellServed(ctx, client, cmd.OutOrStdout(), args[0], args[1], request.Version)
		}),
	}
}

// tellServed says which deployments answer with another version of a model than the one that an alias names now: an alias moves none.
func tellServed(ctx context.Context, client weirv1.ControlClient, out io.Writer, model, alias string, version uint64) error {
	response, err := client.ListDeployments(ctx, &weirv1.ListDeploymentsRequest{})
	if err != nil {
		return err
	}
	for _, d := range response.GetDeployments() {
		if d.GetModel() != model || d.GetVersion() == version {
			continue
		}
		_, err := fmt.Fprintf(out, "deployment %s is still serving version %d; to update it, run 'weir deploy %s@%s --name %s'\n",
			d.GetName(), d.GetVersion(), model, alias, d.GetName())
		if err != nil {
			return err
		}
	}
	return nil
}

func (n named) removeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rm NAME@VERSION...",
		Short: "Delete " + n.noun + " versions",
		Long: `Delete versions of a ` + n.noun + `. A version cannot be deleted while an alias, a deployment or an
active run uses it. Version numbers are never reused.`,
		Example: `  weir ` + n.command() + ` rm digits@1 digits@2`,
		Args:    cobra.MinimumNArgs(1),
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			for _, arg := range args {
				name, text, ok := strings.Cut(arg, "@")
				if !ok {
					return usageError("%s: no version specified; use NAME@VERSION, such as %s@1", arg, arg)
				}
				version, err := n.version(ctx, client, name, text)
				if err != nil {
					return err
				}
				request := &weirv1.RemoveVersionRequest{RequestId: newRequestID(), Kind: n.kind, Name: name, Version: version}
				if _, err := client.RemoveVersion(ctx, request); err != nil {
					return err
				}
				if _, err := fmt.Fprintf(cmd.OutOrStdout(), "removed %s %s@%d\n", n.noun, name, version); err != nil {
					return err
				}
			}
			return nil
		}),
	}
}

// madeFrom writes what a version came from.
func madeFrom(lineage *weirv1.Lineage) string {
	var names []string
	for _, use := range lineage.GetMadeFrom() {
		names = append(names, fmt.Sprintf("%s %s@%d", use.GetKind(), use.GetName(), use.GetVersion()))
	}
	return orDash(strings.Join(names, ", "))
}

// usedBy writes which runs use a version, newest first.
func usedBy(lineage *weirv1.Lineage) string {
	const shown = 5
	var runs []string
	numbers := lineage.GetUsedBy()
	for i := len(numbers) - 1; i >= 0 && len(runs) < shown; i-- {
		runs = append(runs, strconv.FormatUint(numbers[i], 10))
	}
	text := strings.Join(runs, ", ")
	if more := lineage.GetUses() - uint64(len(runs)); more > 0 && text != "" {
		text += fmt.Sprintf(" and %d more", more)
	}
	return orDash(text)
}

func commas(names []string) string { return orDash(strings.Join(names, ", ")) }

// some is commas for names of which there may be thousands.
func some(names []string) string {
	const most = 5
	if len(names) <= most {
		return commas(names)
	}
	return fmt.Sprintf("%s and %d more", commas(names[:most-1]), len(names)-most+1)
}

func orDash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

// nameOf returns the name of a data set by which a value was given, or "".
func nameOf(run *weirv1.Run, value string) string {
	for _, use := range run.GetNames() {
		if use.GetValue() == value && strings.HasPrefix(value, "{") {
			return fmt.Sprintf("%s@%d", use.GetName(), use.GetVersion())
		}
	}
	return ""
}

// printOrigin says what started a run, and what the names in its spec meant then.
func printOrigin(w io.Writer, run *weirv1.Run) {
	if run.GetSchedule() != "" {
		cause := cmp.Or(run.GetCause(), "the clock at "+run.GetFiredAt().AsTime().Local().Format("Mon 2 Jan 15:04"))
		fmt.Fprintf(w, "schedule  %s, started by %s\n", run.GetSchedule(), cause)
	}
	for _, use := range run.GetNames() {
		meant := "no version yet"
		if use.GetVersion() > 0 {
			meant = fmt.Sprintf("version %d", use.GetVersion())
		}
		fmt.Fprintf(w, "name      %s %s: %s\n", use.GetKind(), use.GetWritten(), meant)
	}
}
