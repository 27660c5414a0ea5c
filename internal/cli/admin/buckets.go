package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/login"
)

var bucketModes = map[weirv1.BucketMode]string{
	weirv1.BucketMode_BUCKET_MODE_RESTRICTED:   "restricted: steps use the cluster's credentials only for allowed buckets",
	weirv1.BucketMode_BUCKET_MODE_OPEN:         "open: steps use the cluster's credentials for all buckets at the default endpoint or the blob store's endpoint",
	weirv1.BucketMode_BUCKET_MODE_ANY_ENDPOINT: "development: steps use your credentials for all buckets at any endpoint",
}

func newBucketsCommand() *cobra.Command {
	cmd := cmdline.NewGroup("buckets", "Control which buckets runs can read using the cluster's credentials",
		newListBucketsCommand(),
		newBucketGrantCommand("allow", "Allow steps to read a bucket or a directory in it", false),
		newBucketGrantCommand("revoke", "Remove an entry from the allow-list", true),
		newBucketModeCommand("restrict", "Use the cluster's credentials only for allowed buckets", weirv1.BucketMode_BUCKET_MODE_RESTRICTED),
		newBucketModeCommand("open", "Use the cluster's credentials for all buckets except the store", weirv1.BucketMode_BUCKET_MODE_OPEN))
	cmd.Long = `Choose the buckets that workflow steps can read with the cluster's credentials.

Steps use the cluster's credentials for a bucket if it is on the allow-list, or if the
mode is "open". For other buckets, steps use the team secrets named AWS_ACCESS_KEY_ID
and AWS_SECRET_ACCESS_KEY. Steps can never read the cluster's blob store by URL.

Changes apply to tasks that start afterwards.`
	return cmd
}

func newListBucketsCommand() *cobra.Command {
	var format output.Format
	cmd := &cobra.Command{
		Use:     "ls",
		Short:   "Show the mode and the allow-list",
		Example: "  weir admin buckets ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := format.Validate(); err != nil {
				return err
			}
			return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
				response, err := client.GetBucketAccess(ctx, &weirv1.GetBucketAccessRequest{})
				if err != nil {
					return err
				}
				return format.Write(cmd.OutOrStdout(), response, func(w io.Writer) error { return printBuckets(w, response.GetAccess()) })
			})
		},
	}
	output.AddFlag(cmd, &format)
	return cmd
}

func printBuckets(w io.Writer, policy *weirv1.BucketAccess) error {
	if _, err := fmt.Fprintln(w, bucketModes[policy.GetMode()]); err != nil || len(policy.GetGrants()) == 0 {
		return err
	}
	rows := [][]string{{"URL", "TEAM"}}
	for _, grant := range policy.GetGrants() {
		rows = append(rows, []string{grant.GetUrl(), cmp.Or(grant.GetTeam(), "(all)")})
	}
	return output.Table(w, rows)
}

func newBucketGrantCommand(verb, short string, removes bool) *cobra.Command {
	var team string
	cmd := &cobra.Command{
		Use:   verb + " URL",
		Short: short,
		Example: fmt.Sprintf(`  weir admin buckets %s s3://datasets/public
  weir admin buckets %[1]s 's3://scans?endpoint=https://minio.example.com&use_path_style=true' --only-team vision`, verb),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			grants := []*weirv1.BucketGrant{{Url: args[0], Team: team}}
			if removes {
				return changeBuckets(cmd, &weirv1.ChangeBucketAccessRequest{Remove: grants})
			}
			if cmd.Flags().Changed("team") && team == "" {
				return exitcode.Usagef("--team does not restrict bucket access; use --only-team to allow one team, or omit both flags to allow all teams")
			}
			return changeBuckets(cmd, &weirv1.ChangeBucketAccessRequest{Add: grants})
		},
	}
	cmd.Flags().StringVar(&team, "only-team", "", "the team to which the entry applies (default: all teams)")
	return cmd
}

func newBucketModeCommand(verb, short string, mode weirv1.BucketMode) *cobra.Command {
	return &cobra.Command{
		Use:     verb,
		Short:   short,
		Example: "  weir admin buckets " + verb,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return changeBuckets(cmd, &weirv1.ChangeBucketAccessRequest{Mode: mode})
		},
	}
}

// changeBuckets applies a change and prints the resulting policy.
func changeBuckets(cmd *cobra.Command, request *weirv1.ChangeBucketAccessRequest) error {
	request.RequestId = cmdline.NewRequestID()
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		if _, err := client.ChangeBucketAccess(ctx, request); err != nil {
			return err
		}
		response, err := client.GetBucketAccess(ctx, &weirv1.GetBucketAccessRequest{})
		if err != nil {
			return err
		}
		return printBuckets(cmd.OutOrStdout(), response.GetAccess())
	})
}

// checkBuckets warns about an upgraded cluster in which no admin has chosen a mode.
func checkBuckets(ctx context.Context, client weirv1.ControlClient) []*weirv1.Examined {
	response, _ := client.GetBucketAccess(ctx, &weirv1.GetBucketAccessRequest{}) // Earlier releases have no such method.
	if !response.GetInherited() {
		return nil
	}
	return []*weirv1.Examined{{
		About: "cluster", Check: "buckets", State: "warning",
		Text: "every team can read every bucket that the cluster's credentials can access; allow the buckets that you need with 'weir admin buckets allow URL', then run 'weir admin buckets restrict' (or 'weir admin buckets open' to keep the current behavior)",
	}}
}
