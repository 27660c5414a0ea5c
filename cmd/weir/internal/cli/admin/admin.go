// Package admin implements the commands that operate a cluster: admin, node, store, top and doctor.
//
// Most are thin clients of the Control API. The exceptions are 'weir admin restore', which prepares a coordinator's
// data directory offline, and 'weir doctor', which also checks the local machine.
package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/state/access"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// NewAdminCommand returns the command 'weir admin'.
func NewAdminCommand() *cobra.Command {
	return cmdline.NewGroup("admin", "Back up, restore, audit and secure a cluster",
		newBackupCommand(),
		newRestoreCommand(),
		newAuditCommand(),
		newBucketsCommand(),
		newRequireTLSCommand(),
		newRotateSecretCommand(),
	)
}

func newRequireTLSCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "require-tls",
		Short: "Require TLS for all connections from other machines",
		Long: `Reject unencrypted connections to coordinators and gateways, except from the same host.

New clusters require TLS from the start. If you upgraded from a release without TLS, old
clients and agents can connect unencrypted until you run this command. Afterwards, users
need a CLI that supports TLS, and API clients must use https:// URLs.`,
		Example: "  weir admin require-tls",
		Args:    cobra.NoArgs,
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
			response, err := client.RequireTLS(ctx, &weirv1.RequireTLSRequest{RequestId: cmdline.NewRequestID(), Force: force})
			if err != nil {
				return err
			}
			text := "TLS is now required for connections from other machines"
			if response.GetUnchanged() {
				text = "TLS is already required for connections from other machines"
			}
			return output.Println(cmd.OutOrStdout(), text)
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "disconnect agents that do not use TLS")
	return cmd
}

func newRotateSecretCommand() *cobra.Command {
	var finish bool
	cmd := &cobra.Command{
		Use:   "rotate-secret",
		Short: "Rotate the cluster secret",
		Long: `Replace the cluster secret without downtime. The cluster's certificates and keys are
derived from this secret.

Both secrets are valid until all coordinators and nodes have new certificates; then the
old one is rejected. Run the command again to see the progress. The secret can be rotated
at most once an hour.

User tokens remain valid. Clients that authenticate with the old secret must switch to
a token.`,
		Example: `  weir admin rotate-secret

  # Complete the rotation even if some nodes are offline
  weir admin rotate-secret --finish`,
		Args: cobra.NoArgs,
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
			response, err := client.RotateSecret(ctx, &weirv1.RotateSecretRequest{RequestId: cmdline.NewRequestID(), Finish: finish})
			if err != nil {
				return err
			}
			return writeRotation(cmd.OutOrStdout(), response)
		}),
	}
	cmd.Flags().BoolVar(&finish, "finish", false, "complete the rotation without waiting for nodes; nodes without a new certificate must rejoin")
	return cmd
}

func writeRotation(out io.Writer, rotation *weirv1.RotateSecretResponse) error {
	if rotation.GetStep() == access.ForgetSecret {
		return output.Printf(out, "the cluster has a new secret, and the old one is no longer valid. New tokens begin with %s\n"+
			"Save the new secret now, because a restore needs it: it is the value of \"new\" in secrets.json in each coordinator's directory\n",
			rotation.GetAuthority())
	}
	fmt.Fprintf(out, "step %d of %d; the old secret is still valid\n", rotation.GetStep(), access.ForgetSecret)
	for _, reason := range rotation.GetWaiting() {
		fmt.Fprintf(out, "  %s\n", reason)
	}
	return nil
}

func newAuditCommand() *cobra.Command {
	var opts auditOptions
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Show the audit log",
		Long: `List API calls that changed something or were denied, newest first. Each audit record has
the user, the token ID, the source address and the target resource. Reads of runs, logs and
models are not recorded. Audit records never contain token values, secrets or workflow specs.
Team admins can see their team's records.

Records are stored under audit/ in the blob store. Each contains the digest of the
previous one, and the command fails if a record was modified or deleted. If the leader
crashes, up to one second of records may be lost.`,
		Example: `  weir admin audit --since 7d
  weir admin audit --user anna -o json
  weir admin audit --refused`,
		Args: cobra.NoArgs,
		RunE: opts.run,
	}
	flags := cmd.Flags()
	flags.Var(&opts.since, "since", "show only records newer than this, such as 7d or 12h")
	flags.StringVar(&opts.request.Person, "user", "", "show only calls by this user or service account")
	flags.BoolVar(&opts.request.Refused, "refused", false, "show only unsuccessful calls: those that were denied or returned an error")
	flags.Uint32VarP(&opts.request.Limit, "limit", "n", 100, "maximum number of records")
	output.AddListFlag(cmd, &opts.format)
	return cmd
}

type auditOptions struct {
	request weirv1.ReadAuditRequest
	since   cmdline.Lifetime
	format  output.Format
}

