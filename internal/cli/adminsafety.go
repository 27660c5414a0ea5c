package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
)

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
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
			answer, err := client.RequireTLS(ctx, &weirv1.RequireTLSRequest{RequestId: newRequestID(), Force: force})
			if err != nil {
				return err
			}
			text := "TLS is now required for connections from other machines"
			if answer.GetUnchanged() {
				text = "TLS is already required for connections from other machines"
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), text)
			return err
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
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
			answer, err := client.RotateSecret(ctx, &weirv1.RotateSecretRequest{RequestId: newRequestID(), Finish: finish})
			if err != nil {
				return err
			}
			return writeRotation(cmd.OutOrStdout(), answer)
		}),
	}
	cmd.Flags().BoolVar(&finish, "finish", false, "complete the rotation without waiting for nodes; nodes without a new certificate must rejoin")
	return cmd
}

func writeRotation(out io.Writer, now *weirv1.RotateSecretResponse) error {
	if now.GetStep() == state.ForgetSecret {
		_, err := fmt.Fprintf(out, "the cluster has a new secret, and the old one is no longer valid. New tokens begin with %s\nSave the new secret now, because a restore needs it: it is the value of \"new\" in secrets.json in each coordinator's directory\n",
			now.GetAuthority())
		return err
	}
	fmt.Fprintf(out, "step %d of %d; the old secret is still valid\n", now.GetStep(), state.ForgetSecret)
	for _, obstacle := range now.GetWaiting() {
		fmt.Fprintf(out, "  %s\n", obstacle)
	}
	return nil
}
