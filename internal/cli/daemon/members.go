package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/cli/output"
)

func newCoordinatorListCommand() *cobra.Command {
	return cmdline.WithExamples(cmdline.NewList("ls", "List the coordinators and their Raft roles", cobra.NoArgs, func(ctx context.Context, client weirv1.ControlClient, _ []string) (output.List, error) {
		response, err := client.GetCluster(ctx, &weirv1.GetClusterRequest{})
		return listCoordinators(response.GetCoordinators()), err
	}), "weir coordinator ls")
}

func listCoordinators(coordinators []*weirv1.Coordinator) output.List {
	l := output.List{Value: output.Messages(coordinators), Header: []string{"COORDINATOR", "STATE", "ADDRESS", "RAFT ADDRESS"}, DefaultColumns: 3}
	for _, c := range coordinators {
		state := "follower"
		switch {
		case c.GetLeader():
			state = "leader"
		case c.GetSilent():
			state = "unreachable"
		case !c.GetVoter():
			state = "catching up"
		}
		l.Rows = append(l.Rows, []string{c.GetId(), state, c.GetAddress(), c.GetRaftAddress()})
	}
	return l
}

// removeTimeout bounds the wait for the others to go on without a member; one that leads has to hand over first.
const removeTimeout = time.Minute

func newCoordinatorRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "remove ID",
		Short: "Remove a coordinator from the cluster",
		Long: `Remove a coordinator from the cluster, whether or not it is running. A running coordinator
transfers leadership if it is the leader, then exits. It can rejoin only as a new member
with an empty data directory.`,
		Example: "  weir coordinator remove c3",
		Args:    cobra.ExactArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			ctx, cancel := context.WithTimeout(ctx, removeTimeout)
			defer cancel()
			if _, err := client.RemoveCoordinator(ctx, &weirv1.RemoveCoordinatorRequest{RequestId: cmdline.NewRequestID(), Id: args[0]}); err != nil {
				return err
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "removed coordinator %s\n", args[0])
			return err
		}),
	}
}
