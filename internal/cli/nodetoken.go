package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
)

func newNodeTokenCommand() *cobra.Command {
	var opts nodeTokenOptions
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Print the command that joins a machine to the cluster",
		Long: `Create a join token and print the command to run on the joining machine. By default, the
token is valid for one day, and any number of nodes can use it.

With --coordinator, the token adds one coordinator. It can be used once, within an hour.
Keep it private: it gives access to the cluster secret.`,
		Example: `  weir node token
  weir node token --coordinator

  # A long-lived token for a machine image
  weir node token --ttl 720h`,
		Args: cobra.NoArgs,
		RunE: connected(opts.run),
	}
	cmd.Flags().BoolVar(&opts.forCoordinator, "coordinator", false, "create a token for a coordinator instead of a node")
	cmd.Flags().DurationVar(&opts.ttl, "ttl", 0, "how long the token is valid, such as 2h (default: 24h, or 1h with --coordinator)")
	addOutputFlag(cmd, &opts.format)
	return cmd
}

type nodeTokenOptions struct {
	forCoordinator bool
	ttl            time.Duration
	format         outputFormat
}

func (opts *nodeTokenOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
	request := &weirv1.CreateJoinTokenRequest{Role: state.RoleNode}
	if opts.forCoordinator {
		request.Role = state.RoleCoordinator
	}
	if opts.ttl != 0 {
		request.Ttl = durationpb.New(opts.ttl)
	}
	response, err := client.CreateJoinToken(ctx, request)
	if err != nil {
		return err
	}
	err = opts.format.write(cmd.OutOrStdout(), response, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, joinLine(request.Role, response))
		return err
	})
	if err == nil {
		explainToken(cmd.ErrOrStderr(), request.Role, response)
	}
	return err
}

// joinLine is what to run on a machine that joins.
func joinLine(role string, token *weirv1.CreateJoinTokenResponse) string {
	command := "agent"
	if role == state.RoleCoordinator {
		command = "coordinator"
	}
	return fmt.Sprintf("weir %s --join %s@%s", command, token.GetToken(), token.GetCoordinators()[0])
}

// explainToken says beside the line, which others may read from a pipe, what it is good for.
func explainToken(w io.Writer, role string, token *weirv1.CreateJoinTokenResponse) {
	until := token.GetExpiresAt().AsTime().Local().Format("2 Jan 15:04")
	if role == state.RoleCoordinator {
		fmt.Fprintf(w, "Run this on the new coordinator's machine. The token can be used once, until %s.\n", until)
	} else {
		fmt.Fprintf(w, "Run this on each machine that should join. The token is valid until %s.\n", until)
	}
	fmt.Fprintln(w, "Weir hides the token from the process list, but sudo does not: use a root shell, or pass it in WEIR_JOIN.")
	if host, _, err := net.SplitHostPort(token.GetCoordinators()[0]); err == nil && net.ParseIP(host).IsLoopback() {
		fmt.Fprintln(w, "Only this machine can join, because the coordinators listen on loopback. To create a multi-machine cluster, use 'weir coordinator --host ADDRESS'.")
	}
}
