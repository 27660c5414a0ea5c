package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/humanize"
)

func newDataAddCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "add NAME FILE…",
		Short: "Register files as a new version of a dataset",
		Long: `Upload files as a new version of a dataset. Multiple files, or all files in a directory or
matched by a glob, are combined into one table. A workflow can use the dataset wherever it
accepts a table, as clicks@3 or clicks@latest. Adding a version triggers the schedules that
watch this dataset.

Adding the same content as the latest version does not create a new version. Adding the
content of an older version creates a new version, which becomes the latest.`,
		Example: "  weir data add clicks monday.csv\n  weir data add clicks 'days/*.parquet'",
		Args:    cobra.MinimumNArgs(2),
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, control weirv1.ControlClient, args []string) error {
			version, warnings, err := client.StoreDataWithWarnings(ctx, control, args[1:], tellUpload())
			if err != nil {
				return wrapExit(exitUsage, err)
			}
			for _, warning := range warnings {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s\n", warning)
			}
			version.Name = args[0]
			return register(ctx, control, version, cmd)
		}),
	}
}

// register makes a new version, or finds the one with the same content.
func register(ctx context.Context, control weirv1.ControlClient, version *weirv1.NamedVersion, cmd *cobra.Command) error {
	began := time.Now()
	response, err := control.AddVersion(ctx, &weirv1.AddVersionRequest{RequestId: newRequestID(), Version: version})
	if err != nil {
		return err
	}
	added := response.GetVersion()
	note := ""
	if added.GetCreatedAt().AsTime().Before(began.Add(-time.Minute)) {
		note = ", unchanged"
	} else if same, err := earlierSame(ctx, control, added); err != nil {
		return err
	} else if same > 0 {
		note = fmt.Sprintf(", with the same content as %s@%d", added.GetName(), same)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s@%d (%s)%s\n", added.GetName(), added.GetVersion(), humanize.Bytes(added.GetBytes()), note)
	return err
}

// earlierSame returns the newest earlier version with the content of a new one, or 0: a model that learns every day learns it again.
func earlierSame(ctx context.Context, control weirv1.ControlClient, added *weirv1.NamedVersion) (same uint64, err error) {
	response, err := control.ListVersions(ctx, &weirv1.ListVersionsRequest{Kind: added.GetKind(), Name: added.GetName()})
	for _, version := range response.GetVersions() {
		if version.GetDigest() == added.GetDigest() && version.GetVersion() < added.GetVersion() {
			same = max(same, version.GetVersion())
		}
	}
	return same, err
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
				return wrapExit(exitUsage, err)
			}
			warn(cmd.ErrOrStderr(), submission)
			return withCluster(cmd.Context(), func(ctx context.Context, control weirv1.ControlClient) error {
				version, err := submission.StoreOperator(ctx, control, tellUpload())
				if err != nil {
					return err
				}
				return register(ctx, control, version, cmd)
			})
		},
	}
}

// versionsCommand lists data sets or workflows.
func (n named) versionsCommand(empty string) *cobra.Command {
	cmd := newListCommand("ls [NAME]", "List "+n.noun+" versions and the runs that use them", cobra.MaximumNArgs(1),
		func(ctx context.Context, control weirv1.ControlClient, args []string) (listing, error) {
			response, err := control.ListVersions(ctx, &weirv1.ListVersionsRequest{Kind: n.kind, Name: optional(args)})
			l := listing{value: messages(response.GetVersions()), empty: empty, head: []string{"NAME", "ALIASES", "SIZE", "ADDED", "USED BY RUNS", "DIGEST"}, narrow: 5}
			for _, v := range response.GetVersions() {
				l.rows = append(l.rows, []string{
					fmt.Sprintf("%s@%d", v.GetName(), v.GetVersion()), commas(v.GetAliases()), humanize.Bytes(v.GetBytes()),
					formatAge(v.GetCreatedAt(), time.Now()), usedBy(v.GetLineage()), v.GetDigest(),
				})
			}
			return l, err
		})
	return addExamples(cmd, "weir "+n.kind+" ls", "weir "+n.kind+" ls clicks -o wide")
}
