// Package registry implements the commands for datasets, models, operators and checkpoints, and 'weir init'.
//
// Datasets, models and registered workflows all have names, versions and aliases. Kind implements the subcommands that
// they share.
package registry

import (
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
	"github.com/weir-ml/weir/state/chain"
	"github.com/weir-ml/weir/workflow"
)

// Kind is a kind of versioned registry entry: model, dataset or workflow.
type Kind struct {
	Name string // as in the API
	Noun string
}

var (
	Models    = Kind{"model", "model"}
	Datasets  = Kind{"data", "dataset"}
	workflows = Kind{"workflow", "workflow"}
)

// Versions returns the version numbers of an entry, oldest first, and its aliases.
func (k Kind) Versions(ctx context.Context, client weirv1.ControlClient, name string) (numbers []uint64, aliases map[string]uint64, err error) {
	if k == Models {
		response, err := client.ListModels(ctx, &weirv1.ListModelsRequest{Model: name})
		numbers, aliases, err = versionNumbers(response.GetVersions(), err)
		aliases[workflow.Latest] = chain.Versions(response.GetVersions()).Latest()
		return numbers, aliases, err
	}
	response, err := client.ListVersions(ctx, &weirv1.ListVersionsRequest{Kind: k.Name, Name: name})
	return versionNumbers(response.GetVersions(), err)
}

func versionNumbers[V interface {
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

// resolveVersion resolves a version number, an alias or "latest" to a version number.
func (k Kind) resolveVersion(ctx context.Context, client weirv1.ControlClient, name, text string) (uint64, error) {
	if number, err := strconv.ParseUint(text, 10, 64); err == nil && number > 0 {
		return number, nil
	}
	numbers, aliases, err := k.Versions(ctx, client, name)
	switch {
	case err != nil:
		return 0, err
	case len(numbers) == 0:
		return 0, exitcode.Usagef("%s %q not found; 'weir %s ls' lists the names", k.Noun, name, k.commandName())
	case text == workflow.Latest && aliases[text] == 0:
		return numbers[len(numbers)-1], nil
	case aliases[text] == 0:
		return 0, exitcode.Usagef("%s %s has no version %q; use a number, an alias or latest", k.Noun, name, text)
	}
	return aliases[text], nil
}

// commandName returns the name of the command that manages this kind.
func (k Kind) commandName() string {
	if k.Name == workflows.Name {
		return "operator"
	}
	return k.Name
}

const noVersion = "none"

func (k Kind) aliasCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "alias NAME ALIAS VERSION",
		Short: "Point an alias, such as champion, at a version",
		Long: `Point NAME@ALIAS at a version of a ` + k.Noun + `. VERSION is a number, another alias or
"latest"; "none" removes the alias.

Active runs keep the version that they started with. Moving an alias triggers any schedule
that watches it.`,
		Example: `  weir ` + k.commandName() + ` alias digits champion 3
  weir ` + k.commandName() + ` alias digits champion none`,
		Args: cobra.ExactArgs(3),
		RunE: cmdline.Connected(k.setAlias),
	}
}

func (k Kind) setAlias(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) (err error) {
	request := &weirv1.SetAliasRequest{RequestId: cmdline.NewRequestID(), Kind: k.Name, Name: args[0], Alias: args[1]}
	if args[2] != noVersion {
		if request.Version, err = k.resolveVersion(ctx, client, args[0], args[2]); err != nil {
			return err
		}
	}
	response, err := client.SetAlias(ctx, request)
	if err != nil {
		return err
	}
	previous := "previously unset"
	if response.GetPrevious() > 0 {
		previous = fmt.Sprintf("previously version %d", response.GetPrevious())
	}
	message := fmt.Sprintf("%s@%s now points to version %d (%s)", args[0], args[1], request.Version, previous)
	if request.Version == 0 {
		message = fmt.Sprintf("removed the alias %s@%s (%s)", args[0], args[1], previous)
	}
	if _, err := fmt.Fprintln(cmd.OutOrStdout(), message); err != nil || k.Name != Models.Name || request.Version == 0 {
		return err
	}
	return printStaleDeployments(ctx, client, cmd.OutOrStdout(), args[0], args[1], request.Version)
}

