package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func (n named) shareCommand() *cobra.Command {
	var ended bool
	cmd := &cobra.Command{
		Use:   "share NAME TEAM",
		Short: "Share a " + n.noun + " with another team",
		Long: `Allow another team to see a ` + n.noun + ` and use its versions in workflows and deployments.
Only the owning team can add or delete versions and change aliases. This command requires
the admin role in the owning team.`,
		Example: "  weir " + n.kind + " share digits speech\n  weir " + n.kind + " share digits speech --revoke",
		Args:    cobra.ExactArgs(2),
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			response, err := client.ShareName(ctx, &weirv1.ShareNameRequest{RequestId: newRequestID(), Kind: n.kind, Name: args[0], Team: args[1], Ended: ended})
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), n.describeSharing(args[0], args[1], ended, response.GetTeams()))
			return err
		}),
	}
	cmd.Flags().BoolVar(&ended, "revoke", false, "stop sharing; the other team's existing runs and deployments keep running")
	aliasFlag(cmd.Flags(), "revoke", "end")
	return cmd
}

// describeSharing reports which teams a name is shared with, after sharing with team has begun or ended.
func (n named) describeSharing(name, team string, ended bool, teams []string) string {
	text := fmt.Sprintf("%s %s is shared with: %s\n", n.noun, name, commas(teams))
	if len(teams) == 0 {
		text = fmt.Sprintf("%s %s is not shared with any team\n", n.noun, name)
	}
	if !ended {
		return text
	}
	if n.kind == namedModels.kind {
		return text + fmt.Sprintf("existing runs of team %s continue, and its deployments of the model keep serving until it removes them\n", team)
	}
	return text + fmt.Sprintf("existing runs of team %s continue\n", team)
}