func (opts *auditOptions) run(cmd *cobra.Command, _ []string) error {
	if opts.since.IsSet && opts.since.Duration > 0 {
		opts.request.Since = timestamppb.New(time.Now().Add(-opts.since.Duration))
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.ReadAudit(ctx, &opts.request)
		if err != nil {
			return err
		}
		if err := listAudit(response.GetRecords()).Write(cmd.OutOrStdout(), opts.format); err != nil {
			return err
		}
		if response.GetDamage() != "" { // Fail, so that scripts notice.
			return fmt.Errorf("audit log failed its integrity check: %s", response.Damage)
		}
		return nil
	})
}

func listAudit(records []*weirv1.AuditRecord) output.List {
	l := output.List{
		Value: output.Messages(records), EmptyMessage: "no matching audit records",
		Header: []string{"NUMBER", "TIME", "USER", "ACTION", "SUBJECT", "ERROR", "TEAM", "FROM", "TOKEN"}, DefaultColumns: 6,
	}
	for _, r := range records {
		l.Rows = append(l.Rows, []string{
			strconv.FormatUint(r.GetNumber(), 10), r.GetTime().AsTime().Local().Format("2006-01-02 15:04:05"), output.OrDash(r.GetPerson()), r.GetAction(),
			output.OrDash(humanize.Truncate(r.GetSubject(), 60)), output.OrDash(humanize.Truncate(r.GetProblem(), 60)),
			output.OrDash(r.GetTeam()), output.OrDash(r.GetAddress()), output.OrDash(r.GetToken()),
		})
	}
	return l
}

var bucketModes = map[weirv1.BucketMode]string{
	weirv1.BucketMode_BUCKET_MODE_RESTRICTED: "restricted: steps use the cluster's credentials only for allowed buckets",
	weirv1.BucketMode_BUCKET_MODE_OPEN: "open: steps use the cluster's credentials " +
		"to read all buckets at the default endpoint or the blob store's endpoint",
	weirv1.BucketMode_BUCKET_MODE_ANY_ENDPOINT: "development: steps use your credentials for all buckets at any endpoint",
}

func newBucketsCommand() *cobra.Command {
	cmd := cmdline.NewGroup("buckets", "Control which buckets runs can read and write using the cluster's credentials",
		newListBucketsCommand(),
		newBucketGrantCommand("allow", "Allow steps to read, or also write, a bucket or a directory in it", false),
		newBucketGrantCommand("revoke", "Remove an entry from the allow-list", true),
		newBucketModeCommand("restrict", "Use the cluster's credentials only for allowed buckets", weirv1.BucketMode_BUCKET_MODE_RESTRICTED),
		newBucketModeCommand("open", "Use the cluster's credentials for all buckets except the store", weirv1.BucketMode_BUCKET_MODE_OPEN))
	cmd.Long = `Choose the buckets that workflow steps can read and write with the cluster's credentials.

Steps use the cluster's credentials for a bucket if it is on the allow-list, or if the
mode is "open". For other buckets, steps use the team secrets named AWS_ACCESS_KEY_ID
and AWS_SECRET_ACCESS_KEY. Writing with the cluster's credentials needs an entry with
--write in both modes. Steps can never read or write the cluster's blob store by URL.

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
	rows := [][]string{{"URL", "TEAM", "ACCESS"}}
	for _, grant := range policy.GetGrants() {
		access := "read"
		if grant.GetWrite() {
			access = "read, write"
		}
		rows = append(rows, []string{grant.GetUrl(), cmp.Or(grant.GetTeam(), "(all)"), access})
	}
	return output.Table(w, rows)
}

func newBucketGrantCommand(verb, short string, revoke bool) *cobra.Command {
	var team string
	var write bool
	cmd := &cobra.Command{
		Use:   verb + " URL",
		Short: short,
		Example: fmt.Sprintf(`  weir admin buckets %s s3://datasets/public
  weir admin buckets %[1]s s3://lake/predictions --write --only-team vision
  weir admin buckets %[1]s 's3://scans?endpoint=https://minio.example.com&use_path_style=true' --only-team vision`, verb),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			grants := []*weirv1.BucketGrant{{Url: args[0], Team: team, Write: write}}
			if revoke {
				return changeBuckets(cmd, &weirv1.ChangeBucketAccessRequest{Remove: grants})
			}
			if cmd.Flags().Changed("team") && team == "" {
				return exitcode.Usagef("--team does not restrict bucket access; use --only-team to allow one team, or omit both flags to allow all teams")
			}
			return changeBuckets(cmd, &weirv1.ChangeBucketAccessRequest{Add: grants})
		},
	}
	cmd.Flags().StringVar(&team, "only-team", "", "the team to which the entry applies (default: all teams)")
	usage := "also allow steps to write tables there, and to replace objects"
	if revoke {
		usage = "revoke only the permission to write"
	}
	cmd.Flags().BoolVar(&write, "write", false, usage)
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
	response, _ := client.GetBucketAccess(ctx, &weirv1.GetBucketAccessRequest{}) // Other checks report an unreachable cluster.
	if !response.GetInherited() {
		return nil
	}
	return []*weirv1.Examined{{
		About: "cluster", Check: "buckets", State: "warning",
		Text: "every team can read every bucket that the cluster's credentials can access; allow the buckets that you need with " +
			"'weir admin buckets allow URL', then run 'weir admin buckets restrict' (or 'weir admin buckets open' to keep the current behavior)",
	}}
}