// printStaleDeployments lists the deployments of a model whose version differs from the alias's new target. Moving an
// alias does not update deployments.
func printStaleDeployments(ctx context.Context, client weirv1.ControlClient, out io.Writer, model, alias string, version uint64) error {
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

func (k Kind) removeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rm NAME@VERSION...",
		Short: "Delete " + k.Noun + " versions",
		Long: `Delete versions of a ` + k.Noun + `. A version cannot be deleted while an alias, a deployment or an
active run uses it. Version numbers are never reused.`,
		Example: `  weir ` + k.commandName() + ` rm digits@1 digits@2`,
		Args:    cobra.MinimumNArgs(1),
		RunE:    cmdline.Connected(k.removeVersions),
	}
}

func (k Kind) removeVersions(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	for _, arg := range args {
		name, text, ok := strings.Cut(arg, "@")
		if !ok {
			return exitcode.Usagef("%s: no version specified; use NAME@VERSION, such as %s@1", arg, arg)
		}
		version, err := k.resolveVersion(ctx, client, name, text)
		if err != nil {
			return err
		}
		request := &weirv1.RemoveVersionRequest{RequestId: cmdline.NewRequestID(), Kind: k.Name, Name: name, Version: version}
		if _, err := client.RemoveVersion(ctx, request); err != nil {
			return err
		}
		if _, err := fmt.Fprintf(cmd.OutOrStdout(), "removed %s %s@%d\n", k.Noun, name, version); err != nil {
			return err
		}
	}
	return nil
}

// formatSources lists the versions that were read by the run that produced a version, whether for training or only for
// comparison.
func formatSources(lineage *weirv1.Lineage) string {
	var names []string
	for _, use := range lineage.GetMadeFrom() {
		names = append(names, fmt.Sprintf("%s %s@%d", use.GetKind(), use.GetName(), use.GetVersion()))
	}
	return output.OrDash(strings.Join(names, ", "))
}

// formatUses lists the runs that use a version, newest first.
func formatUses(lineage *weirv1.Lineage) string {
	const maxShown = 5
	var runs []string
	numbers := lineage.GetUsedBy()
	for i := len(numbers) - 1; i >= 0 && len(runs) < maxShown; i-- {
		runs = append(runs, strconv.FormatUint(numbers[i], 10))
	}
	text := strings.Join(runs, ", ")
	if omitted := lineage.GetUses() - uint64(len(runs)); omitted > 0 && text != "" {
		text += fmt.Sprintf(" and %d more", omitted)
	}
	return output.OrDash(text)
}

func (k Kind) shareCommand() *cobra.Command {
	var revoked bool
	cmd := &cobra.Command{
		Use:   "share NAME TEAM",
		Short: "Share a " + k.Noun + " with another team",
		Long: `Allow another team to see a ` + k.Noun + ` and use its versions in workflows and deployments.
Only the owning team can add or delete versions and change aliases. This command requires
the admin role in the owning team.`,
		Example: "  weir " + k.Name + " share digits speech\n  weir " + k.Name + " share digits speech --revoke",
		Args:    cobra.ExactArgs(2),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			request := &weirv1.ShareNameRequest{RequestId: cmdline.NewRequestID(), Kind: k.Name, Name: args[0], Team: args[1], Ended: revoked}
			response, err := client.ShareName(ctx, request)
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), k.describeSharing(args[0], args[1], revoked, response.GetTeams()))
			return err
		}),
	}
	cmd.Flags().BoolVar(&revoked, "revoke", false, "stop sharing; the other team's existing runs and deployments keep running")
	return cmd
}

// describeSharing reports which teams an entry is shared with, after sharing with team was granted or revoked.
func (k Kind) describeSharing(name, team string, revoked bool, teams []string) string {
	text := fmt.Sprintf("%s %s is shared with: %s\n", k.Noun, name, output.Join(teams))
	if len(teams) == 0 {
		text = fmt.Sprintf("%s %s is not shared with any team\n", k.Noun, name)
	}
	if !revoked {
		return text
	}
	if k.Name == Models.Name {
		return text + fmt.Sprintf("existing runs of team %s continue, and its deployments of the model keep serving until it removes them\n", team)
	}
	return text + fmt.Sprintf("existing runs of team %s continue\n", team)
}

// register adds a version to the registry and prints it. The coordinators return the latest version instead if it has
// the same content.
func register(ctx context.Context, control weirv1.ControlClient, version *weirv1.NamedVersion, cmd *cobra.Command) error {
	return addVersion(ctx, control, &weirv1.AddVersionRequest{Version: version}, cmd)
}

func addVersion(ctx context.Context, control weirv1.ControlClient, request *weirv1.AddVersionRequest, cmd *cobra.Command) error {
	start := time.Now()
	request.RequestId = cmdline.NewRequestID()
	response, err := control.AddVersion(ctx, request)
	if err != nil {
		return err
	}
	added := response.GetVersion()
	note := ""
	if added.GetCreatedAt().AsTime().Before(start.Add(-time.Minute)) {
		note = ", unchanged"
	} else if duplicate, err := findDuplicateVersion(ctx, control, added); err != nil {
		return err
	} else if duplicate > 0 {
		note = fmt.Sprintf(", with the same content as %s@%d", added.GetName(), duplicate)
	}
	if len(response.Replaced) > 0 && note == "" {
		note = ", replacing " + humanize.Excerpt(humanize.List(response.Replaced, "and"), 200)
	}
	return output.Printf(cmd.OutOrStdout(), "%s@%d (%s)%s\n", added.GetName(), added.GetVersion(), humanize.Bytes(added.GetBytes()), note)
}

// findDuplicateVersion returns the newest earlier version with the same content as added, or 0. Users should know of a
// duplicate, because a model that trains on every new version would see the same data twice.
func findDuplicateVersion(ctx context.Context, control weirv1.ControlClient, added *weirv1.NamedVersion) (duplicate uint64, err error) {
	response, err := control.ListVersions(ctx, &weirv1.ListVersionsRequest{Kind: added.GetKind(), Name: added.GetName()})
	for _, version := range response.GetVersions() {
		if version.GetDigest() == added.GetDigest() && version.GetVersion() < added.GetVersion() {
			duplicate = max(duplicate, version.GetVersion())
		}
	}
	return duplicate, err
}

// versionsCommand returns the ls command for datasets or workflows. emptyMessage is printed if there are none.
func (k Kind) versionsCommand(emptyMessage string) *cobra.Command {
	cmd := cmdline.NewList("ls [NAME]", "List "+k.Noun+" versions and the runs that use them", cobra.MaximumNArgs(1),
		func(ctx context.Context, control weirv1.ControlClient, args []string) (output.List, error) {
			response, err := control.ListVersions(ctx, &weirv1.ListVersionsRequest{Kind: k.Name, Name: cmdline.OptionalArg(args)})
			l := output.List{
				Value: output.Messages(response.GetVersions()), EmptyMessage: emptyMessage,
				Header: []string{"NAME", "ALIASES", "SIZE", "ADDED", "USED BY RUNS", "DIGEST"}, DefaultColumns: 5,
			}
			for _, v := range response.GetVersions() {
				l.Rows = append(l.Rows, []string{
					fmt.Sprintf("%s@%d", v.GetName(), v.GetVersion()), output.Join(v.GetAliases()), humanize.Bytes(v.GetBytes()),
					output.Age(v.GetCreatedAt(), time.Now()), formatUses(v.GetLineage()), v.GetDigest(),
				})
			}
			return l, err
		})
	return cmdline.WithExamples(cmd, "weir "+k.Name+" ls", "weir "+k.Name+" ls clicks -o wide")
}
